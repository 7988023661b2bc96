"""The generated reference is current and complete, the guide's commands parse, and the manual's links resolve."""

import re

import cli_reference
import manual_commands
from world import ROOT, check, equal


def test_manual_the_command_reference_matches_the_binary(world):
    generated = cli_reference.pages()
    check("`-f, --file <FILE>`" in generated["deploy.md"], "the pages list options")
    stored = {path.name: path.read_text() for path in cli_reference.FOLDER.glob("*.md")}
    stale = sorted(name for name in generated.keys() | stored.keys() if generated.get(name) != stored.get(name))
    equal(stale, [], f"stale pages in docs/reference/cli; run `{cli_reference.REGENERATE}`")


def test_manual_every_variable_that_the_source_reads_is_documented(world):
    pattern = r'"(MUSTER_[A-Z_]+|COMPOSE_[A-Z_]+)"|(?:env::var(?:_os)?\(|"password", (?="PG))"(\w+)"'
    sources = [path for path in ROOT.glob("crates/*/*/src/**/*.rs") if not path.is_relative_to(ROOT / "crates/assembly/testkit")]
    # Unit tests make up names.
    texts = [path.read_text().partition("#[cfg(test)]\nmod tests {")[0] for path in sources if "tests" not in (path.stem, path.parent.name)]
    read = {prefixed or other for text in texts for prefixed, other in re.findall(pattern, text)}
    check({"MUSTER_CONFIG_DIR", "PGPASSWORD"} <= read, "the search finds variables without a flag")
    documented = set(re.findall(r"`(\w+)`", (cli_reference.FOLDER / "environment.md").read_text()))
    equal(sorted(read - documented), [], "variables missing from UNFLAGGED and INTERNAL in cli_reference.py")


def test_manual_every_command_parses(world):
    pages = [ROOT / "README.md", *ROOT.glob("docs/guide/*.md"), *ROOT.glob("docs/reference/*.md")]
    examples = [(page, example) for page in pages for example in manual_commands.examples(page.read_text())]
    check(len(examples) > len(pages), "the search finds commands")
    wrong = [f"{page.name}: {' '.join(example.words)}: {error}" for page, example in examples if (error := example.error())]
    equal(wrong, [], "commands that the binary's help does not allow")


def test_manual_a_wrong_command_is_noticed(world):
    for line, expected in {
        "muster agents lsit": "unexpected argument lsit",
        "token=$(muster tokens create edge \\\n --colour red)": "unknown option --colour",
        "true && sudo muster agents list --selector > file": "--selector needs a value",
        "muster agents list -o xml": "-o does not take xml",
        "muster hosts show a b": "unexpected argument b",
        "muster hosts show # web-1": "an argument is missing",
    }.items():
        equal([example.error() for example in manual_commands.examples(f"```sh\n{line}\n```\n")], [expected], line)


def prose(page):
    return re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL)


def anchors(page):
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in re.findall(r"^#+ (.*)", prose(page), re.MULTILINE)}


def test_manual_links_and_anchors_resolve(world):
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
    links = [(page, link) for page in pages for link in re.findall(r"\]\(([^):]+)\)", prose(page))]
    check(len(links) > len(pages), "the search finds links")
    broken = []
    for page, link in links:
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(f"{page.relative_to(ROOT)}: {link}")
    equal(broken, [], "broken links")
