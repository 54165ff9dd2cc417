"""A page of notes or folders costs as much in a large space as in a small one; and an index of the
first release is made anew."""

import sqlite3
from contextlib import closing

from node.memory import finder, fold, listing, writer
from node.memory.tables import NoteTables
from protocols.memory.notes import Note
from tests.memory.world import World


def write(holder, numbers):
    notes = (Note(bytes(16), n // 7, "getUserById", key=f"a/{n % 50}/{n}") for n in numbers)
    writer.add(holder.tables, holder.space, list(map(writer.ValidatedNote, notes)), 0)


def test_ten_times_the_notes_cost_a_page_no_more(tmp_path):
    def count_steps():
        steps, wanted = [], finder.Filter(now_ms=0, key_prefix="a/", trusted=True)
        holder.tables.db.set_progress_handler(lambda: steps.append(1), 10)
        page = listing.list_notes(*place, wanted, "", 3, newest=True)
        assert len(listing.list_notes(*place, wanted, page.next, 3, newest=True).notes) == 3
        assert listing.list_folders(*place, wanted, None, "", 2).folders == ("a/0/", "a/1/")
        assert listing.list_folders(*place, wanted, 1, "", 2).folders == ("a/",)
        holder.tables.db.set_progress_handler(None, 0)
        return len(steps)

    with closing(World(tmp_path, [], notes_max=20_000, bytes_max=1 << 30)) as world:
        (holder,) = world.holders
        place = holder.tables, holder.space
        write(holder, range(1_100))
        few = count_steps()
        write(holder, range(1_100, 11_000))
        assert count_steps() <= 1.2 * few


def test_a_zero_byte_in_a_key_hides_no_later_folder(tmp_path):
    with closing(World(tmp_path, [], notes_max=20, bytes_max=1 << 30)) as world:
        (holder,) = world.holders
        notes = [Note(bytes(16), 0, "text", key=key) for key in ("a\0b/x", "c/y")]
        writer.add(holder.tables, holder.space, list(map(writer.ValidatedNote, notes)), 0)
        wanted = finder.Filter(now_ms=0)
        page = listing.list_folders(holder.tables, holder.space, wanted, None, "", 9)
        assert page.folders == ("c/",)


def test_the_first_releases_index_is_rebuilt_and_keeps_its_vectors(tmp_path):
    with closing(World(tmp_path, [], notes_max=20_000, bytes_max=1 << 30)) as world:
        (holder,) = world.holders
        write(holder, range(3))
        path, key, space = holder.path, holder.tables.key, holder.space.id
    with closing(sqlite3.connect(path)) as db:
        db.executescript("""
            DROP INDEX search_digests;
            DROP INDEX notes_live_by_time; DROP INDEX notes_live_by_folder;
            ALTER TABLE search_notes DROP labels; ALTER TABLE search_notes DROP digest;
            ALTER TABLE search_notes RENAME circle TO author;
            ALTER TABLE search_authors RENAME is_insider TO is_trusted;
            UPDATE search_vectors SET vector = x'01';
            INSERT INTO search_vectors (row, vector) VALUES (99, x'02');
            PRAGMA user_version = 1;
            INSERT OR REPLACE INTO settings VALUES ('terms', 1);
        """)
    tables = NoteTables(path, key, 1 << 30)
    with closing(tables.db):
        assert tables.one("PRAGMA user_version") == 2
        fold.renew_index(tables)
        assert len(tables.index.search(space, "user", 9)) == 3
        assert tables.column("SELECT vector FROM search_vectors") == [b"\1"] * 3
