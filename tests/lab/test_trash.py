"""The trash and the logs of removed containers, on a real engine."""

import shutil

from cluster import Cluster
from muster import released_binary
from plane import AGENT
from world import check, equal, full_only, wait_for

NOISY = """name: app
services:
  web: {image: "lab/busybox:1", command: [sh, -c, "COMMAND"], stop_grace_period: 0s, restart: "no", healthcheck: {test: [CMD, HEALTH], interval: 1s, retries: 1}}
"""


def docker_volumes(cluster):
    return sorted(it["Name"] for it in cluster.hosts[0].engine.volumes())


@full_only
def test_the_release_that_crashed_can_be_searched_after_an_agent_restart_but_not_by_a_later_project(world):
    cluster = Cluster(world, hosts=1)
    plane = cluster.plane
    good = NOISY.replace("COMMAND", "echo serving; exec sleep 36000").replace("HEALTH", '"true"')
    plane.deployed("app", good)
    code, said = plane.deploy("app", NOISY.replace("COMMAND", "echo first; seq 10000; echo panic: no table; exit 3").replace("HEALTH", '"false"'))
    check(code != 0, said)
    failed = plane.table("deployments", "list")[0]["id"]
    wait_for("its container to go", lambda: len(cluster.hosts[0].engine.containers(label=["muster.project=app"])) == 1, 30)
    cluster.hosts[0].run("systemctl", "restart", AGENT)
    wait_for("the old line", lambda: "first" in plane.must("logs", "app/web", "--contains", "first"), 30, pause=0.3)
    for flags in (("app/web", "--release", "2"), ("app", "--deployment", failed)):
        said = plane.must("logs", *flags)
        check("panic: no table" in said and "serving" not in said, said)
    check("serving" in plane.must("logs", "app/web", "--release", "1"), "the running release")
    follower = plane.follow("app", "web")
    follower.line("panic: no table", 20)
    follower.stop()

    plane.must("projects", "rm", "app", "--yes")
    plane.deployed("app", good)
    equal([it["text"] for it in plane.table("logs", "app/web")], ["serving"], "the logs of the later project")


@full_only
def test_a_released_agent_keeps_the_trash_and_deletes_what_expires(world):
    cluster = Cluster(world, hosts=1, flags=("--trash-retention", "20s"))
    plane, host = cluster.plane, cluster.hosts[0]
    old, since = shutil.copy(released_binary(), world.folder / "released"), plane.host("h1")["since"]
    host.run("sh", "-c", f"install {old} /usr/local/bin/muster && systemctl restart {AGENT}")
    wait_for("the old agent", lambda: plane.host("h1")["since"] != since and plane.host("h1")["address"])
    project = "services: {db: {image: 'lab/busybox:1', command: [sleep, '36000'], stop_grace_period: 0s, volumes: ['data:/data']}}\nvolumes: {data: {}}"
    for row in ("old", "new"):
        plane.deployed("shop", f"name: shop\n{project}")
        equal(cluster.inside("shop", "db", "sh", "-c", f"echo {row} >>/data/row; cat /data/row"), f"{row}\n", "a new volume")
        plane.must("projects", "rm", "shop", "--volumes", "--yes")
    plane.must("trash", "restore", next(it["id"] for it in plane.table("trash", "list") if it["kind"] == "project"), "--yes")
    wait_for("the old project to expire", lambda: plane.table("trash", "list") == [], 60, pause=1)
    equal((len(docker_volumes(cluster)), cluster.inside("shop", "db", "cat", "/data/row")), (1, "new\n"), "what is left")
