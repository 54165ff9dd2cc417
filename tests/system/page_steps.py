"""What happens around the manual's commands: the reader's files, and what other people do.

A function under `@before(TEXT)` runs before each command or program that contains TEXT. It gets the
reader's desk and the running network, whose first node is the reader's.
"""

import json
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import econode
from devnet.manifest import choose_ports
from devnet.scripted_model import ModelScript, serving
from node.home.config import CapabilityConfig
from node.models.routes import LIST as LIST_MODELS
from tests.system.dask_cluster import Dask
from tests.system.network import ROOT, wait_reached, wait_until
from tests.system.own_service import OwnService
from tests.system.pages import list_shown

EXAMPLES = ROOT / "docs" / "examples"
STEPS = []
PEER, ID = "12D3KooW…", "3f9a"
WEATHER = '''\
from mcp.server import MCPServer

server = MCPServer("weather")


@server.tool()
def forecast(place: str) -> str:
    """Tomorrow's weather."""
    return "rain"


server.run()
'''


def before(*texts):
    def note(step):
        STEPS.extend((text, step) for text in texts)
        return step

    return note


def lay_out(desk, town):
    """The files that pages mention, and the stand-ins that hold on all of them."""
    from wasmtime import wat2wasm

    shutil.copytree(EXAMPLES, desk.folder / "docs" / "examples", ignore=lambda _, names: [
        name for name in names if name not in ("words.toml", "count.py", "total.py")
    ])  # fmt: skip
    for name in ("words.py", "count.py", "shopping.py"):
        shutil.copy(EXAMPLES / name, desk.folder)
    for name in ("README.md", "words.txt", "stop.txt", "salaries.csv", "letter.txt", "logo.svg"):
        desk.write(name, "to be or not to be\n")
    (desk.folder / "handbook").mkdir()
    desk.write("handbook/pumps.md", "# Pumps\n\nCheck them in June.\n")
    desk.write("memory.jsonl", '{"type": "relation", "from": "a", "to": "b", "relationType": "c"}')
    desk.write("letters.txt", "dear Ann\ndear Bob\n")
    desk.write("primes.py", "import sys\nprint(sys.argv[1])\n")
    desk.write("weather.py", WEATHER)
    desk.write("city.json", '{"place": "Oslo"}')
    module = '(module (memory (export "memory") 1) (func (export "_start")))'
    desk.write("count.wasm", bytes(wat2wasm(module)))
    me = town.nodes[0]
    shutil.copy(me.home.genesis_path, desk.folder)
    (desk.folder / "backups").mkdir()
    desk.home, desk.prelude = me.home.path, "source = 'print(input())'\n"
    desk.stand_ins = {
        PEER: town.nodes[1].peer_id,
        ":PORT": f":{me.home.load_info().api_url.rpartition(':')[2]}",
        "/mnt/backup.tgz /home": "backup.tgz docs",
        "/backups": "backups",
        "/srv/econode": str(desk.folder / "restored"),
        "@alice": f"@{me.peer_id}",
    }


def do(node, *words):
    done = node.econode(*words, "--json")
    assert done.code == 0, done.out + done.err
    return done.document


def catch_up(town, node):
    position = max(each.client.status().position for each in town.nodes)
    wait_reached(node, position)


def count_sellers(town, name):
    found = town.nodes[0].client.capabilities().capabilities
    return len({seller for each in found if each.name == name for seller in each.agents})


def make_address():
    return f"/ip4/127.0.0.1/tcp/{choose_ports(1)[0]}"


# --- a tour: two people found a network of their own ----------------------------------------------


@before("econode init --listen")
def meet_bob(desk, _):
    (desk.folder / "genesis.json").unlink()
    desk.home = desk.folder / "bob"
    desk.type(f"econode init --listen {make_address()} --json >/dev/null; econode id")
    bob = re.search(r"12D3\S+@\S+", desk.out)[0]
    own = {f"{PEER}@/ip4/192.0.2.7/tcp/4710": bob, "/ip4/0.0.0.0/tcp/4710": make_address()}
    desk.stand_ins = own | desk.stand_ins
    desk.home = desk.folder / "ann"


@before('node.run("move"')
def sell_a_move(desk, town):
    desk.prelude += (
        "from dataclasses import dataclass\n@dataclass\nclass Point:\n    x: int\n    y: int\n"
    )

    def move(point: dict[str, int]) -> dict[str, int]:
        return {axis: value + 1 for axis, value in point.items()}

    desk.stack.enter_context(econode.capability(move).offered(town.nodes[1].home.path))
    wait_until(lambda: count_sellers(town, "move"), "the offer")


@before("econode peers --avoid bob")
def name_bob(desk, town):
    desk.type(f"econode name set bob {town.nodes[1].peer_id}")


@before("econode init --genesis")
def send_the_genesis(desk, _):
    shutil.copy(desk.home / "genesis.json", desk.folder)
    desk.start("econode start")
    desk.home = desk.folder / "bob"


@before("econode start")
def run_for_a_moment(desk, _):
    desk.until = "link_up"


@before("econode status")
def keep_running(desk, _):
    if desk.home != desk.folder / "bob":
        return  # another page, whose node runs already
    _, log = desk.start("econode start")
    wait_until(lambda: "link_up" in log.read_text(), "both founders linked")


@before("econode join ")
def invite(desk, town):
    newcomer = desk.folder / f"new-{len(list(desk.folder.glob('new-*')))}"
    desk.home = bob if (bob := desk.folder / "bob").exists() else town.nodes[0].home.path
    desk.type("econode invite")
    desk.stdin = desk.stand_ins["econode1-..."] = re.search(r"econode1-\S+", desk.out)[0]
    desk.home = newcomer
    desk.type(f"econode init --listen {make_address()}")
    desk.until = "link_up"


@before("--offer file-stats")
def await_the_offer(desk, _):
    desk.until = "tasks arrive automatically"


@before("econode join econode1-... --member")
def await_the_seat(desk, _):
    desk.until = "a member after position"


# --- a tour: the network that runs already --------------------------------------------------------


@before("econode serve ")
def serve_for_a_moment(desk, town):
    desk.home, desk.until = town.nodes[0].home.path, "Ctrl-C"
    shutil.copy(town.nodes[0].home.genesis_path, desk.folder)


@before("econode serve --openai")
def run_a_model(desk, _):
    model = desk.stack.enter_context(serving(ModelScript()))
    desk.stand_ins["http://127.0.0.1:8080/v1"] = model.url


@before("import openai")
def export_the_token(desk, town):
    told = re.findall("(OPENAI_[A-Z_]+)=(.*)", desk.out)
    desk.stand_ins["import openai"] = f"import openai, os\nos.environ.update({told!r})"
    sell_the_model(desk, town)


@before("--for codex")
def name_a_model(desk, town):
    run_a_model(desk, town)
    sell_the_model(desk, town)
    desk.stand_ins["qwen3:8b"] = town.nodes[0].client.call(LIST_MODELS).data[0].id


def sell_the_model(desk, town):
    desk.home, me = town.nodes[1].home.path, town.nodes[0]
    desk.start(f"econode serve --openai {desk.stand_ins['http://127.0.0.1:8080/v1']}")
    desk.home = me.home.path
    wait_until(lambda: any(x.price_out for x in me.client.call(LIST_MODELS).data), "the model")


@before("econode relay ")
def relay_on_loopback(desk, town):
    network_id = town.nodes[0].client.status().network_id
    desk.stand_ins["NETWORK_ID"] = f"{network_id} --listen {make_address()}"
    desk.home = desk.folder / "relay"
    desk.until = "econode up --relay"


@before("econode serve --mcp http")
def run_the_tools_server(desk, _):
    (port,) = choose_ports(1)
    desk.write("remote.py", WEATHER.replace("run()", f'run("streamable-http", port={port})'))
    _, log = desk.start("exec python remote.py")
    wait_until(lambda: "running on" in log.read_text(), "the tool's server")
    desk.stand_ins["127.0.0.1:8000"] = f"127.0.0.1:{port}"


@before("econode serve --http")
def run_the_service(desk, _):
    service = desk.stack.enter_context(OwnService(EXAMPLES / "word_service.py"))
    desk.stand_ins["http://127.0.0.1:8765/"] = service.url


@before(
    "econode task result", "econode ledger prove", "econode proof get task", "proof get result 1f2e"
)
def have_a_task_done(desk, town):
    with econode.connect(town.nodes[0].home.path) as node:
        desk.stand_ins[ID] = desk.stand_ins["1f2e3d4c"] = node.run("word-count", "a b").task[:12]


@before("econode member join --bond")
def be_no_member(desk, town):
    desk.home = town.outside[0].home.path


@before("econode evidence list")
def be_a_member(desk, town):
    desk.home = town.nodes[0].home.path


@before("econode committee form")
def name_four(desk, town):
    desk.stand_ins[PEER] = [node.peer_id for node in town.nodes[:4]]


@before("econode committee consent")
def others_consent(desk, town):
    desk.stand_ins[PEER] = town.nodes[1].peer_id
    for node in town.nodes[1:4]:
        catch_up(town, node)
        do(node, "committee", "consent", "work")


@before("--committee work")
def await_the_committee(_, town):
    def is_offered():
        found = town.nodes[0].client.at("work").capabilities().capabilities
        return any(each.name == "word-count" and len(each.agents) == 3 for each in found)

    wait_until(is_offered, "agents in the committee `work`")


# --- programs -------------------------------------------------------------------------------------


@before("def count_primes", "def timed_sum")
def partners_offer_native(_, town):
    for node in town.nodes[1:3]:
        do(node, "config", "offer", "native", "--buyers", "all")
        assert node.stop() == 0
        node.start()
    wait_until(lambda: count_sellers(town, "native") == 2, "two offers of native")


@before("econode run analysis.py")
def save_the_analysis(desk, _):
    page = (ROOT / "docs" / "reference" / "functions.md").read_text()
    desk.write("analysis.py", re.search(r"```text\n(.*?)```", page, re.S)[1])
    desk.write("readings.csv", "station,celsius\n1,2.5\n")


@before("--name shrink")
def film_a_clip(desk, _):
    (desk.folder / "clips").mkdir()
    film, _ = desk.start("ffmpeg -f lavfi -i testsrc2=duration=0.2 clip.mp4; cp clip.mp4 clips")
    assert film.wait(60) == 0


@before("--capability shrink")
def a_partner_sells_it(desk, town):
    desk.home = town.nodes[1].home.path
    desk.start(list_shown(ROOT / "docs" / "reference" / "tasks.md")[0])
    desk.home = town.nodes[0].home.path
    wait_until(lambda: count_sellers(town, "shrink") == 1, "the partner's offer", 90)


@before("econode task plan --capability train")
def partners_state_their_machines(desk, town):
    machine = {"memory_bytes": 8 * 10**9, "cores": 2, "gpus": 1, "labels": ["eu"]}
    train = CapabilityConfig(name="train", kind="command", target=("cat",))
    for node in town.nodes[1:]:
        assert node.stop() == 0
        town.configure(node, {("agent", key): value for key, value in machine.items()}, [train])
        node.start()
        wait_until(lambda node=node: node.count_connected() >= 4, "the partner linked")
    desk.write("data.csv", "a,b\n")
    wait_until(lambda: count_sellers(town, "train") == 4, "the partners' offers")


@before("model:train --dask")
def run_a_cluster(desk, _):
    desk.write("model.py", "def train(data):\n    return data\n")
    cluster = Dask(desk.folder)
    desk.stack.callback(cluster.end)
    desk.stand_ins["tcp://scheduler.example:8786"] = cluster.address
    cluster.start_scheduler()
    cluster.start_worker(1)
    wait_until(lambda: "Registered to" in (desk.folder / "dask.log").read_text(), "a worker", 90)


@before("econode graph show")
def find_the_graph(desk, town):
    desk.stand_ins[ID] = do(town.nodes[0], "graph", "list")["graphs"][0]["id"][:12]


@before("econode graph cancel")
def begin_a_slow_graph(desk, town):
    steps = {"s0": {"capability": "word-count", "text": "a"}}
    steps |= {f"s{n + 1}": {"capability": "word-count", "from": f"s{n}"} for n in range(99)}
    with econode.connect(town.nodes[0].home.path) as node:
        desk.stand_ins[ID] = node.submit_graph({"step": steps})[:12]


@before("econode graph receipt")
def find_the_first_graph(desk, town):
    desk.stand_ins[ID] = do(town.nodes[0], "graph", "list")["graphs"][1]["id"][:12]


@before("econode job show")
def find_the_job(desk, town):
    desk.stand_ins[ID] = do(town.nodes[0], "job", "list")["jobs"][0]["id"][:12]


@before("econode poll vote")
def find_the_poll(desk, town):
    desk.stand_ins[ID] = do(town.nodes[0], "poll", "list")["polls"][0]["id"][:12]


@before("econode hook add")
def choose_a_port(desk, _):
    desk.stand_ins[":8766"] = f":{choose_ports(1)[0]}"


# --- buying and selling ---------------------------------------------------------------------------


def open_auction(desk, town, opener, *words):
    id_ = desk.stand_ins[ID] = do(opener, "auction", "open", *words)["auction"][:12]
    for node in town.nodes[:2]:
        catch_up(town, node)
    return id_


@before("econode auction watch")
def watch_the_sale(desk, town):
    found = do(town.nodes[0], "auction", "list", "--state", "bidding")["auctions"]
    desk.stand_ins[ID] = next(each["id"] for each in found if each["title"] == "gpu-hour")
    desk.until = "gpu-hour"


@before("econode auction deliver")
def win_the_order(desk, town):
    """The page's auction takes bids for a minute; one that names its bidder ends at once."""
    me, seller = town.nodes[:2]
    terms = ("--lot", "logo:300", "--deliver-in", "2h", "--bidder", seller.peer_id)
    id_ = open_auction(desk, town, me, "first_price", "--buy", *terms)
    do(seller, "auction", "bid", id_, "--price", 200)
    wait_until(lambda: seller.client.auctions.show(id_).awards, "the award")
    desk.home = seller.home.path
    (desk.folder / "sold").write_text(id_)


@before("econode auction result")
def be_the_payer(desk, town):
    (desk.folder / "logo.svg").unlink()
    desk.home = town.nodes[0].home.path
    catch_up(town, town.nodes[0])


@before("econode auction bid 3f9a --price 120", "--pass")
def offer_a_lot(desk, town):
    terms = ("--lot", "cup:1", "--cap", 500, "--bidder", town.nodes[0].peer_id)
    open_auction(desk, town, town.nodes[1], "vickrey", "--sell", *terms)


@before("--bundle cpu,gpu")
def offer_two_lots(desk, town):
    terms = ("--lot", "cpu:1", "--lot", "gpu:1", "--cap", 500)
    open_auction(desk, town, town.nodes[1], "combinatorial", "--sell", *terms)


@before("econode auction bid 3f9a --price 30")
def bid_for_the_right(desk, town):
    desk.home = town.nodes[1].home.path
    catch_up(town, town.nodes[1])
    shown = json.dumps(do(town.nodes[1], "variable", "show", "batch-size"))
    desk.stand_ins[ID] = re.search(r'"auction": "(\w+)"', shown)[1]


@before("econode auction certificate")
def recall_the_sale(desk, town):
    desk.home, desk.stand_ins[ID] = town.nodes[0].home.path, (desk.folder / "sold").read_text()


@before("--wait-for-seller 1h")
def wish_for_a_moment(desk, _):
    desk.write("scan.png", b"\x89PNG")
    desk.until = "waiting for a seller"


# --- data, cells, actors --------------------------------------------------------------------------


@before("econode data get chess board")
def publish_a_board(_, town):
    me, other = town.nodes[:2]
    do(other, "data", "set", "chess", "board", "rnbqkbnr")
    wait_until(lambda: me.econode("data", "get", "chess", "board").code == 0, "the board")


@before("econode data watch")
def watch_the_opening(desk, _):
    desk.until = "e2e4"


@before("econode cell watch")
def watch_the_limit(desk, _):
    desk.until = "80"


@before(f"econode lock {PEER}")
def be_the_other(desk, town):
    desk.home, desk.stand_ins[PEER] = town.nodes[1].home.path, town.nodes[0].peer_id
    catch_up(town, town.nodes[1])


@before("node.barrier(")
def two_others_arrive(desk, _):
    def arrive():
        with econode.connect(home) as node:
            node.barrier("loaded", 3, wait=60)

    home, pool = desk.home, desk.stack.enter_context(ThreadPoolExecutor())
    for _ in range(2):
        pool.submit(arrive)


@before("econode space join")
def join_as_the_other(desk, town):
    desk.home, desk.stand_ins["KEEPER"] = town.nodes[1].home.path, town.nodes[0].peer_id


@before('key="pump/pressure"', "econode memory import")
def be_the_keeper(desk, town):
    desk.home = town.nodes[0].home.path


@before("econode actor allow")
def be_the_hosts(desk, town):
    me, second, third = town.nodes[:3]
    desk.stand_ins |= {"OWNER": me.peer_id, "SECOND": second.peer_id, "THIRD": third.peer_id}
    do(third, "actor", "allow", me.peer_id)
    desk.home = second.home.path


@before("--host self")
def be_the_owner(desk, town):
    desk.home = town.nodes[0].home.path


# --- running in production ------------------------------------------------------------------------


@before("econode ledger restore")
def bring_the_key(desk, town):
    shutil.copy(town.nodes[0].home.key_path, desk.folder / "node.key")
    assert town.nodes[0].stop() == 0


@before("econode member remove")
def start_the_first_home_again(_, town):
    town.nodes[0].start()
    wait_until(lambda: town.nodes[0].count_connected() >= 4, "the reader's node linked")
    catch_up(town, town.nodes[0])


@before("econode member remove")
def name_a_member(desk, town):
    desk.stand_ins |= {"PEERID": town.nodes[4].peer_id, "OLD": town.nodes[4].peer_id}
    desk.stand_ins["NEW"] = town.outside[0].peer_id


@before("econode member join --replaces")
def others_vote(desk, town):
    for node in town.nodes[1:4]:
        do(node, "member", "replace", town.nodes[4].peer_id, town.outside[0].peer_id)
    catch_up(town, town.outside[0])
    desk.home = town.outside[0].home.path
