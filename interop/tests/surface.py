"""Reads a binary's public interfaces (CLI, metrics, OpenAPI) and finds what breaks users of a release."""

import functools
import re
import subprocess
import threading
from collections.abc import Iterator
from typing import Any

from muster import Muster, binary
from world import ROOT

FIXTURES = ROOT / "tests/compat"
# Oldest first. Each has a directory in FIXTURES.
RELEASES = (FIXTURES / "releases").read_text().split()
# Only the newest release has fixtures of its interfaces.
BASELINE = FIXTURES / RELEASES[-1]
Json = dict[str, Any]
_READING = threading.Lock()


@functools.cache
def _read_help(*words: str) -> str:
    return subprocess.run(["muster", *words], executable=binary(), env={"COLUMNS": "1000"}, capture_output=True, text=True, check=True).stdout


def help_text(*words: str) -> str:
    """There are hundreds of commands, so concurrent tests share one reading of each."""
    with _READING:
        return _read_help(*words)


def help_pages(*command: str) -> Iterator[tuple[str, str]]:
    """The name and help text of a command and of all its subcommands."""
    argv = ["muster", *command]
    # The program's own help lists only some commands.
    text = help_text(*command, "--help") if command else help_text("help", "all")
    yield " ".join(argv), text
    for subcommand in re.findall(r"^  ([a-z][a-z-]*) ", text.partition("\nOptions:")[0], re.MULTILINE):
        if subcommand != "help":
            yield from help_pages(*command, subcommand)


def command_lines(name: str, text: str) -> Iterator[str]:
    """One line for a command, and for each flag's short form, variable and possible values in its help text."""
    yield name
    # Values that have a description are listed one to a line.
    with_values = re.sub(r"\n {8,}- ([\w-]+)(?::|$)", r" [possible values: \1]", text, flags=re.MULTILINE)
    unwrapped = re.sub(r"\n+ {8,}", " ", with_values)
    for short, flag, value, description in re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)( <)?(.*)", unwrapped, re.MULTILINE):
        line = f"{name} {flag}{'=' if value else ''}"
        yield line
        details = [short] if short else []
        details += [f"${variable}" for variable in re.findall(r"\[env: (\w+)", description)]
        for choices in re.findall(r"\[possible values: ([^]]+)", description):
            details += choices.split(", ")
        yield from (f"{line} {detail}" for detail in details)


def cli() -> Iterator[str]:
    """The `command_lines` of every command that the help lists."""
    # The help lists `assignments` only as an alias.
    for name, text in dict([*help_pages(), *help_pages("assignments")]).items():
        yield from command_lines(name, text)


def metrics(server: Muster) -> set[str]:
    """One line for each metric's type and for each of its label names."""
    server.api("GET", "/api/v1/overview")
    link = server.link()
    link.request("GET", "/metrics", headers={"authorization": f"Bearer {server.token}"})
    text = link.getresponse().read().decode()
    link.close()
    found = set(re.findall(r"^# TYPE (.*)", text, re.MULTILINE))
    for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.MULTILINE):
        found.update(f"{name}{{{label}}}" for label in re.findall(r'(\w+)="', labels))
    return found


def schema_facts(document: Json, schema: Json, at: str, parents: tuple[str, ...] = ()) -> Iterator[tuple[str, str]]:
    """Flattens a schema to (location, fact), independent of component names and composition."""
    if (reference := schema.get("$ref")) and reference not in parents:
        target = document["components"]["schemas"][reference.rpartition("/")[2]]
        yield from schema_facts(document, target, at, (*parents, reference))
    types = schema.get("type", [])
    yield at, "field"
    yield from ((at, f"type {name}") for name in ([types] if isinstance(types, str) else types))
    yield from ((at, f"value {value}") for value in schema.get("enum", []))
    yield from ((at, f"required {name}") for name in schema.get("required", []))
    children = [(f"{at}.{name}", child) for name, child in schema.get("properties", {}).items()]
    children += [(f"{at}[]", schema.get(key)) for key in ("items", "additionalProperties")]
    children += [(at, child) for key in ("allOf", "anyOf", "oneOf") for child in schema.get(key, [])]
    for location, child in children:
        if isinstance(child, dict):
            yield from schema_facts(document, child, location, parents)


def api_facts(document: Json) -> Iterator[tuple[str, str]]:
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {path}"
            yield f"{route} request", "route"
            for parameter in operation.get("parameters", []):
                name = f"{parameter['in']}:{parameter['name']}"
                yield from schema_facts(document, parameter.get("schema", {}), f"{route} request {name}")
                if parameter.get("required"):
                    yield f"{route} request", f"required {name}"
            if operation.get("requestBody", {}).get("required"):
                yield f"{route} request", "required body"
            for part, body in {"request": operation.get("requestBody", {}), **operation["responses"]}.items():
                yield f"{route} {part}", "message"
                for media_type, content in body.get("content", {}).items():
                    yield from schema_facts(document, content.get("schema", {}), f"{route} {part} {media_type}")


def api_breaks(released: Json, current: Json) -> list[str]:
    """Requests may only become more lenient, and responses may only gain fields and values."""
    old, new = set(api_facts(released)), set(api_facts(current))
    known = {at for at, _ in old}
    breaks = []
    for at, fact in sorted(old ^ new):
        burdens_client = fact.startswith("required" if at.split()[2] == "request" else "type")
        added = (at, fact) in new
        if at in known and added == burdens_client:
            breaks.append(f"{at}: {'added' if added else 'removed'} {fact}")
    return breaks
