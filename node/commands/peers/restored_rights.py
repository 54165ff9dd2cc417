"""The option --confirm of `econode peers`, which puts a restored home's rights back in force."""

from pathlib import Path

from node.commands.asking import confirm
from node.commands.common import hint, open_home
from node.commands.peers.partners import reload_sharing
from node.commands.peers.rights import show_rights
from node.home.config_file import load_config
from node.sharing.unconfirmed import list_named_buyers

_RISK = (
    "These rights are from a backup. If you have taken any back since, first repeat that, by"
    " `econode peers --untrust`, `--revoke`, `--remove` or `--block`."
)


def confirm_rights(home: Path | None, as_json: bool) -> None:
    node_home = open_home(home)
    if not as_json:
        show_rights(home, as_json)
    if node_home.unconfirmed_path.exists():
        config = load_config(node_home.config_path, environment={})
        for buyer in sorted(list_named_buyers(config, node_home.load_public_key())):
            hint(f"config.toml names {buyer} under `buyers`", as_json)
        confirm(_RISK, "Put them in force?", is_confirmed=False)
        node_home.unconfirmed_path.unlink()
    reload_sharing(node_home)
    if as_json:
        show_rights(home, as_json)
    hint("all rights are in force", as_json)
