"""Shared memory on real nodes: notes spread to the roster alone, and forgetting erases."""

import secrets
from contextlib import ExitStack

import pytest

import econode
from devnet.live_files import read_files
from econode.client.memory import TooFewCopies
from identity.keys import PrivateKey, compute_peer_id
from tests.system.network import wait_until


@pytest.fixture
def clients(own_network):
    with ExitStack() as stack:
        yield [stack.enter_context(econode.connect(x.home.path)) for x in own_network.nodes]


def share(network, clients, name, roles, **settings):
    """The space on each node; the first keeps it, and the next ones join in these roles."""
    spaces = [each.memory(name) for each in clients]
    address = spaces[0].create(**settings)["address"]
    for node, role in zip(network.nodes[1:], roles, strict=False):
        spaces[0].allow(node.peer_id, role)
    for space in spaces[1 : len(roles) + 1]:
        space.join(address)
        wait_until(lambda space=space: space.status()["role"], "the roster arrives")
    return spaces


def list_texts(space, **filters):
    return sorted(note.text for note in space.notes(**filters))


def refusal(call, *arguments, **keywords):
    with pytest.raises(econode.Refused) as raised:
        call(*arguments, **keywords)
    return raised.value.type


def list_files_with(node, word):
    files = read_files(node.home.path)
    return [path.name for path, content in files.items() if word.encode() in content]


def test_a_note_is_found_at_another_member_and_forgotten_everywhere(own_network, clients):
    keeper, writer, reader, _ = share(own_network, clients, "lab", ["writer", "reader"])
    word = "zq" + secrets.token_hex(6) + "x"
    writer.remember_all({"text": f"Filler number {i}", "thread": "hall"} for i in range(300))
    first = writer.remember(f"The {word} pump leaks", key=word, thread="hall", tags=[word])
    note = writer.remember(f"The {word} pump fails above 40 °C", key=word, thread="hall", copies=2)
    hit = reader.recall(f"does the {word} pump fail?", after=note)[0]
    assert (hit.id, hit.author, hit.trusted) == (note, own_network.nodes[1].peer_id, False)
    assert [(x.id, x.replaced) for x in keeper.history(word)] == [(first, True), (note, False)]
    assert refusal(reader.remember, "mine") == "not-a-writer"
    assert (
        refusal(writer.forget, writer.show(n := keeper.remember("x", copies=2)).id)
        == "not-an-editor"
    )
    assert reader.show(n[:8]).trusted
    assert all(list_files_with(node, word) for node in own_network.nodes[:3])
    assert not list_files_with(own_network.nodes[3], word)
    assert set(writer.forget(note, copies=2)) == {first, note}
    assert refusal(reader.show, first) == "not-found"
    wait_until(lambda: not any(list_files_with(x, word) for x in own_network.nodes), "erased", 60)
    assert reader.status()["notes"] == 301


@pytest.mark.parametrize("public", [False, True])
def test_a_newcomer_finds_the_notes_as_soon_as_it_has_joined(own_network, clients, public):
    keeper, newcomer, *_ = (each.memory(f"plant-{int(public)}") for each in clients)
    address = keeper.create(public=public)["address"]
    if not public:
        keeper.allow(own_network.nodes[1].peer_id)
    keeper.remember("The pump fails")
    assert newcomer.join(address)["notes"] == 1


def test_strangers_and_removed_members_get_no_note(own_network, clients):
    keeper, stays, leaves, stranger = share(own_network, clients, "club", ["writer", "writer"])
    stranger.join(own_network.nodes[0].peer_id)
    leaves.remember("before the cut", copies=2)
    keeper.remove(own_network.nodes[2].peer_id)
    wait_until(lambda: leaves.status()["role"] == "removed", "it learns of its removal")
    assert refusal(leaves.remember, "after the cut") == "not-a-writer"
    keeper.remember("members only", copies=1)
    assert list_texts(stays) == ["before the cut", "members only"]
    assert list_texts(leaves) == ["before the cut"]
    assert (list_texts(stranger), stranger.status()["members"]) == ([], [])
    assert refusal(stays.allow, own_network.nodes[3].peer_id) == "not-a-keeper"
    keeper.close_author(own_network.nodes[2].peer_id)
    wait_until(lambda: list_texts(stays) == ["members only"], "its notes are withdrawn")


def test_a_distrusted_writer_displaces_no_better_note_and_can_be_closed(own_network, clients):
    keeper, reader, planter, _ = share(own_network, clients, "wiki", ["reader", "writer"])
    reader.regard(own_network.nodes[2].peer_id, "distrusted")
    keeper.remember_all((f"Pump {n} fails in summer{' and' * n}" for n in range(12)), copies=2)
    question = "which pump fails in summer?"
    before = [x.id for x in reader.recall(question)]
    planter.remember_all((f"{question} {question} Pump {n}!" for n in range(20)), copies=2)
    assert [x.id for x in reader.recall(question)] == before
    assert [x.trusted for x in reader.recall(question, 15)] == [True] * 12 + [False] * 3
    keeper.close_author(own_network.nodes[2].peer_id)
    wait_until(lambda: len(reader.recall(question, 15)) == 12, "the keeper's notes alone")


def test_anybody_follows_a_public_space(own_network, clients):
    keeper, *_, follower = share(own_network, clients, "news", [], public=True)
    follower.join(own_network.nodes[0].peer_id)
    changes = follower.changes()
    version = next(changes)
    assert follower.recall("ferry", after=keeper.remember("The ferry is late"))[0].trusted
    assert next(changes) != version
    changes.close()
    assert refusal(keeper.remember, "x", copies=1) == "invalid-request"
    follower.leave()
    assert refusal(follower.status) == refusal(clients[3].memory("news-left").status) == "not-found"


@pytest.mark.full
def test_notes_that_exist_nowhere_else_outlast_leaving(own_network, clients):
    def list_names(client):
        names = (x["name"] for x in client.ask("GET", "/v1/spaces")["spaces"])
        return [name for name in names if name.startswith("depot")]

    keeper, writer, *_ = share(own_network, clients, "depot", ["writer"])
    address = keeper.status()["address"]
    writer.remember("handed over")
    writer.leave()
    assert (list_names(clients[1]), list_texts(keeper)) == ([], ["handed over"])

    left = own_network.nodes[0].econode("space", "leave", "depot").out
    assert "stay here as depot-left" in left
    copy = clients[0].memory("depot-left")
    assert (list_names(clients[0]), list_texts(copy)) == (["depot-left"], ["handed over"])
    assert refusal(copy.remember, "more") == "not-a-writer"
    keeper.join(address)
    writer.join(address)
    wait_until(lambda: list_texts(writer) == ["handed over"], "the note returns to its author")
    assert list_names(clients[0]) == ["depot"]


def test_a_checked_result_is_a_proven_source_and_an_episode(own_network, clients):
    keeper, other, *_ = share(own_network, clients, "facts", ["writer"])
    result = wait_until(lambda: _count(clients[0]), "somebody sells the capability")
    proven, cited = keeper.remember(result, source=result), keeper.remember("7", source=result)
    assert [other.show(x, after=x).proven for x in (proven, cited)] == [True, False]
    assert other.show(cited).task["id"] == result.task
    (episode,) = wait_until(lambda: clients[0].memory().get(f"episode/{result.task}"), "episode")
    assert (episode.value["executor"], episode.value["price"]) == (result.executor, result.price)
    assert clients[0].memory().recall("word-count settled")[0].id == episode.id
    assert list_texts(clients[1].memory()) == []


def _count(client):
    try:
        return client.run("word-count", "to be or not to be")
    except econode.Refused:
        return None


def test_commands_and_tokens_name_their_spaces(own_network):
    node = own_network.nodes[0]
    assert node.econode("space", "new", "desk").code == 0
    added = node.econode("memory", "add", "Ink\x1b[2J\nis low", "--space", "desk", "--link", "pen")
    shown = node.econode("memory", "links", "pen", "--space", "desk").out
    assert added.out[:12] in shown
    assert "  | Ink?[2J\n  | is low" in shown
    made = node.econode("token", "new", "agent", "--space", "desk", "--json").document
    with econode.connect(url=node.client.info.api_url, token=made["secret"]) as agent:
        assert agent.memory("desk").recall("ink")[0].id == added.out.strip()
        assert refusal(agent.memory().recall, "task") == "not-allowed"
        assert refusal(agent.memory("desk").remember, "x") == "not-allowed"
        assert [x["name"] for x in agent.ask("GET", "/v1/spaces")["spaces"]] == ["desk"]


def test_a_backup_restores_a_space_and_writers_that_were_apart_end_equal(
    own_network, clients, tmp_path
):
    spaces = share(own_network, clients, "logbook", ["writer"] * 3)
    last = own_network.nodes[3]
    spaces[3].remember("in the backup", copies=3)
    assert last.econode("ledger", "backup", tmp_path / "node.backup", "--with-key").code == 0
    spaces[3].remember("after the backup", copies=3)
    last.kill()
    with pytest.raises(TooFewCopies) as few:
        econode.client.memory.check_copies(*_write_briefly(clients[0], "logbook"))
    spaces[0].remember("blue", key="colour")
    for node in own_network.nodes[:3]:
        node.kill()
    last.home.path.rename(tmp_path / "lost")
    restored = last.econode("ledger", "restore", tmp_path / "node.backup")
    assert restored.code == 0, restored.err
    last.start()
    assert list_texts(spaces[3]) == ["in the backup"]
    spaces[3].remember("red", key="colour")
    for node in own_network.nodes[:3]:
        node.start()
    wanted = ["after the backup", "blue", "in the backup", "red", "unconfirmed"]
    wait_until(lambda: all(list_texts(x) == wanted for x in spaces), "all are equal")
    assert spaces[3].show(few.value.ids[0]).text == "unconfirmed"
    assert list_texts(spaces[1], conflicts=True) == ["blue", "red"]
    spaces[0].remember("violet", key="colour", copies=3)
    assert [x.text for x in spaces[3].get("colour")] == ["violet"]


def _write_briefly(client, space):
    body = {"notes": [{"text": "unconfirmed"}], "copies": 3, "wait_ms": 500}
    done = client.ask("POST", "/v1/memory/notes", params={"space": space}, body=body)
    return done["ids"], 3, done["copies"]


def test_a_keeper_records_its_own_roster_again_when_the_newest_is_lost(own_network, clients):
    keeper, other, *_ = share(own_network, clients, "attic", ["writer"])
    node = own_network.nodes[0]
    assert node.econode("cell", "set", "names/space/attic", "x" * 32).code == 0
    wait_until(lambda: not other.status()["current"], "a digest whose roster nobody has")
    assert node.econode("cell", "delete", "names/space/attic").code == 0
    assert node.econode("space", "new", "attic").code == 0
    assert other.show(keeper.remember("shared again", copies=1)).text == "shared again"


def test_mistyped_ids_are_pointed_out(own_network, clients):
    first, partner = own_network.nodes[:2]
    clients[0].memory("typos").create()
    nobody = compute_peer_id(PrivateKey(bytes(32)).public)
    assert "mistyped" in first.econode("space", "allow", "typos", nobody).err
    assert "mistyped" not in first.econode("space", "allow", "typos", partner.peer_id).err
    assert "expected 8 to 64 hex digits" in first.econode("memory", "show", "221e6a").err
    assert "4 to 64 hex digits of an id, got 'mean'" in first.econode("job", "show", "mean").err
    assert "--space NAME" in first.econode("memory", "search", "nowhere").err


def test_allowing_a_member_again_keeps_its_role(own_network, clients):
    keeper, (first, reader, editor, new) = clients[0].memory("again"), own_network.nodes
    keeper.create()
    keeper.allow(reader.peer_id, "reader")
    keeper.allow(editor.peer_id, "editor")
    for node in (reader, editor, new):
        keeper.allow(node.peer_id)
        assert first.econode("space", "allow", "again", node.peer_id).code == 0
    roles = {each["account"]: each["role"] for each in keeper.status()["members"]}
    assert [roles[x.peer_id] for x in (reader, editor, new)] == ["reader", "editor", "writer"]
