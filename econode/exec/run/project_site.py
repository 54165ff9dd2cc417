"""Reads the `CommandSite` of a project's command from its payload, and from this machine."""

import os
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from econode.exec.describe.options import Options
from econode.exec.folders.receiving.placing import UMASK
from econode.exec.formats.messages import Order
from econode.exec.pack import includes
from econode.exec.pack.environment import Environment
from econode.exec.pack.payload import SellerPayload
from econode.exec.run.orders import CommandSite, Zone, make_order


def order_payload(
    options: Options,
    payload: SellerPayload,
    argv: Sequence[str],
    variables: Mapping[str, str],
    **fields: Any,
) -> Order:
    """Like `make_order`. It changes nothing, so the threads of a sweep need no lock."""
    candidate = payload.candidate
    site = _read_site(options, payload, argv)
    job_id = bytes.fromhex(candidate.seller.link.job)
    fields["is_detached"] = options.is_detached
    return make_order(
        options, job_id, candidate.bid, candidate.terms, site, argv, variables, **fields
    )


def _read_site(options: Options, payload: SellerPayload, argv: Sequence[str]) -> CommandSite:
    shipment, packed = payload.shipment, payload.environment
    environment = replace(
        packed,
        variables=includes.list_cache_variables(shipment) | dict(packed.variables),
        mounts=includes.list_mounts(shipment) + packed.mounts,
    )
    if shipment.scan.dependencies:
        environment = _add_renv(payload, argv, environment)
    return CommandSite(
        shipment.scope.root,
        environment,
        _choose_zone(packed, options.variables),
        shipment.baseline.terms.working_folder,
        shipment.find_git_programs(),
        UMASK & 0o077,
    )


def _add_renv(payload: SellerPayload, argv: Sequence[str], environment: Environment) -> Environment:
    from econode.exec.pack import renv_library  # most projects never need it

    libraries = renv_library.list_libraries(payload.shipment)
    entry_point = environment.entry_point
    if libraries and payload.candidate.system is None:
        starts_r = renv_library.starts_r(tuple(map(os.fsencode, argv)))
        if starts_r:
            entry_point += tuple(map(os.fsdecode, renv_library.make_guard(libraries)))
        else:
            display = payload.candidate.seller.link.display
            display.print_status_once(renv_library.describe_risk(libraries))
    variables = {**environment.variables, **renv_library.list_variables(libraries)}
    return replace(environment, variables=variables, entry_point=entry_point)


def _choose_zone(environment: Environment, typed: Mapping[str, str]) -> Zone:
    wanted = {**os.environ, **environment.variables, **typed}.get("TZ")
    name, rule = includes.read_time_zone(wanted)
    if environment.has_file is None:  # this machine's system has this machine's zones
        return Zone(name, "" if environment.system else rule)
    has_zone = environment.has_file(b"usr/share/zoneinfo/" + os.fsencode(name))
    return Zone(name if has_zone else rule or name, "")
