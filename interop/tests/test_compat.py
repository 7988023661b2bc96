"""The CLI and the HTTP API still offer everything that the last release did (tests/compat)."""

import gzip
import json

import surface
from muster import Muster
from world import check, equal


def released_api():
    return json.loads(gzip.decompress((surface.FIXTURES / "openapi.json.gz").read_bytes()))


def test_compat_released_commands_flags_and_variables_exist(world):
    released = set(gzip.decompress((surface.FIXTURES / "cli.txt.gz").read_bytes()).decode().splitlines())
    check("muster agents list --token= $MUSTER_TOKEN" in released, "the fixture covers subcommands")
    equal(sorted(released - set(surface.cli())), [], "removed from the CLI")


def test_compat_the_api_serves_released_clients(world):
    equal(surface.api_breaks(released_api(), Muster(world).api("GET", "/api/v1/openapi.json")), [], "breaking changes")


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
