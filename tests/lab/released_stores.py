"""The parts of a release's fixtures beyond the database and the host: blobs, volume backups, and what agents store."""

import base64
import hashlib
import json
import pathlib
import subprocess
from typing import Any

import high_availability
import peers
import wire
from muster import binary
from plane import Plane
from world import Child, World, check, equal, wait_for

Json = dict[str, Any]
PACKAGE = b"an add-on\n"
SECRET = "tractor beam"
PAGE = "an uploaded file\n"
SITE = """name: site
services:
  box:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    volumes: ["./page.txt:/page.txt:ro"]
"""
MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
IMAGE_CONFIG = b'{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":[]}}'
LAYER = bytes(1024)  # An empty tar archive


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def manifest() -> bytes:
    def descriptor(kind: str, content: bytes) -> Json:
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest(content), "size": len(content)}

    parts = {"config": descriptor("config.v1+json", IMAGE_CONFIG), "layers": [descriptor("layer.v1.tar", LAYER)]}
    return json.dumps({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, **parts}).encode()


def registry(plane: Plane, method: str, path: str, body: bytes | None = None) -> bytes:
    """A request to the repository `shop/tool`, with the API token of the saved context."""
    (context,) = json.loads((plane.world.folder / "cli/contexts.json").read_text())["contexts"].values()
    headers = {"authorization": "Basic " + base64.b64encode(f"ci:{context['token']}".encode()).decode(), "accept": MANIFEST_TYPE}
    if method == "PUT":
        headers["content-type"] = MANIFEST_TYPE
    link = plane.link()
    link.request(method, f"/v2/shop/tool/{path}", body, headers)
    response = link.getresponse()
    content: bytes = response.read()
    link.close()
    check(response.status in (200, 201), f"{method} {path} answered {response.status}: {content[:200]!r}")
    return content


def start_edge(plane: Plane, token: str, directory: str = "edge") -> Child:
    """An agent that accepts packages and connection settings."""
    folder = plane.world.folder / directory
    flags = ["--token", token, "--ca", plane.ca, "--state-dir", folder / "state", "--name", directory, "--attribute", "role=edge"]
    flags += ["--connection-settings", "--packages", folder / "packages", "--allow-unsigned"]
    child: Child = plane.world.start(directory, plane.lab.client(peers.our_agent_binary(), plane.url("ws"), *flags))
    return child


def start_supervisor(world: World, lab: Any, token: str, storage: str = "supervisor") -> Child:
    """Supervises a program that copies its configuration to the file `STORAGE.loaded`."""
    agent = {
        "mode": "generic",
        "executable": "/bin/sh",
        "args": ["-c", f"cp {{config_dir}}/app.conf {world.folder}/{storage}.loaded; exec sleep 3600"],
        "remote_files": ["app.conf"],
        "config_apply_timeout": "1s",
        "description": {"identifying_attributes": {"service.name": storage}, "non_identifying_attributes": {"role": "app"}},
    }
    return supervise(world, lab, token, storage, agent=agent)


def supervise(world: World, lab: Any, token: str, storage: str, **sections: Json) -> Child:
    settings = {
        "server": {
            "endpoint": f"wss://{wire.CLIENT}:4320/v1/opamp",
            "headers": {"Authorization": f"Bearer {token}"},
            "tls": {"ca_file": str(world.folder / "plane-data/ca.pem")},
        },
        "capabilities": {"accepts_remote_config": True},
        "storage": {"directory": str(world.folder / storage)},
        **sections,
    }
    file = world.folder / f"{storage}.yaml"
    file.write_text(json.dumps(settings))
    child: Child = world.start(storage, lab.client(binary(), "supervisor", "--config", file, "--user", "0"))
    return child


def until_loaded(world: World, storage: str = "supervisor", text: str = f"key {SECRET}\n") -> None:
    file = world.folder / f"{storage}.loaded"
    wait_for(f"the configuration of {storage}", lambda: file.exists() and file.read_text() == text)


def record_hosting(plane: Plane) -> None:
    """An image, a registry credential, a volume backup, and an uploaded file that no host has cached."""
    for blob in (IMAGE_CONFIG, LAYER):
        registry(plane, "POST", f"blobs/uploads/?digest={digest(blob)}", blob)
    registry(plane, "PUT", "manifests/1", manifest())
    plane.must("registries", "set", "registry.example:5000", "--user", "robot", "--password-stdin", text=SECRET)
    plane.must("volumes", "backup", "shop/data", "--mode", "live")
    plane.deployed("site", SITE, {"page.txt": PAGE})
    plane.must("services", "scale", "site/box=0", "--yes")


def record_fleet(plane: Plane) -> str:
    """Leaves the storage of a supervisor and of an agent whose first token is revoked. Returns that token."""
    world, rollout = plane.world, ("-l", "role=edge", "--batch", "100", "--yes", "--wait")
    token = plane.api("POST", "/api/v1/tokens", {"label": "edge"})
    edge = start_edge(plane, token["token"])
    plane.until("edge", "to connect", lambda it: it["state"] == "connected")
    (world.folder / "tool").write_bytes(PACKAGE)
    plane.must("packages", "upload", "tool", "1.0", "tool", "--type", "addon")
    plane.must("packages", "rollout", "tool", *rollout)
    plane.must("connections", "set", "link", "--header", "X-Region=eu")
    plane.must("connections", "rollout", "link", *rollout)
    plane.must("connections", "rotate-token", token["id"], "--yes")
    wait_for("the rotation", lambda: plane.api("GET", "/api/v1/token-rotations")["items"][0]["moved"] == 1, pause=0.3)
    plane.must("tokens", "revoke", token["id"], "--yes")

    plane.must("configs", "secrets", "set", "KEY", text=SECRET)
    plane.api("POST", "/api/v1/configs", {"name": "app", "message": "first", "files": [{"name": "app.conf", "body": "key ${secret:KEY}\n"}]})
    plane.api("POST", "/api/v1/assignments", {"config": "app", "selector": "role=app", "strategy": {"soak_seconds": 0}})
    supervisor = start_supervisor(world, plane.lab, plane.enrolment)
    plane.until("supervisor", "to apply its configuration", lambda it: it["config"]["state"] == "in sync", 60)
    until_loaded(world)
    edge.stop()
    supervisor.stop()
    return str(token["token"])


def postgres_flags(world: World, postgres: high_availability.Postgres) -> list[Any]:
    store = ["--database-url", postgres.url, "--blob-store", world.folder / "blob-store"]
    return [*store, "--key-file", world.folder / "plane-data/master.key", "--cluster-listen", f"{wire.CLIENT}:0", "--drain-timeout", "0"]


def postgres_tool(lab: Any, postgres: high_availability.Postgres, name: str, *argv: str | pathlib.Path) -> str:
    done = subprocess.run(lab.client(postgres.programs / name, "--dbname", postgres.url, *argv), capture_output=True, text=True)
    equal(done.returncode, 0, f"exit code of {name}: {done.stderr}")
    return done.stdout


def record_postgres(plane: Plane) -> None:
    """Migrates the stopped server, runs it once on PostgreSQL, and leaves `postgres.sql` and `blob-store`."""
    world = plane.world
    postgres = high_availability.Postgres(world, wire.CLIENT, plane.lab.client())
    (world.folder / "blob-store").mkdir()
    migrate = ("admin", "migrate-database", "--data-dir", plane.data, "--to", postgres.url, "--blob-store", world.folder / "blob-store")
    subprocess.run(plane.command(*migrate), check=True)
    plane.flags += postgres_flags(world, postgres)
    plane.start()
    plane.stop()
    dump = postgres_tool(plane.lab, postgres, "pg_dump", "--no-owner")
    # Older versions of psql do not know these two commands.
    lines = [line for line in dump.splitlines(keepends=True) if not line.startswith(("\\restrict ", "\\unrestrict "))]
    (world.folder / "postgres.sql").write_text("".join(lines))
