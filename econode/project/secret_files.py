"""Recognises secrets in the content of a file: private keys, tokens and passwords.

A key has a known format. A weak match only stands where a secret would, such as after `password =`.

Each search begins with a literal, which `re` finds quickly, and examines one word or a bounded
number of bytes. The time is therefore linear. See docs/adr/0097-recognising-secrets.md.
"""

import base64
import re
from collections import Counter
from collections.abc import Iterator
from itertools import filterfalse

from econode.text.patterns import compile_later

_PREFIXES = b"""
    AGE-SECRET-KEY- AIK_ AQ.Ab8 BBDC- CCDB1_ CCIPAT_ CCIPRJ_ CLOJARS_ FLWSECK GOCSPX- GR1348941
    HRKU- KGAT_ NRAK- PMAK- PMAT- SG. SWMKEY- SWMTKN- aact_ api_live api_org_ apify_api_ apk_user_
    bedrock-api-key- bkaa_ bkaj_ bkar_ bkct_ bkua_ cfat_ cfut_ cog_ csa_ csk- dckr_ ddo_ ddp_
    doo_v1_ dop_v1_ dor_v1_ dp.pt. dp.st. dt0c01. duffel_ dvc_server_ essu_ eyJrIjoi eyJtaXJv figd_
    fio-u- fm2_ fo1_ gcntfy- gho_ ghp_ ghr_ ghs_ ghu_ github_pat_ glagent- glc_ glcbt- gldt- glffct-
    glft- glimt- gloas- glpat- glptt- glrt- glsa_ glsoat- gsk_ hf_ hvb. hvs. ico- ion_ lin_api_ lip_
    llx- lsv2_ mdb_sa_sk_ mercury_production_ mergify_ mlsn. napi_ npm_ ntn_ nvapi- nyk_ ops_eyJ
    os_v2_ p8e- pa- packagist_ pat. pcsk_ pdl_live_ persona_production_ phx_ pina_ pnu_ polar_at_
    polar_oat_ polar_pat_ pplx- prf_ pscale_ pul- pypi-Ag r8_ ramp_sec_ rdme_ rk_live_ rk_prod_
    rk_test_ rnd_ rootly_ rpa_ rubygems_ s-s4t2 samsara_api_ sat. sb_secret_ sbp_ sgp_ sha256~
    shippo_ shpat_ shpca_ shppa_ shpss_ sk- sk_ sm_aat_ sm_pat_ sm_sat_ sntrys_ sntryu_ sq0atp-
    sq0csp- tgp_v1_ tk-us- tskey- tss_ ucat_ unkey_ vca_ vci_ vck_ vcp_ vcr_ vtwn_ waka_ wandb_v1_
    whsec_ xai- xapp- xkeysib- xnd_ xoxa- xoxb- xoxc- xoxd- xoxe- xoxe. xoxo- xoxp- xoxr- xoxs-
    ya29. zpka_ ABSKQmVk ATATT3 cmVmdGtu ZXlKaGJH bkpt_ bkpat_ bkps_ wrka- wrkaeu- wrkaus-
"""
"""Beginnings of providers' tokens. The rest of the word must look random."""
_FORMATS = (
    rb"A[KSB]IA(?=[A-Z]*[2-7BJOUZ])[A-Z2-7]{16}",  # AWS, unless it spells a peptide
    rb"A3-[A-Z0-9]{6}-[A-Z0-9-]{29,30}",  # 1Password
    rb"(?:hf|api_org)_[A-Za-z]{34}",  # Hugging Face
    rb"[0-9a-f]{32}\.[^\W_]{16}",  # Z.ai
    rb".{6}_.{29}_mmk",  # MaxMind
    rb"AIza[\w-]{35}",  # Google
    rb"AKCp\w{68,70}",  # Artifactory
    rb"API-[A-Z0-9]{26}",  # Octopus
    rb"EAA[MC](?!\w*AAAA)[^\W_]{150,}",  # Facebook
    rb"EZ[AT]K\w{54}",  # EasyPost
    rb"LTAI\w{20}(?<![A-Z]{20})",  # Alibaba
    rb"SK[0-9a-fA-F]{32}",  # Twilio
    rb"cnvca[\w-]{51}",  # Canva
    rb"dapi[0-9a-f]{32}(?:-\d)?",  # Databricks
    rb"eyJ[\w-]{10,}+\.ey[\w-]{10,}+\.[\w-]{10,}",  # signed JSON Web Token
    rb"glpat-.{20,}",  # GitLab
    rb"pat\w{14}\.[0-9a-f]{64}",  # Airtable
    rb"re_\w{8}_\w{24}",  # Resend
    rb"v1\.0-[0-9a-f]{24}-[0-9a-f]{146}",  # Cloudflare
    rb"[MNO]\w{23,25}\.[\w-]{6}\.[\w-]{27,38}",  # Discord
    rb"(?<=\d{8}:)AA[\w-]{33}",  # Telegram
    rb"...\dQ~.{31,34}",  # Azure
    rb".{14}\.atlasv1\..{60,}",  # Terraform
    rb".{32}-us\d\d?",  # Mailchimp
)
"""Whole tokens whose beginning alone would also match ordinary data."""
_PREFIXED = compile_later(b"|".join(map(re.escape, _PREFIXES.split())))
_FORMATTED = compile_later(rb"(?<![+/])(?:%b)" % b"|".join(_FORMATS))
_OPENSSL_MACRO = compile_later(
    rb"sk_[A-Z]\w{2,40}?_(?:num|value|new|reserve|free|zero|delete|push|unshift|pop|shift|insert"
    rb"|set|find|sort|is_sorted|dup|deep_copy|[a-z]+func)(?:_[a-z]+)*"
)
"""Its headers name their stacks like this: `sk_ASIdOrRange_new_null`."""
_EQUAL_LENGTH_IDS_MIN = 100
_WORD_MASK = b"".join(b"w" if re.match(rb"[\w.~-]", bytes([x])) else b" " for x in range(256))
"""A translation table that turns a token's characters into `w`, and all others into spaces."""
_LONG_WORD = compile_later(b"w" * 20 + b"w*")

_TEXT_MASK = bytes(x in b"\t\n\r" or 0x20 <= x < 0x7F for x in range(256))
_TEXT_RUN = b"\1" * 16
"""Each key, mark and token has so many characters of text in a row. Few binary files have."""

_KEY_MARKS = (
    b"PRIVATE KEY-----",
    b"PRIVATE KEY BLOCK-----",
    b"PRIVATE KEY ----",
    b"PuTTY-User-Key-File-",
    b"BEGIN OpenVPN Static key",
)
_KEY_BODY = compile_later(rb"(?=[A-Za-z+/]{0,31}\d)[A-Za-z0-9+/]{32}")
_KEY_HEADER_BYTES = 400
"""A key's body begins this soon after its mark. Programs that read keys have only the mark."""
_ENCODED_KEY_MARKS = tuple(
    base64.b64encode(_KEY_MARKS[0][start:end]) for start, end in ((0, 15), (1, 16), (2, 14))
)
"""The first mark in base64, at each of the three alignments. Written out, they would make this
module count as a key, and stop each command whose environment has the client."""

# The patterns from here to `_PUBLIC_NAME` apply to text in lower case.
_PASSWORD_CONTEXTS = (
    compile_later(rb"://[\w.%@+-]{0,80}+:([^\s/@\"'<>,]{1,200}+)@[\w\[]"),
    compile_later(rb"curl [^\n]{0,120}-(?:u|-user)[ =][\"']?[\w.@-]{1,60}+:([^\s\"']{4,200})"),
    compile_later(rb"machine [\w.-]{1,80}+\s{1,9}login \S{1,80}+\s{1,9}password (\S{1,200})"),
    compile_later(rb"sshpass[\"', ]{1,4}+-p[\"', ]{0,4}+([^\s\"']{4,200})"),
    compile_later(rb"mysql[a-z]{0,5}+ (?:[^\n|;]{0,120} )?-p[\"']?([^\s\"']{4,200})"),
    compile_later(rb"index[_-]url[ =:\"']{1,5}+https?://([\w.~%+-]{4,200}+)@"),
)
_TOKEN_CONTEXTS = (
    compile_later(rb"://([\w.~%+=-]{12,200}+):?@[\w\[]"),
    compile_later(rb"bearer ([\w.~+/-]{16,200})"),
    compile_later(rb"authorization[\"':= \]]{1,6}+[a-z-]{3,10}+ ([\w.~+/-]{12,200})"),
    compile_later(rb"hooks(?:\.slack\.com/[a-z]{8,9}|/\d{17,20})/([\w/+-]{40,200})"),
    compile_later(rb"/incomingwebhook/(\w{32})"),
    compile_later(rb"astracs:([\w:]{20,200})"),
    compile_later(rb"_gitlab_session=(\w{32})"),
    compile_later(rb"&sig=([\w%+/]{40,200})"),
)
_ASSIGNMENT = (
    rb"(?P<operator>(?:[\"']\]?)?+(?:: str(?= =))?+[ \t]{0,40}+"
    rb"(?::=|=>|[:=]|value=|</name>\s{0,40}+<value>|>(?=[^<>\s]{4,200}+</)))"
    rb"[ \t]{0,40}+(?P<quote>[bru]?[\"'])?+"
)
"""The text between a setting's name and its value, such as ` = "`, `": "` or XML's `>`."""
_PASSWORD = rb"(?P<value>(?(quote)[^\n\"']{4,200}+|[^\s\"'<;]{4,200}+))"
_TOKEN = rb"(?P<value>[\w.~+/=:!@#$%^*-]{16,200}+)(?![(\[])"
_PASSWORD_SETTINGS = tuple(
    compile_later(name + _ASSIGNMENT + _PASSWORD)
    for name in (
        rb"pass(?:word|wd|phrase|(?<=db_pass)|(?<=smtp_pass)|(?<=mail_pass))",
        rb"pwd",
        rb"secret(?:[_-]?key)?",
    )
)
_TOKEN_SETTINGS = tuple(
    compile_later(name + rb"(?:s|_?\d|[_-](?:base|data|dev|prod|value))?+" + _ASSIGNMENT + _TOKEN)
    for name in (b"key", b"token", b"secret", b"pass", b"auth", b"credential")
)
_SECRET_NAME = compile_later(
    rb"(?:pass(?:word|wd|phrase)|secret|(?:api|access|secret|private|auth|refresh)"
    rb"[ _-]?(?:key|token))$"
)
_PUBLIC_NAME = compile_later(
    rb"(?:pub|public|cache|primary|foreign|partition|sort|row|object|s3|idempotency|host|site"
    rb"|page|next|continuation|csrf|sample|gpg)[_-]?(?:key|token)"
)

_PLACEHOLDER = compile_later(
    rb"example|your|change.?me|placeholder|redacted|dummy|xxxxx|\*\*\*|\.\.\.|\{\{|\$\{"
    rb"|^(?:[<{\[(]|%[(s]|[$%][a-z_(]+%?$|~?/[a-z.]+/|\W*$)"
    rb"|^(?:none|null|true|false|string|bytes|bool|required|optional|incomplete|value|hidden|test)\W?$"
    rb"|^[a-z_. :-]*(?:pass|pwd|secret|token|key)[a-z_. :-]*$",
    re.IGNORECASE,
)
"""A stand-in for a secret, such as `changeme`, `<password>` or `${TOKEN}`."""
_NO_PASSWORD = compile_later(
    rb"[~^<>=v ]*+\d{1,4}\.[\dx*.]{1,12}(?:-[a-z]{2,5}[\d.]{0,4})?(?:[ ,|][\d .,|<>=~^x*]*)?"
    rb"|latest|(?:workspace|npm|file):[a-z\d@/.*^~_-]*"
    rb"|(?:~|\.\.?)/[a-z_./-]*|/[a-z]{1,5}"
    rb"|`[a-z]+`?|\$\([a-z]+\b.*|\$[A-Z_]+[/:].*|\$[a-z_]+::[a-z_]+"
    rb"|(?i:hunter2|guest|admin|root|user|demo|postgres|mysql|foo(?:bar)?|qwerty|letmein|s3cr3t"
    rb"|open ?sesame|p[a@]ssw[o0]rd|pass|secret|test|abc|)(?:1|123|1234|12345|123456|12345678)?"
)
"""A version, a path, a shell's variable or command, or a password that examples often use."""
_SAMPLE = compile_later(rb"example|xxxxx", re.IGNORECASE)
_EXPRESSION = compile_later(rb"[(\[]|[,):]$|^[A-Za-z_]+(?:[._][A-Za-z_]\w*)$|^(?:[A-Za-z_]+\.){2}")
"""Code instead of a literal, such as `getpass()` or `config.value`."""
_CASE_OR_DIGIT_CHANGE = compile_later(rb"[a-z](?=[A-Z\d])|[A-Z](?=\d|[A-Z][a-z])|\d(?=[A-Za-z])")
_UNBROKEN_RUN = compile_later(rb"[^_.:-]{11}")
_DOTTED_NAME = compile_later(rb"[a-z_]\w{0,15}(?:\.[A-Za-z_]\w{0,23})+:?")
_READABLE_WORD = compile_later(rb"[A-Z]?(?=[a-z]*[g-z])[a-z]{4,}|_[A-Z]{3,}(?![a-z])")
_NAME_BYTES = b"abcdefghijklmnopqrstuvwxyz0123456789_.-"
_HEADINGS = compile_later(rb"[\w \"'()/.,;\t-]++[\r\n]")
_TABLE_BYTES = 8_192
_COLUMN_REPEATS = 5
"""An ambiguous name, such as `token`, with this many long values is a field of a data set."""


def holds_key(text: bytes) -> bool:
    """Whether content, as `to_utf8` returns it, holds a private key or a provider's token."""
    if not _has_text(text):
        return False
    text = _unescape(text)
    ends = (x.end() for mark in _KEY_MARKS if mark in text for x in re.finditer(mark, text))
    return (
        any(_KEY_BODY.search(text, end, end + _KEY_HEADER_BYTES) for end in ends)
        or any(mark in text for mark in _ENCODED_KEY_MARKS)
        or _has_provider_token(text)
    )


def list_weak_matches(text: bytes) -> Iterator[bytes]:
    """The parts of content, as `to_utf8` returns it, that may be secrets without a known format."""
    text = _unescape(text)
    lower = text.lower()
    values = (text[match.start(1) : match.end(1)] for match in _find(_PASSWORD_CONTEXTS, lower))
    yield from filterfalse(_is_stand_in, values)
    for match in _find(_PASSWORD_SETTINGS, lower):
        if _sets_password(text, match):
            yield text[match.start("value") : match.end()]
    if _has_secret_column(lower):
        yield text  # each row may have another
    if not _has_text(text):
        return
    for mark in _KEY_MARKS:
        yield from (rest[:_KEY_HEADER_BYTES] for rest in text.split(mark)[1:])
    values = (text[match.start(1) : match.end(1)] for match in _find(_TOKEN_CONTEXTS, lower))
    yield from filter(_looks_random, values)
    yield from _list_set_tokens(text, lower)


def _has_text(content: bytes) -> bool:
    return _TEXT_RUN in content.translate(_TEXT_MASK)


def _unescape(text: bytes) -> bytes:
    """Notebooks keep their code in JSON strings."""
    return text.replace(b"\\n", b"\n").replace(b'\\"', b'"') if b"\\" in text else text


def _is_stand_in(value: bytes) -> bool:
    return bool(_PLACEHOLDER.search(value) or _NO_PASSWORD.fullmatch(value))


def _find(patterns: tuple[re.Pattern[bytes], ...], text: bytes) -> Iterator[re.Match[bytes]]:
    for pattern in patterns:
        yield from pattern.finditer(text)


def _looks_random(value: bytes) -> bool:
    """Whether a value often changes between cases and digits, and is not made of words."""
    value = value[:100]
    if not _UNBROKEN_RUN.search(value) or _DOTTED_NAME.fullmatch(value):
        return False
    changes = len(_CASE_OR_DIGIT_CHANGE.findall(value))
    if changes < 3 or _PLACEHOLDER.search(value):
        return False
    if value.isalnum() and (value.islower() or (len(value) >= 32 and changes >= 8)):
        return True
    bytes_outside_words = len(_READABLE_WORD.sub(b"", value))
    return bytes_outside_words > 0.4 * len(value)


def _has_provider_token(text: bytes) -> bool:
    mask = text.translate(_WORD_MASK)
    suspect_lengths = set()
    for word in _LONG_WORD.finditer(mask):
        start, end = word.span()
        if _FORMATTED.fullmatch(text, start, end) and not _SAMPLE.search(text, start, end):
            return True
        prefix = _PREFIXED.match(text, start)
        is_token = prefix and _looks_random(text[prefix.end() : end])
        if is_token and not _OPENSSL_MACRO.fullmatch(text, start, end):
            suspect_lengths.add(end - start)
    return bool(suspect_lengths and suspect_lengths - _find_id_lengths(text, mask))


def _find_id_lengths(text: bytes, mask: bytes) -> set[int]:
    """The lengths that many ids in URL-safe base64 have. Such ids may have a prefix by chance."""
    words = {text[match.start() : match.end()] for match in _LONG_WORD.finditer(mask)}
    ids = (
        word for word in words if not (word.isalnum() or word.islower() or _PREFIXED.match(word))
    )
    counts = Counter(len(word) for word in ids if b"." not in word)
    return {length for length, count in counts.items() if count >= _EQUAL_LENGTH_IDS_MIN}


def _read_line_before(setting: re.Match[bytes]) -> bytes:
    """The end of the line before a setting's operator, in lower case."""
    end = setting.start("operator")
    return setting.string[max(end - 80, 0) : end].rpartition(b"\n")[2]


def _sets_password(text: bytes, setting: re.Match[bytes]) -> bool:
    """Whether a setting's value is a literal password, and not code, prose or a placeholder."""
    value = text[setting.start("value") : setting.end()]
    if _is_stand_in(value):
        return False
    before = _read_line_before(setting).rstrip(_NAME_BYTES)
    if before.endswith((b"$", b"${")) and setting["operator"] == b":":  # as in $PWD:/src
        return False
    is_field = setting["operator"].startswith((b'"', b"'"))
    has_digit = bool(re.search(rb"\d", value)) and b"\\u" not in value
    if setting["quote"]:
        is_prompt = not is_field and before.count(setting["quote"][-1:]) % 2 == 1
        is_label = value[:1].isupper() and bool(re.fullmatch(rb".[a-z]*|.* .*", value))
        is_text = is_prompt or is_label or not value.isascii() or b"\\u" in value
        return (has_digit and b" " not in value) or not is_text
    if is_field or _EXPRESSION.search(value) or not value.isascii() or b"\0" in value:
        return False
    if setting["operator"].endswith(b">") or before.endswith(b";"):
        return True
    after = text[setting.end() : setting.end() + 40].lstrip(b" \t")
    is_whole_line = before.strip(b" \t-") in (b"", b"export", b"env") and after[:1] in b"\r\n#;"
    return is_whole_line or (has_digit and not value.isdigit())


def _list_set_tokens(text: bytes, lower: bytes) -> list[bytes]:
    """The random values to which names such as `api_key` or `token` are set."""
    counts: Counter[bytes] = Counter()
    suspects = []
    for setting in _find(_TOKEN_SETTINGS, lower):
        line = _read_line_before(setting)
        name = line[len(line.rstrip(_NAME_BYTES)) :]
        if counts[name] == _COLUMN_REPEATS:
            continue
        is_random = _looks_random(text[setting.start("value") : setting.end()])
        if not _SECRET_NAME.search(name):
            counts[name] += 1
        if is_random and not _PUBLIC_NAME.search(name) and not line.endswith((b'"key', b"<key")):
            suspects.append((name, text[setting.start("value") : setting.end()]))
    return [value for name, value in suspects if counts[name] < _COLUMN_REPEATS]


def _has_secret_column(lower: bytes) -> bool:
    """Whether a table's first rows have a value under a heading such as `password`."""
    if not _HEADINGS.match(lower, 0, _TABLE_BYTES):
        return False
    lines = lower[:_TABLE_BYTES].splitlines()[:10]
    delimiter = chr(max(b",;\t", key=lines[0].count))
    import csv  # most projects never need it

    headings, *rows = csv.reader((line.decode("latin-1") for line in lines), delimiter=delimiter)
    columns = [i for i, name in enumerate(headings) if _SECRET_NAME.search(name.strip().encode())]
    cells = (row[i].strip() for row in rows if len(row) == len(headings) > 1 for i in columns)
    words = (cell for cell in cells if re.fullmatch(r"(?!-?\d+\.\d)\S{6,200}", cell))
    return any(not _is_stand_in(cell.encode()) for cell in words)
