"""The CLI and the HTTP API still offer everything that the newest release did (tests/compat)."""

import copy
import gzip
import json
import subprocess

import surface
from muster import Muster, binary
from world import BIN, check, equal, starts_first


def released_api():
    return json.loads(gzip.decompress((surface.BASELINE / "openapi.json.gz").read_bytes()))


@starts_first
def test_compat_released_commands_flags_and_variables_exist(world):
    released = set(gzip.decompress((surface.BASELINE / "cli.txt.gz").read_bytes()).decode().splitlines())
    check("muster agents list --token= $MUSTER_TOKEN" in released, "the fixture covers subcommands")
    current = set(surface.cli())
    # The help does not list an old spelling, but it runs, and shows the flags of the command that replaces it.
    unlisted = {line for line in released - current if " --" not in line}
    for name in unlisted:
        current.update(surface.command_lines(name, surface.help_text(*name.split()[1:], "--help")))
    # Its flags choose between two commands, so no one help text has them all. The tests in guesses.rs cover them.
    removed = [line for line in released - current if not line.startswith("muster projects variables --")]
    equal(sorted(removed), [], "removed from the CLI")


def test_compat_the_api_serves_released_clients(world):
    current = Muster(world).api("GET", "/api/v1/openapi.json")
    equal(surface.api_breaks(released_api(), current), [], "breaking changes")


def test_compat_released_files_of_configs_test_pass_and_fail_as_they_did(world):
    def run(folder, *layers):
        command = [binary(), "configs", "test", "--collector", BIN / "collector", "-f", "collector.yaml", *layers, "logs.yaml", "metrics.yaml"]
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=240)
        return done.returncode, done.stdout + done.stderr

    layer = world.folder / "no-processors.yaml"
    layer.write_text("service: {pipelines: {logs: {processors: []}}}")
    # The first three releases did not have the command.
    for release in surface.RELEASES[3:]:
        folder = world.folder / release
        folder.mkdir()
        subprocess.run(["tar", "-xf", surface.FIXTURES / release / "state.tar.gz", "-C", folder, "--strip-components=1", "config-tests"], check=True)
        code, said = run(folder)
        equal(code, 0, said)
        code, said = run(folder, "-f", layer)
        check(code == 1 and all(it in said for it in ("debug", "user.email", "@example.com", "saved output")), said)


def test_compat_api_comparison_tells_breaking_changes_from_additions(world):
    released = released_api()
    released["paths"] = {path: released["paths"][path] for path in ("/api/v1/configs", "/api/v1/agents")}

    def breaks(schema, change):
        document = copy.deepcopy(released)
        change(document["components"]["schemas"][schema])
        return surface.api_breaks(released, document)

    for schema in ("NewConfig", "AgentSummary"):
        check(breaks(schema, lambda it: it["properties"].popitem()), f"a field removed from {schema}")
        check(breaks(schema, lambda it: it["properties"].update(name={"type": "integer"})), f"a changed type in {schema}")
        equal(breaks(schema, lambda it: it["properties"].update(extra={"type": "string"})), [], f"a field added to {schema}")
    check(breaks("NewConfig", lambda it: it["required"].append("extra")), "a request field that becomes required")
    check(breaks("AgentSummary", lambda it: it["required"].pop()), "a response field that becomes optional")
