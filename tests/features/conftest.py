"""The fixtures of the API's and the commands' tests, for the tests of each feature."""

from tests.api.conftest import served as served
from tests.cli.conftest import founded as founded
from tests.cli.conftest import founder as founder
from tests.cli.conftest import person as person
from tests.cli.conftest import running as running
