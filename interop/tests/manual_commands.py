"""Finds the `muster` commands in Markdown, and parses them by the grammar that the binary's help shows. It runs none of them."""

import dataclasses
import itertools
import re
import shlex
from collections.abc import Iterator

from cli_reference import Command, all_commands

FENCE = re.compile(r"```(\w*)\n(.*?)```", re.DOTALL)
# `muster` where a shell or a CI file expects a program, with the rest of its line.
INVOCATION = re.compile(r"(?:^|[|&($]|run:|script:|\) ) *(?:sudo |\w+=\S+ )*(?=(muster .*))", re.MULTILINE)


class UsageError(Exception):
    """The help does not allow a command line."""


@dataclasses.dataclass
class Example:
    words: list[str]
    # A sentence can name a command or an option without its arguments. A code block cannot.
    complete: bool

    def error(self) -> str | None:
        try:
            self._parse()
        except UsageError as error:
            return str(error)
        return None

    def _parse(self) -> None:
        command = all_commands()[0]
        rest = self.words[1:]
        arguments: list[str] = []
        while rest:
            word = rest.pop(0)
            if word == "help" and not arguments:
                return
            if word == "--" or (arguments and command.name == "muster exec" and not word.startswith("-")):
                # The remaining words belong to another program.
                break
            if word.startswith("-") and word != "-":
                self._take_option(command, word, rest)
            elif not arguments and (inner := subcommand(command, word)):
                command = inner
            else:
                arguments.append(word)
        self._check_arguments(command, arguments)

    def _take_option(self, command: Command, word: str, rest: list[str]) -> None:
        flag, equals, value = word.partition("=")
        option = next((entry for entry in command.entries() if flag in entry.names), None)
        if option is None:
            raise UsageError(f"unknown option {flag}")
        if re.search(r" \[?<", option.term) and not equals:
            if rest and not rest[0].startswith("--"):
                value = rest.pop(0)
            elif self.complete and " <" in option.term:
                raise UsageError(f"{flag} needs a value")
        listed = re.findall(r"<br>`([\w-]+)`|\[possible values: ([^]]+)", option.text) if "ossible values" in option.text else []
        choices = {choice for one, several in listed for choice in (one or several).split(", ")}
        if value and choices and not set(value.split(",")) <= choices:
            raise UsageError(f"{flag} does not take {value}")

    def _check_arguments(self, command: Command, arguments: list[str]) -> None:
        terms = [entry.term for entry in command.sections.get("Arguments", [])]
        if len(arguments) > len(terms) and not any(term.endswith("...") for term in terms):
            raise UsageError(f"unexpected argument {arguments[len(terms)]}")
        if self.complete and len(arguments) < sum(term.startswith("<") for term in terms):
            raise UsageError("an argument is missing")


def subcommand(command: Command, word: str) -> Command | None:
    name = next((entry.term for entry in command.entries() if word in entry.names), word)
    return next((inner for inner in all_commands() if inner.name == f"{command.name} {name}"), None)


def split(line: str) -> list[str]:
    """The words up to the first comment, redirection or other shell operator."""
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    return list(itertools.takewhile(lambda word: not re.fullmatch(r"[();<>|&]+", word), lexer))


def examples(markdown: str) -> Iterator[Example]:
    for language, block in FENCE.findall(markdown):
        if language in ("sh", "console", "yaml"):
            for line in INVOCATION.findall(block.replace("\\\n", " ")):
                yield Example(split(line), complete=True)
    for span in re.findall(r"`([^`]+)`", FENCE.sub("", markdown)):
        for line in INVOCATION.findall(span.replace("\n", " ")):
            yield Example(split(line), complete=False)
