"""A service keeps the owner's settings, and nothing else of the shell."""

from node.membership.invitations.commands.service_unit import list_variables, render_unit

SETTINGS = ["CUDA_VISIBLE_DEVICES", "ECONODE_LOG_LEVEL", "SSL_CERT_FILE", "UV_INDEX", "https_proxy"]


def test_only_settings_are_kept(tmp_path):
    others = ["AWS_SECRET_ACCESS_KEY", "ECONODE_PASSPHRASE", "ECONODE_INVITATION", "SSH_AUTH_SOCK"]
    assert list_variables(render_unit(tmp_path, dict.fromkeys(SETTINGS + others, "1"))) == SETTINGS


def test_a_restart_from_another_shell_loses_no_setting(tmp_path):
    first = render_unit(tmp_path, {"https_proxy": "proxy:1", "CUDA_VISIBLE_DEVICES": "1"})
    second = render_unit(tmp_path, {"CUDA_VISIBLE_DEVICES": ""}, first)
    assert second == first.replace("DEVICES=1", "DEVICES=")


def test_a_value_stays_text(tmp_path):
    unit = render_unit(tmp_path, {"UV_INDEX": 'a%40b"\nExecStart=x\\'})
    assert r'Environment="UV_INDEX=a%%40b\"\nExecStart=x\\"' in unit.splitlines()
