"""Sans-I/O protocol cores: messages and time come in, `Step`s go out."""

from identity import legacy

legacy.install()
