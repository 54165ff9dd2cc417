"""The routes of the owner's overview of credits, offers and tasks."""

from node.monitoring.overview.schemas import Access, Overview
from node.routes.route import Route

SHOW = Route("GET", "/v1/overview", Overview, right="read")
ACCESS = Route("GET", "/v1/access", Access, right="read")
