"""Seeds and readers for the decoders of calls."""

import zlib
from concurrent.futures import ThreadPoolExecutor

import msgspec
import trio

from crdt.direct_reputation import WorkSummary, WorkTally
from crdt.facts import OfferedCapability
from crdt.facts.resources import Resources
from econode.client.request_line import (
    END,
    REQUEST,
    decode_response,
    encode_frame,
    encode_request,
    pop_frames,
)
from econode.client.websocket import split_payloads
from econode.formats import compression
from identity import schema
from identity.keys import PrivateKey
from node.api.request_lines import read_request
from node.calls.exchanges import BilledCall, Unpaid
from node.calls.orders import CallReceipt
from node.calls.products import CallWork
from node.calls.record_file import decode_record
from node.calls.sold_ceiling import SoldCeiling
from node.models.forwarding import drop_unknown, make_request
from node.models.message_events import MessageEvents
from node.models.message_requests import translate_message
from node.models.response_events import ResponseEvents
from node.models.response_requests import translate_request
from node.models.server_errors import read_rejection
from node.models.usage import build_report
from protocols.agents.ranking.reports import Report, Reports
from protocols.calls import messages
from protocols.calls.accounts import CallAccount
from protocols.calls.listing import SellerListing
from protocols.calls.metering import Limits, TokenMeter, decode_request, join_request
from protocols.calls.rates import Rates
from protocols.models.model_list import (
    ListedModel,
    ModelDetails,
    ModelTraits,
    encode_details,
    encode_models,
    encode_traits,
)
from tests.models.upstream import Upstream, make_message_stream, make_meter, make_stream

SELLER = PrivateKey(bytes(32)).public


def make_messages():
    made = (
        messages.Quote(bytes(32), Rates(1, 2, 3), 4),
        messages.BeginSession(1, b"total"),
        messages.Call(1, 2, bytes(32), Rates(1, 2, 3), b"input", False),
        messages.Call(1, 2, bytes(32), Rates(1, 2, 3), b"input", False, Limits(4, 5)),
        messages.Bill(1, 2, 3, 4),
        messages.BeginSession(1, b"total", (messages.WantedRun(bytes(16), 2),), b"account"),
        messages.Ready(1, b"total", (messages.KnownRun(bytes(16), None),)),
        messages.Follow(1, 2, bytes(16), 3, 4, False),
        messages.Charge(1, 2, 3, 4, 5, True, "pause"),
        messages.Follow(1, 2, bytes(16), 3, 0, False, 5, True),
        messages.Charge(1, 2, 0, 4, 5, False, "ceiling", wanted=6),
        messages.Release(1, (bytes(16),)),
        messages.Bill(1, 2, 3, 4, 5, b"{}"),
        messages.Fail(1, 2, "rejected", "no", "KeyError"),
    )
    return [schema.encode(each) for each in made]


def read_record(data):
    """A stored record. It gets a right checksum, so that the decoder is reached."""
    decode_record(zlib.crc32(data).to_bytes(4) + data, CallAccount)


def make_records():
    return [schema.encode(CallAccount(SELLER, SELLER, b"total", 5))]


def meter_call(data):
    """A request to a model, a zero byte, and the seller's output."""
    request, _, output = data.partition(b"\0")
    meter = TokenMeter(request)
    meter.has_limits = True
    meter.feed(output)
    assert meter.outputs_seen <= len(output) + 16 * meter.request.count_choices()


def make_calls():
    request = b'completions\n{"model":"m","prompt":["a","b"],"n":2,"max_tokens":9}\0'
    call = b'{"choices":[{"delta":{"tool_calls":[{"function":{"name":"f","arguments":"{}"}}]}}]}\n'
    older = b'{"choices":[{"delta":{"function_call":{"name":"f","arguments":"{}"}}}]}\n'
    return [request + b'{"choices":[{"text":"\\u00e4"}]}\n', request + call, request + older]


def translate_response(data):
    """A request of the Responses API, a zero byte, and the seller's output."""
    request, _, output = data.partition(b"\0")
    asked = decode_request(msgspec.json.Decoder(dict), request)
    chat, tools = translate_request(asked, {}.get)
    meter = TokenMeter(join_request("chat/completions", drop_unknown(chat.body)[0]))
    make_request(meter, "m")
    receipt = CallReceipt(SELLER, BilledCall(0, 0, 0), meter.feed(output))
    whole = ResponseEvents(asked, tools, list).encode_unstreamed(receipt)
    assert msgspec.json.decode(whole)["model"] == asked["model"]


def translate_messages(data):
    """A request of Anthropic's API, a zero byte, and the seller's output."""
    request, _, output = data.partition(b"\0")
    asked = decode_request(msgspec.json.Decoder(dict), request)
    meter = TokenMeter(join_request("chat/completions", translate_message(asked).body))
    make_request(meter, "m")
    events, receipt = MessageEvents(asked), CallReceipt(SELLER, BilledCall(0, 0, 0), [])
    assert (events.convert_lines(meter.feed(output)) + events.end(receipt)).count(
        b"event: message_stop\n"
    )


def pass_message(data):
    """A request of Anthropic's API, a zero byte, and the stream of a server that has that API."""
    request, _, stream = data.partition(b"\0")
    meter = TokenMeter(join_request("messages", request))

    async def ask():
        async def emit(piece):
            lines.extend(meter.feed(piece))

        # Without a budget, a whole answer is joined from the stream.
        work = CallWork(SELLER, request, meter, emit, ceiling=SoldCeiling(1 << 62, 0))
        await Upstream(stream, engine="llamacpp").model.run(work)

    lines = []
    with ThreadPoolExecutor(1) as thread:  # the caller's thread runs trio already
        thread.submit(trio.run, ask).result()
    receipt = CallReceipt(SELLER, BilledCall(0, 0, 0), lines)
    events = MessageEvents({})
    assert (events.convert_lines(lines) + events.end(receipt)).count(b"event: message_stop\n") == 1
    MessageEvents({}).encode_unstreamed(receipt)


def make_native_messages():
    asked = msgspec.json.decode(make_message_requests()[0].partition(b"\0")[0])
    requests = (asked | {"max_tokens": 9, "stream": each} for each in (True, False))
    return [msgspec.json.encode(each) + b"\0" + make_message_stream("a") for each in requests]


def make_message_requests():
    source = {"type": "base64", "media_type": "image/png", "data": "AA"}
    result = {"type": "tool_result", "content": [{"type": "image", "source": source}]}
    document = {"type": "document", "source": {"type": "content", "content": "a"}}
    said = [{"role": "user", "content": [{"type": "tool_use", "input": {}}, result, document]}]
    request = {"model": "m", "stream": True, "system": "s", "messages": said, "thinking": {}}
    request |= {"tools": [{"name": "f"}], "tool_choice": {"type": "tool", "name": "f"}}
    return [msgspec.json.encode(request) + b"\0" + make_calls()[1].partition(b"\0")[2]]


def read_server(data):
    """A server's stream, which the seller joins; also a seller's report of usage or of an error."""

    async def ask():
        _, work = await Upstream(data).ask(make_meter(), Limits(99, 16))
        assert work.discount <= 1_000 * work.count_units()[0]

    read_rejection(Unpaid("", report=data))
    assert (
        build_report(CallReceipt(SELLER, BilledCall(0, 1, 1, data), []))["usage"]["total_tokens"]
        >= 2
    )
    with ThreadPoolExecutor(1) as thread:  # the caller's thread runs trio already
        thread.submit(trio.run, ask).result()


def make_server_answers():
    usage = {"prompt_tokens": 9, "prompt_tokens_details": {"cached_tokens": 2}}
    call = {"tool_calls": [{"index": 0, "id": "c", "function": {"arguments": "{"}}]}
    error = b'{"status":400,"error":{"code":400,"message":"no"},"usage":{}}'
    return [make_stream("a", call, usage=usage), b"data: " + error + b"\n", error]


def make_response_requests():
    items = [
        {"content": [{"type": "input_image", "image_url": "data:"}]},
        {"type": "function_call", "name": "f"},
    ]
    request = {"model": "m", "stream": True, "input": items, "tools": [{"type": "function"}]}
    said = b'\0{"choices":[{"delta":{"reasoning":"a","content":"b"}}]}\n'
    return [msgspec.json.encode(request) + said + make_calls()[1].partition(b"\0")[2]]


def make_lists():
    return [encode_models((ListedModel("org/model:8b", 1_000, 4_000),))]


def make_seller_listings():
    offered = OfferedCapability(bytes(32), "native", "1", second_price=100)
    return [schema.encode(SellerListing((offered,), Resources(cores=4)))]


def make_reports():
    return [schema.encode(Reports((Report("digit", bytes(32), 1, 20, 2),)))]


def make_summaries():
    return [schema.encode(WorkSummary((WorkTally(bytes(32), 1, 20, 2, 1, 5_000),)))]


def make_traits():
    return [encode_traits((ModelTraits("org/model:8b", "Q4_K_M", "ab" * 32, ("tools",)),))]


def make_details():
    return [encode_details((ModelDetails("org/model:8b", 8_192, 50, 0),))]


def read_responses(data):
    """Have the client decode `data` as the node's bytes on a request line."""
    unread = bytearray()
    for payload in split_payloads(data[at : at + 7] for at in range(0, len(data), 7)):
        unread += payload
        for _, _, body in pop_frames(unread):
            status, content, _ = decode_response(body)
            assert isinstance(status, int)
            assert body.endswith(content)


def make_responses():
    short, long = (encode_frame(END, 1, b'[200, {"a": "1"}]\n' + bytes(n)) for n in (2, 200))
    return [b"\x82%c%b" % (len(short), short), b"\x82\x7e\x00%c%b" % (len(long), long)]


def read_requests(data):
    """Have the node decode `data` as a client's message on a request line."""
    for _, _, body in pop_frames(bytearray(data)):
        scope, content = read_request({"headers": []}, body)
        assert (b"content-length", b"%d" % len(content)) in scope["headers"]
        assert body.endswith(content)


def make_requests():
    body = encode_request("POST", "/v1/run/echo", {"by": "call"}, {"idempotency-key": "k"}, b"1")
    return [encode_frame(REQUEST, 1, body) * 2]


def make_compressed() -> list[bytes]:
    return [compression.compress_if_smaller(each * 8) for each in make_messages()[:4]]


def expand_frame(data: bytes) -> None:
    assert len(compression.expand(data, 65_536)) <= 65_536
