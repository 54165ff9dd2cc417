"""Lines that share a write do not share their faults."""

import logging
from contextlib import closing

from node.logger.file import _LogHandler


def test_a_record_that_cannot_be_formatted_takes_no_other_with_it(tmp_path, capsys):
    with closing(_LogHandler(tmp_path / "log", None)) as log:
        log.is_buffering = True
        for text, arguments in (("before", ()), ("%d", ("no number",)), ("after", ())):
            log.emit(logging.makeLogRecord({"msg": text, "args": arguments}))
        log.write_buffered()
    assert (tmp_path / "log").read_text() == "before\nafter\n"
    assert "TypeError" in capsys.readouterr().err
