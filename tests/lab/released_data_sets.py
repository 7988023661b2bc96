"""The parts of a release's fixtures that identify volumes' data: on the server, in backups, and on the host."""

import json
from typing import Any

from grounds import OneHost
from plane import Plane
from world import check, wait_for

Json = dict[str, Any]
MARKERS = "/var/lib/5050/markers"
BACKUP_NOTES = "/var/lib/docker/muster-backups"
EXTERNAL = ("stamped", "swapped")
SETS = """services:
  keeper:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    volumes: ["own:/own", "stamped:/stamped", "swapped:/swapped"]
volumes: {own: {}, stamped: {external: true}, swapped: {external: true}}
"""


def volumes(plane: Plane, project: str) -> dict[str, Json]:
    """The project's volumes by name, without those that a restore has replaced."""
    listed = plane.api("GET", f"/api/v1/volumes?project={project}")["items"]
    return {it["name"]: it for it in listed if it["state"] != "replaced"}


def reasons(plane: Plane, name: str) -> set[str]:
    return {it["reason"] for it in volumes(plane, "sets")[name]["conditions"]}


def identities(plane: Plane) -> dict[str, dict[str, str]]:
    """The data set of each volume and each backup, by ID."""
    return {noun: {it["id"]: it["data_set"] for it in plane.api("GET", f"/api/v1/{noun}")["items"]} for noun in ("volumes", "backups")}


def record_lines(ground: OneHost) -> dict[str, str]:
    """Returns the backups of `sets/own` from before and after an empty start, and restores the second.
    A server that has lost their data sets would derive others from the volume's ID."""
    plane, host = ground.plane, ground.host

    def back_up(note: str) -> str:
        ground.inside("sets", "keeper", "sh", "-c", f"echo {note} >/own/note")
        return str(json.loads(plane.must("volumes", "backup", "sets/own", "--mode", "live", "-o", "json"))["id"])

    def remove_container() -> None:
        plane.must("services", "scale", "sets/keeper=0", "--yes")
        wait_for("the container's removal", lambda: not ground.ours("sets", running=False), pause=0.3)

    for name in EXTERNAL:
        host.run("docker", "volume", "create", name)
    plane.deployed("sets", SETS)
    earlier = back_up("earlier")
    remove_container()
    host.run("docker", "volume", "rm", volumes(plane, "sets")["own"]["docker_name"])
    wait_for("the loss", lambda: "not_found" in reasons(plane, "own"), 120, pause=0.3)
    plane.must("services", "start", "sets/keeper", "--yes", "--wait")
    current = back_up("current")
    plane.must("volumes", "restore", current, "--yes")
    remove_container()
    found = identities(plane)["backups"]
    check(found[earlier] != found[current] == volumes(plane, "sets")["own"]["data_set"], f"the data sets of the backups: {found}")
    return {"earlier": earlier, "current": current}


def record_proofs(ground: OneHost) -> Json:
    """What proves the data sets of `shop`, `open` and `sets` to their host: its markers, and each Docker volume's labels and stamps."""
    host, proofs = ground.host, {}
    for volume in (volumes(ground.plane, "shop")["data"], volumes(ground.plane, "open")["data"], *volumes(ground.plane, "sets").values()):
        (found,) = json.loads(host.run("docker", "volume", "inspect", volume["docker_name"])[1])
        stamps = [it for it in host.run("ls", f"{found['Mountpoint']}/..")[1].split() if it.startswith("muster.")]
        check(stamps or found["Labels"], f"nothing proves the data set of {found['Name']}")
        proofs[found["Name"]] = {"labels": found["Labels"] or {}, "stamps": stamps}
    markers = sorted(it.name for it in host.path(MARKERS).glob("written.*"))
    check(markers, "the host has no markers")
    return {"volumes": proofs, "markers": markers}
