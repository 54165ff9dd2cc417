"""Seeds and readers for the decoders of calls."""

import io

import msgspec

from econode.client.call_socket import CallSocket
from econode.client.transport import finish
from identity import schema
from identity.keys import PrivateKey
from node.features.calls.buyer import Receipt
from node.features.calls.deals import Paid
from node.features.models.forwarding import make_request
from node.features.models.response_events import ResponseEvents
from node.features.models.response_requests import translate_request
from protocols.calls import messages
from protocols.calls.metering import TokenMeter, decode_request, join_request
from protocols.calls.model_list import ListedModel, encode_models
from protocols.calls.rates import Rates

_SELLER = PrivateKey(bytes(32)).public


def make_messages():
    made = (
        messages.Quote(bytes(32), Rates(1, 2, 3), 4),
        messages.BeginSession(1, b"total"),
        messages.Call(1, 2, bytes(32), Rates(1, 2, 3), b"input", False),
        messages.Bill(1, 2, 3, 4),
        messages.Fail(1, 2, "rejected", "no", "KeyError"),
    )
    return [schema.encode(each) for each in made]


def meter_call(data):
    """A request to a model, a zero byte, and the seller's output."""
    request, _, output = data.partition(b"\0")
    meter = TokenMeter(request)
    meter.feed(output)
    assert meter.outputs_seen <= len(output) + 16 * meter.asked.count_choices()


def make_calls():
    request = b'completions\n{"model":"m","prompt":["a","b"],"n":2,"max_tokens":9}\0'
    call = b'{"choices":[{"delta":{"tool_calls":[{"function":{"name":"f","arguments":"{}"}}]}}]}\n'
    return [request + b'{"choices":[{"text":"\\u00e4"}]}\n', request + call]


def translate_response(data):
    """A request of the Responses API, a zero byte, and the seller's output."""
    request, _, output = data.partition(b"\0")
    asked = decode_request(msgspec.json.Decoder(dict), request)
    meter = TokenMeter(join_request("chat/completions", translate_request(asked)))
    make_request(meter, "m")
    receipt = Receipt(_SELLER, Paid(0, 0, 0), meter.feed(output))
    assert msgspec.json.decode(ResponseEvents(asked).make_whole(receipt))["model"] == asked["model"]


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


def read_response(data):
    """Have the client decode `data` as the node's response on a call socket."""
    source = io.BytesIO(data)

    async def read(_):
        return source.read(7)

    async def write(*_):
        pass

    status, body, _ = finish(CallSocket(read, write, None, None).ask("key", b"", 1))
    assert isinstance(status, int)
    assert body in data


def make_responses():
    head = b'[200, {"econode-price": "1"}]\n'
    return [b"\x82\x20" + head + b"ok", b"\x82\x7e\x00\xe6" + head + bytes(200)]
