"""Generates docs/reference/cli from the help of MUSTER_BIN, or of target/debug/muster.

To regenerate the pages, run `python3 -B interop/tests/cli_reference.py`.
"""

import collections
import dataclasses
import functools
import itertools
import re
from collections.abc import Iterable, Iterator

import surface
from world import ROOT

FOLDER = ROOT / "docs/reference/cli"
REGENERATE = "python3 -B interop/tests/cli_reference.py"
NOTICE = f"<!-- Generated from the binary's help. Do not edit; run `{REGENERATE}`. -->"
# Described once in the index, as these commands have them. Other commands only name them, unless their text differs.
COMMON_FROM = ("muster agents list", "muster rollouts rm")
COMMON = ("--output", "--json", "--url", "--token", "--fingerprint", "--yes", "--dry-run")
# Variables that the binary reads although no flag shows them: (names, readers, meaning).
UNFLAGGED = (
    ("MUSTER_CONFIG_DIR", "CLI", "Directory of `contexts.json`, which holds the logins. Defaults to `$XDG_CONFIG_HOME/muster`, else `~/.config/muster`."),
    ("XDG_CONFIG_HOME HOME", "CLI", "See `MUSTER_CONFIG_DIR`. `HOME` also expands `~` in the paths of Compose files."),
    ("MUSTER_ID_TOKEN", "`muster login --ci`", "The [CI job's OIDC token](../../guide/access.md#ci-jobs)"),
    ("ACTIONS_ID_TOKEN_REQUEST_URL ACTIONS_ID_TOKEN_REQUEST_TOKEN", "The same", "Where GitHub Actions provides that token"),
    ("BROWSER", "`muster login --sso`, `muster open`", "The program that opens a URL. Defaults to `open` on macOS and `xdg-open` elsewhere."),
    ("DISPLAY WAYLAND_DISPLAY SSH_CONNECTION", "The same", "Without a display or over SSH, the URL is printed instead"),
    ("NO_COLOR", "All", "Disables colours in logs and in `muster logs`"),
    ("RUST_LOG", "Server, host agent, supervisor", "Log filter, such as `warn` or `debug`"),
    ("COMPOSE_FILE COMPOSE_PATH_SEPARATOR", "Commands that read Compose files", "Default for `--file`, and its separator (`:`)"),
    ("COMPOSE_ENV_FILES", "The same", "Default for `--env-file`, comma-separated"),
    ("COMPOSE_DISABLE_ENV_FILE", "The same", "`true` ignores `.env`"),
    ("COMPOSE_PROJECT_NAME", "The same", "Default for `--project`"),
    ("COMPOSE_PROFILES", "The same", "Default for `--profile`, comma-separated"),
    ("DOCKER_HOST", "Host agent, `muster dev`", "Default for `--docker`; must be a local socket"),
    ("DOCKER_CONFIG", "Host agent", "Directory of Docker's `config.json`, which names the credential helpers. Defaults to `~/.docker`."),
    ("MUSTER_CA_PEM", "`muster agent join`, `muster supervisor install`", "The server's CA certificate as PEM text, in place of `--ca-file`"),
    ("OPAMP_TOKEN", "`muster supervisor install`", "The enrolment token"),
    ("HTTPS_PROXY NO_PROXY", "Server, host agent, supervisor", "An `http://` proxy for outbound TLS, and its exceptions. Lower-case names work too."),
    ("SSL_CERT_FILE SSL_CERT_DIR", "Server, host agent, supervisor", "Replace the system's root certificates"),
    ("PGUSER PGPASSWORD PGSSLMODE", "Commands with `--database-url`", "These and libpq's other variables [complete the URL](../postgresql.md)"),
    ("USER", "The same", "The PostgreSQL user if `PGUSER` is unset and `/etc/passwd` does not list the process's user"),
    (
        "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_REGION AWS_ENDPOINT_URL",
        "Commands with `--blob-store`",
        "Access to an [S3 blob store](../postgresql.md#blob-store)",
    ),
    ("KUBERNETES_SERVICE_HOST", "Server", "Shows that it runs in a pod, so that its first credentials go to a file and not to the log"),
    ("PATH", "Host agent, supervisor, `muster dev`, `muster bench`", "Search path for the programs that they run"),
)
# Variables that pass state between processes: (name, meaning).
INTERNAL = (
    ("MUSTER_COMPLETE", "Set by the completion script to request completions"),
    ("MUSTER_PROJECT_VARIABLES", "Marks the env file that a project's variables stand in for"),
    ("MUSTER_AGENT_ON_TRIAL", "Marks a new host agent during the trial run of an upgrade"),
    ("MUSTER_SUPERVISOR_TOKEN", "Authenticates the Collector to its supervisor"),
    ("MUSTER_SUPERVISOR_METRICS_TOKEN", "Authenticates the Collector's own metrics to its supervisor"),
    ("MUSTER_SUPERVISOR_CONFIG_DIR", "The directory of the configuration files that the supervisor passes to its agent"),
    ("MUSTER_HOST_NAME", "Gives the host's name to the Collector that `x-muster.telemetry` runs"),
    ("MUSTER_COMMIT", "Gives a Git source's commit to the Compose files and Dockerfiles that ask for it"),
    ("MUSTER_ADAPTS_DUMP", "Tells a PostgreSQL restore command that the host agent adapts the dump"),
    ("MUSTER_PREVIEW_PASSWORD_HASH", "The project variable that holds the hash of a preview's password"),
    ("MUSTER_GENERATED_", "Begins the name of a project variable whose value Muster generates"),
    ("MUSTER_MANUAL_DOMAINS", "Gives the domains that were added by hand to the variables that refer to a service's address"),
    ("MUSTER_BUILD_VARIABLES", "Carries a service's variables to its build, as a secret file"),
    ("MUSTER_BUILD_MASKED", "Carries the values that a build's log masks"),
    ("INVOCATION_ID", "Set by systemd. Without it, the host agent starts netd itself."),
)


@dataclasses.dataclass(frozen=True)
class Entry:
    """An argument, option or subcommand."""

    term: str
    text: str

    @property
    def flag(self) -> str:
        found = re.search(r"--[\w-]+", self.term)
        return found[0] if found else self.term

    @property
    def names(self) -> list[str]:
        """The spellings of a subcommand or an option that the help shows."""
        aliases = re.findall(r"\[alias(?:es)?: ([^]]+)", self.text)
        return re.findall(r"[\w-]+", " ".join([self.term.partition("<")[0], *aliases]))


@dataclasses.dataclass
class Command:
    name: str
    about: list[str]
    usage: list[str]
    examples: list[str]
    sections: dict[str, list[Entry]]

    @property
    def link(self) -> str:
        words = self.name.split()
        return f"[`{self.name}`]({words[1]}.md{'#' + '-'.join(words) if words[2:] else ''})"

    def entries(self) -> Iterator[Entry]:
        for entries in self.sections.values():
            yield from entries


def parse(name: str, text: str) -> Command:
    """Parses either of clap's layouts. Wrapped lines are joined, so the width of the help does not matter."""
    about, _, rest = text.partition("\nUsage: ")
    usage, *parts = re.split(r"^([A-Z][\w ]*):\n", rest, flags=re.MULTILINE)
    bodies = dict(zip(parts[::2], parts[1::2], strict=True))
    examples = [line.strip() for line in bodies.pop("Examples", "").strip().splitlines()]
    sections = {}
    for title, body in bodies.items():
        if stray := re.search(r"^\S.*", body, re.MULTILINE):
            raise ValueError(f"{name}: unexpected text under {title}: {stray[0]}")
        found = (split_entry(entry.strip()) for entry in re.split(r"^ {2,6}(?=\S)", body, flags=re.MULTILINE)[1:])
        sections[title] = [Entry(term, unwrap("".join(description))) for term, *description in found]
    paragraphs = [" ".join(paragraph.split()) for paragraph in about.strip().split("\n\n")]
    return Command(name, paragraphs, [line.strip() for line in usage.strip().splitlines()], examples, sections)


def split_entry(entry: str) -> list[str]:
    """The term and its description. An option's term can contain single spaces, and a command's can end with one."""
    return re.split(r"\s{2,}" if entry.startswith("-") else r"\s+", entry, maxsplit=1)


def unwrap(description: str) -> str:
    with_values = re.sub(r"\n +- ([\w-]+)(:|$)", r"<br>`\1`\2", description, flags=re.MULTILINE)
    paragraphs = (" ".join(paragraph.split()) for paragraph in re.split(r"\n\s*\n", with_values.strip()))
    return "<br>".join(paragraphs).replace("<br>[", " [")


def prose(text: str) -> str:
    """Escapes what Markdown would interpret outside code spans."""
    parts = re.split(r"(`[^`]*`|<br>)", text)
    return "".join(part if index % 2 else re.sub(r"([*<])", r"\\\1", part) for index, part in enumerate(parts))


def table(head: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    titles = list(head)
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (titles, *rows)]
    return "\n".join([lines[0], "|" + "---|" * len(titles), *lines[1:]])


def entry_table(title: str, entries: Iterable[Entry]) -> str:
    rows = []
    for entry in entries:
        text = re.sub(r"\[env: (\w+)=?\]", r"[env: `\1`]", entry.text)
        rows.append((f"`{entry.term}`", prose(re.sub(r" \[(?=env|default|alias|possible)([^]]*)\]", r"<br>\1", text))))
    return table((title, "Description"), rows)


def command_blocks(command: Command, everywhere: set[Entry], common: set[Entry], shared: set[Entry]) -> Iterator[str]:
    yield f"{'#' if len(command.name.split()) == 2 else '##'} {command.name}"
    yield from map(prose, command.about)
    yield "\n".join(["```text", *command.usage, "```"])
    for title, entries in command.sections.items():
        own = [it for it in entries if it not in everywhere | common | shared and it.flag not in ("--help", "help")]
        if title == "Commands":
            anchor = command.name.replace(" ", "-")
            yield "Commands: " + ", ".join(f"[`{'`/`'.join(it.names)}`](#{anchor}-{it.term})" for it in own) + "."
        elif own:
            yield entry_table(title, own)
    for link, described in (("[Shared options](#shared-options)", shared), ("[Common options](README.md#common-options)", common)):
        if flags := [f"`{it.flag}`" for it in command.entries() if it in described]:
            yield f"{link}: {', '.join(flags)}."
    if command.examples:
        yield "\n".join(["```sh", *command.examples, "```"])


def page_blocks(commands: list[Command], everywhere: set[Entry], common: set[Entry]) -> Iterator[str]:
    """A command with its subcommands. An option that several of them have is described once, in its most frequent meaning."""
    counts = collections.Counter(it for command in commands for it in command.entries() if it not in everywhere | common)
    shared: dict[str, Entry] = {}
    for entry, count in counts.most_common():
        if count > 1 and entry.flag.startswith("--") and entry.flag != "--help":
            shared.setdefault(entry.flag, entry)
    for command in commands:
        yield from command_blocks(command, everywhere, common, set(shared.values()))
    if shared:
        yield "## Shared options"
        yield entry_table("Options", (shared[flag] for flag in sorted(shared)))


def index_blocks(root: Command, common: list[Entry]) -> Iterator[str]:
    yield "# Command reference"
    yield "See also [environment variables](environment.md) and [exit codes](../exit-codes.md)."
    for title, entries in root.sections.items():
        if title != "Options":
            yield f"## {title}"
            yield table(("Command", "Description"), ((f"[`muster {it.term}`]({it.term}.md)", prose(it.text)) for it in entries))
    yield "## Global options"
    yield "Every command accepts these, except `--version`, which only `muster` itself takes."
    yield entry_table("Options", root.sections["Options"])
    yield "## Common options"
    yield "Each command lists those that it accepts."
    yield entry_table("Options", common)


def environment_blocks(root: Command, commands: list[Command], common: set[Entry]) -> Iterator[str]:
    users: dict[tuple[str, str], list[str]] = collections.defaultdict(list)
    for command in (root, *commands):
        for entry in command.entries():
            for variable in re.findall(r"\[env: (\w+)", entry.text):
                if entry in root.sections["Options"]:
                    user = "[All](README.md#global-options)"
                else:
                    user = "[Commands that call the server](README.md#common-options)" if entry in common else command.link
                users[variable, entry.flag].append(user)
    yield "# Environment variables"
    yield "## Variables for flags"
    yield "A flag overrides its variable."
    rows = ((f"`{variable}`", f"`{flag}`", ", ".join(dict.fromkeys(links))) for (variable, flag), links in sorted(users.items()))
    yield table(("Variable", "Flag", "Commands"), rows)
    yield "## Other variables"
    yield table(("Variable", "Read by", "Meaning"), ((", ".join(f"`{it}`" for it in names.split()), *rest) for names, *rest in UNFLAGGED))
    yield "## Internal variables"
    yield "Do not set these."
    yield table(("Variable", "Meaning"), ((f"`{name}`", meaning) for name, meaning in INTERNAL))


@functools.cache
def all_commands() -> list[Command]:
    """Every command of the binary, beginning with `muster` itself."""
    return [parse(name, text) for name, text in surface.help_pages()]


def pages() -> dict[str, str]:
    """The text of every page, by file name."""
    root, *commands = all_commands()
    common = list(dict.fromkeys(entry for it in commands if it.name in COMMON_FROM for entry in it.entries() if entry.flag in COMMON))
    blocks: dict[str, list[str]] = collections.defaultdict(list)
    blocks["README"] += index_blocks(root, common)
    blocks["environment"] += environment_blocks(root, commands, set(common))
    for name, group in itertools.groupby(commands, lambda command: command.name.split()[1]):
        blocks[name] += page_blocks(list(group), set(root.sections["Options"]), set(common))
    return {f"{name}.md": "\n\n".join([NOTICE, *page]) + "\n" for name, page in blocks.items()}


def main() -> None:
    generated = pages()
    FOLDER.mkdir(exist_ok=True)
    for path in FOLDER.glob("*.md"):
        if path.name not in generated:
            path.unlink()
    for name, text in generated.items():
        (FOLDER / name).write_text(text)


if __name__ == "__main__":
    main()
