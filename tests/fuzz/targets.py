"""Every decoder that bytes of others reach, what it may raise, and messages to begin with.

Who adds a decoder adds a row; `test_decoders.py` finds those that have none.
"""

from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from functools import partial
from io import BytesIO
from ipaddress import ip_network
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

from google.protobuf.message import DecodeError
from libp2p.exceptions import BaseLibp2pError
from libp2p.io.exceptions import ConnectionClosedError

from crdt.direct_reputation import decode_summary
from crdt.facts.tasks import FileRef
from crdt.facts.votes import PPM, VoteTerms
from devnet.vectors.checks import check
from devnet.vectors.checks.check import CHECKS
from devnet.vectors.fixtures.places import CLIENT, FIRST, NETWORK
from devnet.vectors.traces.consensus_traces import PLACE as TRACED
from econode import values
from econode.errors import Error
from econode.exec.environments.description import decode_description, decode_variables
from econode.exec.formats.manifest import decode_manifest
from econode.exec.images.unpacking import BadImage
from econode.formats import direct_packs, pack_format
from econode.formats.file_calls import find_files
from econode.formats.file_list import (
    InvalidFileList,
    NamedFile,
    decode_with_files,
    encode_with_files,
)
from econode.formats.folder_listing import FOLDER, FolderEntry, decode_listing, encode_listing
from econode.functions.remote.packs import decode_responses
from econode.machine import environments
from identity import keys, schema, sealing
from identity.envelope import parse
from identity.errors import InvalidBytes, InvalidKey, InvalidSchema, InvalidSeal
from identity.file_sealing import join_keys, split_keys
from node.calls.products import CallFailed
from node.membership.invitations.founding import BOND, FREE, read_founder
from node.network.links.framing import FrameSplitter, FrameViolation
from node.network.links.yamux import YamuxViolation
from node.problem import Problem
from node.tasks.logs import decode_report_text
from protocols.agents.price_list import decode_prices, encode_prices
from protocols.agents.ranking.reports import decode_reports
from protocols.agents.samples import SampleDigests, decode_samples, encode_samples
from protocols.agents.strategies import Cost
from protocols.auction.verify import InvalidResult
from protocols.calls.listing import decode_seller_listing
from protocols.calls.messages import decode_call_message
from protocols.extras.actors.effects import ActorRecordFull, _prepend
from protocols.genesis import (
    Genesis,
    InvalidGenesis,
    Member,
    decode_genesis,
    dump_genesis,
    parse_genesis,
)
from protocols.ledger.evidence import decode_file
from protocols.ledger.growth.load import CommitteeLoad, decode_load_report, encode_load_report
from protocols.ledger.operations.receipts import check_receipt
from protocols.ledger.proofs.archive import read_records
from protocols.ledger.proofs.light import StaleAnchor
from protocols.ledger.proofs.light_formed import (
    FormedProof,
    decode_formed_proof,
    encode_formed_proof,
)
from protocols.ledger.proofs.light_state import decode_state, verify_state
from protocols.ledger.requests import parse_request
from protocols.ledger.statefile import load_task
from protocols.ledger.successor.founding import InvalidSuccessor
from protocols.membership.invitation import PREFIX, InvalidInvitation, _encode_line, read_line
from protocols.messages import VIEW_CHANGE_BYTES_MAX
from protocols.models.model_list import decode_details, decode_models, decode_traits
from protocols.network.addresses import decode_connected_peers
from protocols.network.copies import FIRST_TOKEN, NONCE_BYTES, CopyCheck
from protocols.network.presence import read_presence
from protocols.network.rendezvous import InvalidReply
from protocols.tasks.files import messages as file_messages
from protocols.tasks.task_logs import RunReport, decode_report
from protocols.tasks.votes.answers import InvalidAnswers, parse_form, unpack
from protocols.tasks.votes.fold import WeightedVote, count_votes
from protocols.tasks.wishes import Wish, decode_wishes, encode_wishes
from tests.crdt.logs import NETWORK as LOGS_NETWORK
from tests.crdt.logs import record_frames
from tests.exec.environments.samples import make_descriptions
from tests.fuzz import (
    actors,
    calls,
    cores,
    documents,
    economy,
    images,
    links,
    machines,
    programs,
    rendezvous,
    results,
    seeds,
    spaces,
    successors,
)
from tests.fuzz.vectors import load_vectors

Kinds = tuple[type[Exception], ...]
BAD_STREAM: Kinds = (DecodeError, BaseLibp2pError, ValueError)
"""What ends a stream of libp2p, and nothing else (`node/network/links/libp2p_shims.py`)."""


class Target(NamedTuple):
    """`take` gets the bytes, and may raise `errors` and nothing else."""

    take: Callable[[bytes], object]
    errors: Kinds
    make_seeds: Callable[[], list[bytes]]
    network: bytes = NETWORK
    """Whose statements it takes."""
    is_stream: bool = False
    """Whether the bytes are a stream of frames."""


def judge(kind: str, files: str = "", errors: Kinds = (InvalidBytes,)) -> Target:
    """What vectors of a kind are judged by, beginning with all vectors in these files."""
    file = load_vectors(kind)
    take = partial(CHECKS[file.check], file.setting)
    network = bytes.fromhex(file.setting.network) or NETWORK
    return Target(take, errors, partial(seeds.list_vectors, files or kind), network)


def hear(
    take: Callable[[bytes], None], frames: Callable[[], list[bytes]], network: bytes
) -> Target:
    """A core that hears a stream of frames."""
    return Target(take, (InvalidBytes, FrameViolation), frames, network, is_stream=True)


STATEMENTS = {
    load_vectors(kind).setting.kind: load_vectors(kind).setting for kind in seeds.STATEMENT_FILES
}


NEWEST = check.get_place(load_vectors("operation-bond").setting)
"""A committee that follows the newest rules."""


def split(data: bytes) -> str:
    return f"{len(FrameSplitter().feed(data))} frames"


def read_statement(data: bytes) -> str:
    """A member's statement; gives its kind."""
    statement = parse(data, size_max=VIEW_CHANGE_BYTES_MAX)
    if statement.kind not in STATEMENTS:
        raise InvalidSchema("no statement of members")
    check.check_statement(STATEMENTS[statement.kind], data)
    return statement.kind


def read_operation(data: bytes) -> object:
    request, statement = parse_request(data, NEWEST)
    statement.check(NEWEST.network)
    return request.operation.body


def prove_state(data: bytes) -> None:
    verify_state(decode_state(data), seeds.ANCHOR, seeds.ANCHOR.time_ms)


def read_archive(data: bytes) -> str:
    """Exported logs."""
    return " ".join(type(record).__name__ for record in read_records(BytesIO(data).read))


def answer_copy_token(data: bytes) -> str:
    """A token that a peer carries to a node of which no copy runs."""
    check = CopyCheck(CLIENT, NETWORK)
    check.answer(FIRST_TOKEN, b"1" * NONCE_BYTES, 0)
    token = check.answer(data, b"2" * NONCE_BYTES, 0)
    assert len(token) == len(FIRST_TOKEN)
    assert check.copy_seen_ms is None
    return "echoed" if any(token[NONCE_BYTES : 2 * NONCE_BYTES]) else "ignored"


def make_copy_tokens() -> list[bytes]:
    return [FIRST_TOKEN, CopyCheck(CLIENT, NETWORK).answer(FIRST_TOKEN, b"1" * NONCE_BYTES, 0)]


def open_sealed(data: bytes) -> None:
    """A sealed blob, or the box with its key."""
    if sealing.is_sealed(data):
        sealing.unseal(sealing.derive_key(bytes(32), data), data)
    else:
        sealing.open_box(CLIENT, data)


def read_answers(data: bytes) -> str | None:
    """An agent's answers, of whatever form, and the count of what it says; the last form of these,
    or None."""
    found = None
    for form in ("yes,no", "number:1", "text"):
        terms = VoteTerms(parse_form(form), questions=3)
        with suppress(InvalidAnswers):
            count_votes(
                terms,
                [
                    WeightedVote(b"a", PPM, unpack(terms, data)),
                    WeightedVote(b"b", PPM, (None,) * 3),
                ],
            )
            found = form
    return found


def read_run_report(data: bytes) -> None:
    """An agent's report, up to the text that a terminal gets."""
    text, _ = decode_report_text(decode_report(data))
    assert "\x1b" not in text


def make_file_messages() -> list[bytes]:
    file = FileRef(bytes(32), 3)
    have, chunk = (
        file_messages.FileHave(file, 1, True),
        file_messages.FileChunk(file, 0, b"abc", (bytes(32),)),
    )
    report = file_messages.FileHave(
        file, 0, False, file_messages.SwapGroup(1, (bytes(32),)), b"\1\2"
    )
    ask = file_messages.FileAsk(file, swaps=True)
    return [
        schema.encode(each) for each in (have, chunk, report, ask, file_messages.FileWant(file, 0))
    ]


def read_file_input(data: bytes) -> None:
    """A sealed input that names files."""
    if not find_files(split_keys(data)[1]):
        raise InvalidSchema("it names no file")


def make_file_inputs() -> list[bytes]:
    named = encode_with_files([NamedFile(bytes(32), 3, "a.txt")], b"{}")
    return [named, join_keys({bytes(32): bytes(32)}, named)]


def make_listings() -> list[bytes]:
    listing = {
        "a": FOLDER,
        "a/b c": FOLDER,
        "a/b c/ü.csv": FolderEntry(7, 10**18),
        "z": FolderEntry(0, 0),
    }
    return [encode_listing({}), encode_listing(listing)]


def make_values() -> list[bytes]:
    """Without the libraries, whose kinds `tests/functions/executor/` changes part by part."""
    containers = {"a": [1.5, None, b"bytes"], (1, 2): {frozenset("x")}}
    numbers = (1 << 70, 2j, range(9), Decimal("1.5"), Fraction(1, 3), values.Unchecked(1))
    times = [datetime(2026, 1, 2, tzinfo=UTC), timedelta(1)]
    others = [
        deque([slice(1)], 2),
        defaultdict(list),
        SimpleNamespace(a=bytearray(1)),
        times,
        times,
    ]
    objects = [BytesIO(b"ab"), OSError(2, "gone", "a"), ExceptionGroup("b", [KeyError(1)]), float]
    objects += [Path("a/b"), ip_network("192.0.2.0/24")]
    return [values.encode(each) for each in (containers, numbers, times, others, objects)]


def make_locks() -> list[bytes]:
    package = environments.Package("some-name", "1.0rc1", ("0" * 64,))
    return [environments.Lock("3.11", "x86_64", (package,)).encode()]


def make_run_reports() -> list[bytes]:
    report = RunReport(True, 5, 2, 40, "für\x1b[2J\r\n".encode(), "KeyError: 'a'", "wall_s")
    return [schema.encode(report)]


def read_pack(data: bytes) -> int:
    """A pack or its result, of as many items as it says."""
    is_result, count = data.startswith(pack_format.RESULT_LABEL), int.from_bytes(data[16:20])
    return len((pack_format.decode_results if is_result else pack_format.decode_items)(data, count))


def make_packs() -> list[bytes]:
    results = [(0, b"output"), (1, b"KeyError"), (2, b"")]
    return [pack_format.encode_items([b"one", b""]), pack_format.encode_results(results)]


def read_line_frames(data: bytes) -> int:
    """A line's frames, each read as the end that gets such a frame would."""
    count = 0
    for kind, _, body in direct_packs.FrameParser().feed(data):
        if kind == direct_packs.RUN:
            count += len(direct_packs.decode_input(bytes(body[direct_packs.TARGET.size :]))[1])
        else:
            output = body[direct_packs.BILL.size :]
            count += len(decode_responses(output, int.from_bytes(output[16:20])))
    return count


def make_line_frames() -> list[bytes]:
    pack = direct_packs.encode_input(direct_packs.PackHead(30_000, 2_000, 2), [b"one", b""])
    results = pack_format.encode_results(
        [(0, encode_with_files([], b"output")), (1, b"cit has crashed"), (2, b"")]
    )
    bodies = {
        direct_packs.RUN: direct_packs.TARGET.pack(b"12D3KooW", 1_000) + pack,
        direct_packs.DONE: direct_packs.BILL.pack(100, 1, 30_000) + results,
    }
    return [direct_packs.FRAME.pack(kind, 1, len(body)) + body for kind, body in bodies.items()]


def read_account(data: bytes) -> None:
    keys.check_public_key(keys.parse_peer_id(data.decode(errors="replace")))


def read_invitation(data: bytes) -> None:
    """A line, or what one holds: whoever writes one can write its digest."""
    line = data.decode(errors="replace")
    read_line(line if line.startswith(PREFIX) else _encode_line(data))


def make_genesis(data: bytes) -> None:
    """Who else founds the network; its genesis follows from what they say."""
    founder = read_founder(data)
    if founder is None:
        return
    member = Member(founder.peer, "/ip4/192.0.2.7/tcp/4710", BOND, FREE)
    made = Genesis(name="x", created_ms=founder.made_ms, members=(member,))
    parse_genesis(dump_genesis(made))


TARGETS: dict[str, Target] = {
    # Links, before anybody is known.
    "handshake": Target(links.read_handshake, (ValueError,), lambda: [seeds.make_handshake()]),
    "negotiation": Target(
        links.read_negotiation, BAD_STREAM, lambda: [b"\x13/multistream/1.0.0\n"]
    ),
    "yamux": Target(links.read_yamux, (YamuxViolation, ConnectionClosedError), seeds.make_yamux),
    "websocket": Target(
        links.read_websocket_stream, (ConnectionClosedError,), links.make_websocket
    ),
    "identify": Target(links.read_identify, BAD_STREAM, lambda: seeds.make_libp2p()["identify"]),
    "autonat": Target(links.read_dial_request, BAD_STREAM, lambda: seeds.make_libp2p()["autonat"]),
    "relay": Target(links.read_relay_request, BAD_STREAM, lambda: seeds.make_libp2p()["relay"]),
    "relayed": Target(links.read_relayed_call, BAD_STREAM, lambda: seeds.make_libp2p()["relayed"]),
    "punch": Target(links.read_punch, BAD_STREAM, lambda: seeds.make_libp2p()["punch"]),
    "join-reply": Target(rendezvous.read_reply, (InvalidReply,), rendezvous.make_replies),
    "stun": Target(rendezvous.read_stun, (ValueError,), rendezvous.make_stun),
    "present": Target(decode_connected_peers, (InvalidBytes,), lambda: [bytes(64)]),
    "gossip": Target(links.read_gossip, (DecodeError,), seeds.make_gossip),
    "nearby": Target(links.read_packet, (), seeds.make_packets),
    "presence": Target(read_presence, (InvalidBytes,), lambda: [seeds.make_presence()]),
    "founder": Target(make_genesis, (InvalidGenesis,), lambda: [seeds.make_founder()]),
    # Frames, and the cores that hear them.
    "pack": Target(read_pack, (pack_format.InvalidPack,), make_packs),
    "line": Target(read_line_frames, (pack_format.InvalidPack,), make_line_frames),
    "frames": Target(split, (FrameViolation,), lambda: seeds.list_vectors("frames")),
    "hop": judge("hop-votes", "hop-*"),
    "consensus": hear(cores.hear_consensus, seeds.list_heard, TRACED.network),
    "transfer": hear(cores.hear_state, seeds.list_states, TRACED.network),
    "economy": hear(economy.execute, economy.record, economy.get_network()),
    "logs": hear(cores.hear_logs, lambda: seeds.list_parts(record_frames()), LOGS_NETWORK),
    "blobs": hear(
        cores.hear_blobs, lambda: seeds.list_parts(seeds.list_vectors("hop-blob-*")), NETWORK
    ),
    "actors": Target(actors.hear_calls, (FrameViolation,), actors.make_calls, is_stream=True),
    # What frames hold.
    "deployment": Target(actors.read_deployment, (), actors.make_deployments),
    "statement": Target(
        read_statement,
        (InvalidBytes,),
        lambda: [each for kind in seeds.STATEMENT_FILES for each in seeds.list_vectors(kind)],
    ),
    "operation": Target(read_operation, (InvalidBytes,), lambda: seeds.list_vectors("operation-*")),
    "receipt": Target(
        partial(check_receipt, FIRST), (InvalidBytes,), lambda: seeds.list_vectors("receipt")
    ),
    "call-total": judge("call-total"),
    "addresses": judge("addresses"),
    "view-change": judge("view-change-proofs"),
    "certificate": judge("certificate"),
    "entry": judge("log-entry"),
    "peer-head": judge("log-head"),
    "fork": judge("fork-proof"),
    "evidence": judge("evidence"),
    "fact": judge("fact-accepted", "fact-*"),
    "price_list": Target(
        decode_prices, (InvalidBytes,), lambda: [encode_prices({NETWORK: Cost(9)})]
    ),
    "published": Target(
        lambda data: _prepend("topic", data),
        (ActorRecordFull,),
        lambda: [b'{"arguments":[1.5,{"a":[]}]}'],
    ),
    "wishes": Target(
        decode_wishes, (InvalidBytes,), lambda: [encode_wishes([Wish(bytes(16), "a", "b", 9)], 1)]
    ),
    "load_report": Target(
        decode_load_report,
        (InvalidBytes,),
        lambda: [encode_load_report(CommitteeLoad(NETWORK[:16], 9, True)), b"0"],
    ),
    "samples": Target(
        decode_samples,
        (InvalidBytes,),
        lambda: [encode_samples({NETWORK: SampleDigests(*[NETWORK] * 3)})],
    ),
    "brief": Target(economy.read_brief, (InvalidBytes,), economy.list_briefs),
    "following": Target(economy.follow_members, (InvalidBytes,), economy.list_told),
    "briefed_task": Target(load_task, (InvalidBytes,), economy.list_briefed_tasks),
    "file_message": Target(file_messages.decode_file_message, (InvalidBytes,), make_file_messages),
    "compressed_frame": Target(calls.expand_frame, (InvalidBytes,), calls.make_compressed),
    "stored_value": Target(results.read_stored, (values.InvalidValue,), results.make_stored),
    "call_message": Target(decode_call_message, (InvalidBytes,), calls.make_messages),
    "manifest": Target(decode_manifest, (InvalidBytes,), programs.make_manifests),
    "system_listing": Target(programs.read_listing, (InvalidBytes,), programs.make_listings),
    "uploaded_archive": Target(programs.read_archive, (Problem,), programs.make_archives),
    "image_layer": Target(images.flatten_layer, (BadImage,), images.make_layers),
    "image_head": Target(images.require_image, (BadImage,), images.make_heads),
    "image_archive": Target(images.choose_from_archive, (BadImage,), images.make_archives),
    "checked_result": Target(programs.compare_result, (), programs.make_results),
    "command_message": Target(programs.read_message, (InvalidBytes,), programs.make_messages),
    "copy_token": Target(answer_copy_token, (), make_copy_tokens),
    "call_record": Target(calls.read_record, (InvalidBytes,), calls.make_records),
    "line_responses": Target(calls.read_responses, (ConnectionError,), calls.make_responses),
    "line_requests": Target(calls.read_requests, (ValueError,), calls.make_requests),
    "model_call": Target(calls.meter_call, (InvalidBytes,), calls.make_calls),
    "model_response": Target(
        calls.translate_response, (InvalidBytes, Problem, CallFailed), calls.make_response_requests
    ),
    "model_message": Target(
        calls.translate_messages, (InvalidBytes, Problem, CallFailed), calls.make_message_requests
    ),
    "model_native": Target(
        calls.pass_message, (InvalidBytes, Problem, CallFailed), calls.make_native_messages
    ),
    "model_server": Target(
        calls.read_server, (InvalidBytes, CallFailed), calls.make_server_answers
    ),
    "model_traits": Target(decode_traits, (InvalidBytes,), calls.make_traits),
    "model_details": Target(decode_details, (InvalidBytes,), calls.make_details),
    "seller_listing": Target(decode_seller_listing, (InvalidBytes,), calls.make_seller_listings),
    "rating_reports": Target(decode_reports, (InvalidBytes,), calls.make_reports),
    "work_summary": Target(decode_summary, (InvalidBytes,), calls.make_summaries),
    "model_list": Target(decode_models, (InvalidBytes,), calls.make_lists),
    "file_input": Target(read_file_input, (InvalidBytes,), make_file_inputs),
    "folder_listing": Target(decode_listing, (InvalidFileList,), make_listings),
    "file_list": Target(decode_with_files, (InvalidFileList,), make_file_inputs),
    "machine_message": Target(machines.read_message, (InvalidBytes,), machines.make_messages),
    "space_message": Target(spaces.read_message, (InvalidBytes,), spaces.make_messages),
    "space-entry": judge("space-entry"),
    "space-roster": judge("space-roster"),
    "space-body": judge("space-body"),
    "document": Target(documents.fold, (InvalidBytes,), documents.make_operations),
    "value": Target(values.decode, (values.InvalidValue,), make_values),
    "compared-value": Target(results.compare_value, (values.InvalidValue,), results.make_values),
    "compared-file": Target(results.compare_file, (), results.make_files),
    "environment": Target(decode_description, (Error,), make_descriptions),
    "activation": Target(decode_variables, (Error,), lambda: [b'{"PATH":"/a/bin","CC":"cc"}']),
    "lock": Target(environments.decode_lock, (Error,), make_locks),
    "run_report": Target(read_run_report, (InvalidBytes,), make_run_reports),
    "item": judge("item-card", "item-*"),
    "chunk": judge("checkpoint-state"),
    "state": Target(economy.load_state, (InvalidBytes,), economy.list_states),
    # Files and lines that people pass on.
    "light": judge("epoch-change", "epoch-change*", (InvalidBytes, StaleAnchor)),
    "light-state": Target(prove_state, (InvalidBytes, StaleAnchor), seeds.make_states),
    "successor": Target(
        successors.follow, (InvalidBytes, InvalidGenesis, InvalidSuccessor), successors.make_seeds
    ),
    "light-formed": Target(
        decode_formed_proof,
        (InvalidBytes,),
        lambda: [encode_formed_proof(FormedProof(b"members", b"facts")), b"0"],
    ),
    "auction-result": judge(
        "auction-result-vickrey", "auction-result-*", (InvalidBytes, StaleAnchor, InvalidResult)
    ),
    "answers": Target(read_answers, (), seeds.make_answers),
    "archive": Target(read_archive, (InvalidBytes,), lambda: [seeds.make_archive()]),
    "evidence-file": Target(decode_file, (InvalidBytes,), lambda: [seeds.make_evidence()]),
    "genesis": Target(decode_genesis, (InvalidGenesis,), seeds.make_genesis),
    "invitation": Target(read_invitation, (InvalidInvitation,), seeds.make_invitations),
    "address": Target(
        links.read_address,
        (ValueError,),
        lambda: [seeds.make_circuit(), b"/dns4/a.example/tcp/443/tls/ws"],
    ),
    "account": Target(read_account, (InvalidKey,), lambda: seeds.list_vectors("peer-ids")),
    "sealed": Target(open_sealed, (InvalidSeal,), seeds.make_sealed),
}
