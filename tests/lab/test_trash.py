"""The trash and the logs of removed containers, on a real engine."""

from cluster import Cluster
from plane import AGENT
from world import check, equal, full_only, wait_for

NOISY = """name: app
services:
  web: {image: "lab/busybox:1", command: [sh, -c, "COMMAND"], stop_grace_period: 0s, restart: "no", healthcheck: {test: [CMD, HEALTH], interval: 1s, retries: 1}}
"""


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
    kept = [it["text"] for it in plane.table("logs", "app", "--since", "1h")]
    equal(kept, ["serving", "first", *map(str, range(1, 10001)), "panic: no table"], "both containers' lines")
    check("serving" in plane.must("logs", "app/web", "--release", "1"), "the running release")
    follower = plane.follow("app", "web")
    follower.line("panic: no table", 20)
    follower.stop()

    plane.must("projects", "rm", "app", "--yes")
    plane.deployed("app", good)
    equal([it["text"] for it in plane.table("logs", "app/web")], ["serving"], "the logs of the later project")
