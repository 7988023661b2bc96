"""The CLI and the HTTP API still offer everything that each release did (tests/compat)."""

import gzip
import json
import subprocess

import surface
from muster import Muster, binary
from world import BIN, check, equal


def released_api(release=surface.RELEASES[0]):
    return json.loads(gzip.decompress((surface.FIXTURES / release / "openapi.json.gz").read_bytes()))


def test_compat_released_commands_flags_and_variables_exist(world):
    current = set(surface.cli())
    for release in surface.RELEASES:
        released = set(gzip.decompress((surface.FIXTURES / release / "cli.txt.gz").read_bytes()).decode().splitlines())
        check("muster agents list --token= $MUSTER_TOKEN" in released, "the fixture covers subcommands")
        equal(sorted(released - current), [], f"removed from the CLI since {release}")


def test_compat_the_api_serves_released_clients(world):
    current = Muster(world).api("GET", "/api/v1/openapi.json")
    for release in surface.RELEASES:
        equal(surface.api_breaks(released_api(release), current), [], f"breaking changes since {release}")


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
    def breaks(schema, change):
        document = released_api()
        change(document["components"]["schemas"][schema])
        return surface.api_breaks(released_api(), document)

    for schema in ("NewConfig", "AgentSummary"):
        check(breaks(schema, lambda it: it["properties"].popitem()), f"a field removed from {schema}")
        check(breaks(schema, lambda it: it["properties"].update(name={"type": "integer"})), f"a changed type in {schema}")
        equal(breaks(schema, lambda it: it["properties"].update(extra={"type": "string"})), [], f"a field added to {schema}")
    check(breaks("NewConfig", lambda it: it["required"].append("extra")), "a request field that becomes required")
    check(breaks("AgentSummary", lambda it: it["required"].pop()), "a response field that becomes optional")
