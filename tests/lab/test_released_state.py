"""Everything that the last release stored (tests/compat/state.tar.gz) works with the binary under test."""

import json
import pathlib
import subprocess

import projects
import surface
from grounds import lab
from muster import binary
from plane import Plane
from released_state import HOST_FILES, inventory, start_agent
from world import check, equal, wait_for


def unpack(world):
    subprocess.run(["tar", "-xf", surface.FIXTURES / "state.tar.gz", "-C", world.folder], check=True)
    return json.loads((world.folder / "expected.json").read_text())


def start_server(world, ground, expected, *flags):
    """Checks the stored objects through the saved context, then the password, the enrolment token and the client's state."""
    plane = Plane(world, ground, ["--agent-expiry", "0", *flags])
    equal(plane.first, {}, "newly generated credentials")
    plane.first = expected["credentials"]
    equal(inventory(plane), expected["inventory"], "stored objects")
    start_agent(plane)
    agent = plane.until("web", "to reconnect", lambda it: (it["state"], it["config"]["state"]) == ("connected", "in sync"), 60)
    equal([[agent["instance_uid"], "web"]], expected["inventory"]["agents"], "the agent's identity")
    return plane


def test_compat_released_data_directory_context_client_state_host_identity_and_cache(world):
    expected, ground = unpack(world), lab(world, 1)
    ground.load()
    host = ground.host(1)
    for file in HOST_FILES:
        host.run("install", "-Dm", "600", world.folder / "host" / pathlib.Path(file).name, file)

    def running():
        found = host.engine.containers(label=["muster.kind=replica"], status=["running"])
        return {container["Labels"]["muster.service_name"]: container["Id"] for container in found}

    def secret(container):
        return host.run("docker", "exec", container, "cat", "/run/secrets/db_password")[1]

    # No server runs yet, so these containers can only come from the cache.
    world.start("host", host.command(binary(), "agent", "run"))
    wait_for("the cached project", lambda: set(running()) == {"web", "worker", "db"}, pause=0.3)
    before = running()
    equal(secret(before["db"]), projects.PASSWORD, "the secret from the cache")

    plane = start_server(world, ground, expected)
    plane.until_host(host.name, "online", 120)
    plane.must("services", "scale", "shop/worker=2", "--yes")
    workers = [it["Id"] for it in host.engine.containers(label=["muster.service_name=worker"])]
    equal([secret(worker) for worker in workers], [projects.PASSWORD] * 2, "the secret from the database")
    check(set(before.values()) <= {*running().values(), *workers}, "the upgraded server replaces no container")
    released = set((surface.FIXTURES / "metrics.txt").read_text().splitlines())
    wait_for("the released metrics", lambda: equal(sorted(released - surface.metrics(plane)), [], "missing") or True, pause=0.5)


def test_compat_released_backup_restores_with_its_key_file(world):
    expected, data = unpack(world), world.folder / "plane-data"
    key = data.rename(world.folder / "lost") / "master.key"
    done = subprocess.run(
        [binary(), "restore", world.folder / "backup.tar.gz", "--data-dir", data, "--key-file", key], capture_output=True, text=True,
    )
    check(done.returncode == 0, done.stderr)
    start_server(world, lab(world, 1, "none"), expected, "--key-file", key)
