"""Reads Maven's settings, which stay at home since they hold passwords. Functions raise OSError.

Maven itself would need a plugin and seconds to answer.
"""

import os
import re
from collections.abc import Mapping
from xml.etree.ElementTree import Element, ParseError, SubElement, parse, tostring

_SETTINGS = "~/.m2/settings.xml"
_REPOSITORY_OPTION = re.compile(r"-Dmaven\.repo\.local=(\S+)")
_NOWHERE = "https://mirror.invalid/"


def _read_settings() -> Element:
    try:
        return parse(os.path.expanduser(_SETTINGS)).getroot()
    except FileNotFoundError:
        return Element("settings")
    except ParseError as error:
        raise OSError(0, f"{_SETTINGS} cannot be read: {error}") from None


def find_folders(variables: Mapping[str, str]) -> list[str]:
    home = os.path.expanduser("~")
    folder = f"{home}/.m2/repository"
    if named := _read_settings().findtext("{*}localRepository", "").strip():
        folder = re.sub(r"\$\{(user\.home|env\.HOME)\}", lambda _: home, named)
    options = " ".join(variables.get(name, "") for name in ("MAVEN_OPTS", "MAVEN_ARGS"))
    return [[folder, *_REPOSITORY_OPTION.findall(options)][-1], f"{home}/.m2/wrapper"]


def make_stand_ins() -> dict[str, bytes]:
    """Settings with only the names of the user's mirrors and groups of plugins, if there are any.

    The local repository files its lists of plugins and versions under those names, so a goal such
    as `exec:java` is unknown without them.
    """
    own = _read_settings()
    settings = Element("settings")
    if mirrors := own.findall("{*}mirrors/{*}mirror"):
        SubElement(settings, "offline").text = "true"
        parent = SubElement(settings, "mirrors")
        for mirror in mirrors:
            copy = SubElement(parent, "mirror")
            SubElement(copy, "id").text = mirror.findtext("{*}id", "default")
            SubElement(copy, "mirrorOf").text = mirror.findtext("{*}mirrorOf")
            SubElement(copy, "url").text = _NOWHERE
    if groups := own.findall("{*}pluginGroups/{*}pluginGroup"):
        parent = SubElement(settings, "pluginGroups")
        for group in groups:
            SubElement(parent, "pluginGroup").text = group.text
    return {_SETTINGS: tostring(settings)} if len(settings) else {}
