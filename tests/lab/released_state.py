"""Records a release's fixtures from a running server, host and agents. Run it through tests/compat/generate."""

import gzip
import json
import pathlib
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterable

import peers
import projects
import released_data
import released_data_sets
import released_previews
import released_sources
import released_stores
import released_usage
import surface
from grounds import OneHost
from plane import AGENT, Plane
from world import Child, World, check, wait_for

HOST_FILES = ("/etc/machine-id", "/etc/5050/agent.json", "/var/lib/5050/state.cache")
ARCHIVED = ("plane-data", "backup.tar.gz", "cli", "client", "host", "logs", "backup-notes", "edge", "supervisor", "repository", "config-tests", "expected.json")
# Each list, and the fields of its items that a restart must not change.
LISTS = {
    "agents": ("instance_uid", "name"),
    "api-tokens": ("id", "label", "role"),
    "assignments": ("id", "config", "selector"),
    "configs": ("name",),
    "hosts": ("id", "name", "machine_id"),
    "services": ("id", "project", "name"),
    "tokens": ("id", "label"),
    "users": ("name", "role"),
}
# The same for API routes. A fixture has only those that were listed when it was recorded.
ROUTES = {
    "backups": ("id", "project", "volume", "sha256", "state"),
    "config-secrets": ("name", "version"),
    "connections": ("name", "revision"),
    "images": ("digest", "repository", "tags"),
    "packages": ("name", "type"),
    "registries": ("registry", "username"),
    "sources": ("name", "synced_commit"),
}


def cli(plane: Plane, *argv: str, text: str = "") -> str:
    """Runs the CLI with no credentials but the saved context."""
    env = {"PATH": "/usr/bin:/bin", "MUSTER_CONFIG_DIR": str(plane.world.folder / "cli")}
    done = subprocess.run(plane.command(*argv), env=env, input=text, text=True, capture_output=True, timeout=60)
    check(done.returncode == 0, f"muster {argv[0]}: {done.stderr}")
    return done.stdout


def inventory(plane: Plane, nouns: Iterable[str]) -> dict[str, list[list[str]]]:
    found = {}
    for noun in nouns:
        fields = (LISTS | ROUTES)[noun]
        listed = json.loads(cli(plane, noun, "list", "-o", "json")) if noun in LISTS else plane.api("GET", f"/api/v1/{noun}")
        items = listed["items"] if isinstance(listed, dict) else listed
        found[noun] = sorted([item[field] for field in fields] for item in items)
    return found


def start_agent(plane: Plane) -> Child:
    flags = ["--token", plane.enrolment, "--ca", plane.ca, "--state-dir", plane.world.folder / "client", "--name", "web"]
    return plane.world.start("agent", plane.lab.client(peers.our_agent_binary(), plane.url("ws"), *flags))


def save_context(plane: Plane) -> None:
    """Logs in, then replaces the session's token, which would expire, with an API token."""
    cli(plane, "login", plane.console.geturl(), "--fingerprint", plane.pin(), "--password-stdin", text=plane.first["admin_password"])
    file = plane.world.folder / "cli/contexts.json"
    (context,) = json.loads(file.read_text())["contexts"].values()
    token = plane.api("POST", "/api/v1/api-tokens", {"label": "fixture", "role": "admin"})["token"]
    file.write_text(file.read_text().replace(context["token"], token))


def write(file: pathlib.Path, text: str) -> None:
    data = f"{text}\n".encode()
    file.write_bytes(gzip.compress(data, mtime=0) if file.suffix == ".gz" else data)


def record(world: World, fixtures: pathlib.Path) -> None:
    ground = OneHost(world)
    plane = ground.plane
    lines = released_data_sets.record_lines(ground)
    released_usage.record(plane)
    sample = released_data.record_sample(plane)
    released_data.record_upload_and_log(ground)
    dumps, short_dumps = released_data.record_dumps(ground)
    previews = released_previews.record(ground)
    released_previews.record_open_database(ground)
    plane.deployed("shop", projects.shop(), projects.SHOP_FILES)
    agent = start_agent(plane)
    plane.api("POST", "/api/v1/configs", {"name": "web", "message": "first", "files": [{"name": "a.yaml", "body": "level: info\n"}]})
    plane.api("POST", "/api/v1/assignments", {"config": "web", "selector": "service.name=web", "strategy": {"soak_seconds": 0}})
    plane.until("web", "to apply its configuration", lambda it: it["config"]["state"] == "in sync")
    save_context(plane)
    released_stores.record_hosting(plane)
    revoked_token = released_stores.record_fleet(plane)
    sources = released_sources.record(plane)
    # An unfinished rollout would soak again in each test, and withhold its revision from new agents.
    wait_for("the rollouts", lambda: all(it["state"] == "done" for it in plane.api("GET", "/api/v1/assignments")["items"]), pause=0.2)

    write(fixtures / "cli.txt.gz", "\n".join(surface.cli()))
    write(fixtures / "metrics.txt", "\n".join(sorted(surface.metrics(plane))))
    write(fixtures / "openapi.json.gz", json.dumps(plane.api("GET", "/api/v1/openapi.json")))
    expected = {
        "credentials": plane.first,
        "data_sets": released_data_sets.identities(plane),
        "dumps": dumps,
        "inventory": inventory(plane, LISTS | ROUTES),
        "lines": lines,
        "previews": previews,
        "proofs": released_data_sets.record_proofs(ground),
        "revoked_token": revoked_token,
        "sample": sample,
        "short_dumps": short_dumps,
        "sources": sources,
        "usage": released_usage.counts(plane),
        "volume_content": ground.inside("shop", "db", "cat", "/data/id"),
    }
    (world.folder / "expected.json").write_text(json.dumps(expected))
    agent.stop()
    ground.host.run("systemctl", "stop", AGENT)
    ground.host.run("cp", "-r", released_data_sets.BACKUP_NOTES, world.folder / "backup-notes")
    plane.backup("backup")
    plane.stop()
    (world.folder / "host").mkdir()
    for file in HOST_FILES:
        shutil.copy(ground.host.path(file), world.folder / "host" / pathlib.Path(file).name)
    with tarfile.open(fixtures / "state.tar.gz", "w:gz") as archive:
        for name in ARCHIVED:
            archive.add(world.folder / name, name)
        # The migration marks the data directory, so it comes after that is archived.
        released_stores.record_postgres(plane)
        for name in ("postgres.sql", "blob-store"):
            archive.add(world.folder / name, name)


if __name__ == "__main__":
    with World("fixtures") as scratch:
        record(scratch, pathlib.Path(sys.argv[1]))
