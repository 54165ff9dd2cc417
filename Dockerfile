# A node in a container: `docker build -t econode .`, then see docs/containers.md.
#
# BASE_IMAGE is any Debian-like image with Python 3.14 or 3.15 and venv. The build needs apt's mirror
# and pip's index. A machine that has its own index passes its configuration:
#   --secret id=pipconf,src=/etc/pip.conf
ARG BASE_IMAGE=python:3.14-slim-trixie

FROM ${BASE_IMAGE} AS build
WORKDIR /app
COPY requirements requirements
RUN --mount=type=secret,id=pipconf,target=/etc/pip.conf,required=false \
    sh requirements/install.sh run && sh requirements/install.sh together native scripts mcp
COPY pyproject.toml README.md LICENSE THIRD-PARTY-NOTICES.txt ./
COPY econode_command.py ./
COPY econode econode
COPY identity identity
COPY crdt crdt
COPY protocols protocols
COPY node node
COPY devnet devnet
COPY docs/*.md docs/
COPY docs/development docs/development
COPY docs/extras docs/extras
COPY docs/reference docs/reference
COPY docs/spec docs/spec
# The packages stay where they are; pip, setuptools and wheel served the build alone. Byte code is
# written now: the root file system may be read-only later.
RUN --mount=type=secret,id=pipconf,target=/etc/pip.conf,required=false \
    sh requirements/install.sh project \
    && .venv/bin/python -m pip uninstall -qq --yes setuptools wheel pip \
    && .venv/bin/python -m compileall -qq -j 0 .

FROM ${BASE_IMAGE}
LABEL org.opencontainers.image.title="econode" \
      org.opencontainers.image.licenses="Apache-2.0"
RUN apt-get update -qq && apt-get install -y -qq --no-install-recommends bubblewrap \
    && rm -rf /var/lib/apt/lists/*
RUN useradd --system --uid 10001 --user-group --no-create-home --home-dir /data econode \
    && mkdir /data && chown econode:econode /data && chmod 0700 /data
COPY --from=build /app /app
ENV PATH=/app/.venv/bin:$PATH \
    ECONODE_HOME=/data \
    PYTHONDONTWRITEBYTECODE=1
USER econode
WORKDIR /data
VOLUME /data
EXPOSE 4710
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=30s --timeout=5s --start-period=30s CMD ["python", "-m", "node.healthcheck"]
ENTRYPOINT ["econode"]
CMD ["start"]
