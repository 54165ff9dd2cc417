"""Files with secrets are recognised by name or content, and ordinary data is not."""

import base64
import json
import random
import string
from pathlib import Path

import pytest

from econode.functions.capture.offer_rules import OfferRules
from econode.project import secret_files
from econode.project.environment_secrets import Secrets, contains_credentials, search_secrets
from econode.project.secret_files import holds_key

HEX = "0123456789abcdef"


def draw(length, letters=string.ascii_letters + string.digits, seed=0):
    return "".join(random.Random(seed).choices(letters, k=length))


def stays(text, encoding="utf-8"):
    return contains_credentials(text.encode(encoding), Secrets({}))


USUAL_FILES = {
    "data.csv": "a,§",
    ".env": "API_KEY=§",
    "id_rsa": "§",
    "config.yaml": "openai_api_key: sk-proj-§",
    "database.ini": "url = postgresql://app:§@db/app",
    "token": "hf_§",
    "rclone.conf": "secret_access_key = §",
    "prod.env.bak": "API_KEY=§",
    "me_accessKeys.csv": "Access key ID,Secret access key\nX,§",
    "terraform.tfstate.backup": '{"password": "§"}',
    "signing.asc": "-----BEGIN PGP PRIVATE" + " KEY BLOCK-----\n§",
}
TOKEN_FORMS = [
    *("ghp_§", "sk-ant-api03-§", "xoxb-1-§", "AIza§abc", "eyJ§.eyJ§.§", "123456789:AA§x"),
    *("api_key: §", 'token = "§"', '{"accessToken": "§"}', "export WANDB_KEY=§", "pass = §"),
    *('os.environ["API_KEY"] = "§"', 'API_KEY: str = "§"', "<apiKey>§</apiKey>", "/?apikey=§&a=1"),
    *("Authorization: Basic §", "Bearer §", '{"auth": "§"}', "hooks.slack.com/services/§/§"),
    "git clone https://§@git.lab/a",
]
PASSWORD_FORMS = [
    *("[db]\npassword = §\n", "db:\n  password: §  # live\n", '{"password": "§"}', "DB_PASS=§"),
    *('connect(password="§")', "<password>§</password>", '<add key="Password" value="§"/>'),
    *("Server=db;Pwd=§;", "redis://:§@db", "curl -u ann:§ db", "machine db login ann password §"),
    *("name,password\nann,§\n", '"password";"name"\r\n"§";"ann"', "SECRET_KEY = '§'"),
    *("sshpass -p '§' ssh db", "mysqldump -u ann -p§ shop"),
]
ORDINARY = [
    *("", "\n", '{"password": 20786, "secret": 3595}', '{"eos_token": "<|end_of_sentence|>"}'),
    *('{"token": "internationalisation"}', "token,tag\npassword,NOUN", "id,has_password\n1,false"),
    *("password = args.password", "password: ${DB}", "password = read()", "password: null"),
    *('input("Password: ") + other("x")', '{"password": "Mot de passe"}', "api_key: YOUR_KEY_HERE"),
    *("Failed password for root", "postgres://ann:{word}@db", "hf_hub_download_with_retries"),
    *('{"key": "§"}', "public_key = §", "sha256: §", "PWD=/home/ann", "Her secret: nobody knew."),
    *("sk-SK-standard-voice-2024", "sat.2024-01-01T00_b1_v2.tif", "hf_llama3_8b_q4_k_m_v2"),
    *('"generate-password": "^1.7.1"', '"has-secret": ">=2.0 <3"', '"no-password": "workspace:*"'),
    *("PWD=`pwd`", 'PWD="$(cd ..; pwd)"', "-v $PWD:/src2", "password = ./private/word"),
    *('login(password="hunter2")', "amqp://guest:guest@mq", "POSTGRES_PASSWORD: postgres"),
    *("ssh://git@git.lab/a", "mysql -u ann -p shop", "sshpass -p $WORD", "secret = $insta::secret"),
]
RECORDS = {
    "hashes": lambda i: f"{i},{draw(40, HEX, i)}",
    "ids": lambda i: json.dumps({"token": draw(32, HEX, i), "user_key": draw(22, seed=i)}),
    "words": lambda i: json.dumps({"token": draw(i % 20, string.ascii_lowercase, i)}),
    "peptides": lambda i: f">p{i}\nAKIA{draw(16, 'ACDEFGHIKLMNPQRSTVWY', i)}",
    "base64": lambda i: base64.b64encode(random.Random(i).randbytes(57)).decode(),
    "log": lambda i: f"12:00:01 INFO GET /a?page_token={draw(24, seed=i)} 200 tokens={i}",
}


@pytest.mark.parametrize("name", USUAL_FILES)
def test_the_usual_secret_files_stay(name, tmp_path):
    is_offered = OfferRules().passes_filter(str(tmp_path / name))
    for seed in range(100):
        text = USUAL_FILES[name].replace("§", draw(34, HEX, seed))
        assert (is_offered and not stays(text)) == (name == "data.csv")


@pytest.mark.parametrize("form", ["§.bak", "§.backup", "§~", "§.orig", "§.17.OLD", "#§#", "§ (1)"])
def test_a_backup_is_as_private_as_its_original(form, tmp_path):
    names = ["prod.env", "server.pem", "kaggle (1).json", "data.csv"]
    offered = [x for x in names if OfferRules().passes_filter(str(tmp_path / form.replace("§", x)))]
    assert offered == ["data.csv"]


@pytest.mark.parametrize("form", TOKEN_FORMS)
def test_tokens_stay_also_in_notebooks(form):
    text = form.replace("§", draw(32))
    assert stays(text)
    assert stays(json.dumps({"cells": [{"source": f"import os\n{text}\n"}]}))
    assert not stays(form.replace("§", "x" * 32))


@pytest.mark.parametrize("form", [*TOKEN_FORMS, *PASSWORD_FORMS, "key=§", "AKIA§", "sk-§"])
def test_the_short_way_for_binary_files_misses_nothing(form, monkeypatch):
    dice = random.Random(form)
    texts = [form.replace("§", draw(size, seed=size)).encode() for size in range(4, 40)]
    files = [dice.randbytes(50) + b"\xff" + text + b"\xff" + dice.randbytes(50) for text in texts]
    found = [search_secrets(content, Secrets({})) for content in files]
    monkeypatch.setattr(secret_files, "_has_text", lambda _: True)
    assert found == [search_secrets(content, Secrets({})) for content in files]


@pytest.mark.parametrize("form", PASSWORD_FORMS)
def test_passwords_stay_in_each_encoding(form):
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"):
        for word in ("sunshine", "Winter24!", draw(12)):
            assert stays(form.replace("§", word), encoding)
        assert not stays(form.replace("§", "${WORD}"), encoding)


@pytest.mark.parametrize("kind", ["", "RSA ", "OPENSSH "])
def test_a_private_key_stays_also_in_base64(kind):
    block = f"-----BEGIN {kind}PRIVATE" + " KEY-----\n"
    assert stays(block)
    assert stays(base64.b64encode(block.encode()).decode())
    assert not stays(block.replace("PRIVATE", "PUBLIC"))


@pytest.mark.parametrize("word", ["12.5-Xk29fjq81z", "/XkfjqQzPwLm", "$Xkfjq/81zZ9", "`Xk29fjq"])
def test_a_password_may_begin_like_a_version_a_path_or_a_variable(word):
    assert stays(f'password = "{word}"')


def test_a_keys_mark_without_its_body_is_a_weak_match():
    mark = "-----BEGIN PRIVATE" + " KEY-----"
    texts = (f"START = '{mark}'", f"{mark}\n{draw(64)}", json.dumps(f"{mark}\n{draw(64)}"))
    found = [search_secrets(text.encode(), Secrets({})) for text in texts]
    assert [(x.has_key, bool(x.weak_digest)) for x in found] == [
        (False, True),
        *2 * [(True, False)],
    ]


def test_a_secret_of_the_environment_is_found_in_utf_16():
    assert contains_credentials(draw(12).encode("utf-16"), Secrets({"API_KEY": draw(12)}))


@pytest.mark.parametrize("form", ORDINARY)
def test_ordinary_text_travels(form):
    assert not stays(form.replace("§", draw(32)))


@pytest.mark.parametrize("kind", RECORDS)
def test_a_data_set_travels_unless_it_holds_a_secret(kind):
    text = "\n".join(map(RECORDS[kind], range(2000)))
    assert not stays(text)
    assert stays(f"{text}\napi_key={draw(32)}")


@pytest.mark.parametrize("head", [b"", b"\xff\xfe", b"\xff\xfe\0\0", b'a,"b\n'])
def test_arbitrary_bytes_travel(head):
    for size in range(300):
        assert not contains_credentials(head + random.Random(size).randbytes(size), Secrets({}))


@pytest.mark.parametrize("part", ["a", " ", "key=", "://a:", "eyJ", "sk-", "curl ", "pass"])
def test_the_search_of_repetitive_content_ends(part):
    assert not stays(part * 200_000)


def test_a_prefix_among_many_like_ids_is_chance():
    ids = "\n".join(
        base64.urlsafe_b64encode(random.Random(i).randbytes(24)).decode() for i in range(500)
    )
    assert stays(f"sk-{draw(29)}")
    assert not stays(f"{ids}\nsk-{draw(29)}")
    assert stays(f"{ids}\nsk-{draw(48)}")
    assert stays("\n".join(f"sk-{draw(29, seed=i)}" for i in range(500)))


def test_a_key_that_begins_with_a_slash_is_no_path():
    secrets = Secrets({"STORE_KEY": "/made0up1key2for3this4test", "KEY_FILE": "/usr/made-up.pem"})
    assert secrets.find(b"/usr/made-up.pem") == ""
    assert secrets.find(b"/made0up1key2for3this4test") == "STORE_KEY"


def test_econode_itself_holds_no_key_since_it_goes_along_with_an_environment():
    root = Path(__file__).parents[3]
    packages = "econode", "identity", "crdt", "protocols", "node", "devnet"
    files = [x for name in packages for x in (root / name).rglob("*.*") if x.suffix != ".pyc"]
    assert len(files) > 1_000
    assert [x for x in files if holds_key(x.read_bytes())] == []
