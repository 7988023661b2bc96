"""Our agent and our server over the published wire format, on real engines."""

import json
import subprocess

import test_failover as failover
import test_ingress as ingress
import test_jobs as jobs
import test_mesh as mesh
from cluster import Cluster
from muster import binary
from pebble import Pebble, Visitor
from plane import AGENT, join
from streams import Tunnel
from test_ingress import NAME
from test_mesh import reaches, service
from world import check, equal, full_only, wait_for


def hosts(world, *formats, flags=()):
    """A cluster with one host for each format."""
    cluster = Cluster(world, len(formats), flags=flags, joined=False)
    for host, wire_format in zip(cluster.hosts, formats, strict=True):
        said = join(cluster.plane, host, f"--format {wire_format}")
        equal("published wire format" in said, wire_format == "published", f"the format in {said!r}")
    return cluster


def serves_logs_exec_a_tunnel_and_a_job(cluster, project, name):
    """`name` is a `test_mesh.service`."""
    plane, target = cluster.plane, f"{project}/{name}"
    code, out, _ = plane.tool("exec", target, "sh", "-c", "wc -c; echo first >/proc/1/fd/1; exit 7", text="12345")
    equal((code, out), (7, "5\n"), "the result of exec")
    wait_for("the log", lambda: "first" in plane.must("logs", target), 30)
    follower = plane.follow(project, name)
    follower.line("first")
    plane.must("exec", target, "sh", "-c", "echo second >/proc/1/fd/2; seq 500000 >/data/huge")
    follower.line("second")
    with Tunnel(plane, target, 80).connect() as client:
        client.sendall(b"GET /huge HTTP/1.0\r\n\r\n")
        body = client.makefile("rb").read().partition(b"\r\n\r\n")[2]
    check(body == "".join(f"{it + 1}\n" for it in range(500000)).encode(), f"the tunnel delivered {len(body)} other bytes")
    code, out, err = plane.tool("jobs", "run", target, "--", "sh", "-c", "echo done; exit 7")
    check((code, out) == (1, "done\n") and "exited with code 7" in err, f"the job: {code} {out} {err}")


@full_only
def test_one_project_spans_a_host_of_each_format(world):
    cluster = hosts(world, "auto", "published")
    shop = {"web": service("h1"), "db": service("h2", volumes=["data:/data"])}
    mesh.deploy(cluster, "shop", **shop)
    host, container = cluster.one("shop", "db")
    equal((host.name, container["Name"]), ("h2", "/5050-" + container["Config"]["Labels"]["5050.replica"]), "the container of db")
    reaches(cluster, "shop/web", "shop/db")
    reaches(cluster, "shop/db", "shop/web")
    serves_logs_exec_a_tunnel_and_a_job(cluster, "shop", "db")

    # A restriction that the format cannot express is never dropped.
    locked = {"image": "lab/busybox:1", "command": ["sleep", "3600"], "stop_grace_period": "0s", "read_only": True}
    code, said = cluster.plane.deploy("locked", json.dumps({"services": {"app": {**locked, "x-muster": {"placement": {"host": "h2"}}}}}))
    check(code != 0 and "read_only" in said, said)
    mesh.deploy(cluster, "locked", app={**locked, "scale": 2})
    equal([host.name for host, _ in cluster.running("locked", "app")], ["h1", "h1"], "the hosts of a read-only service")


@full_only
def test_two_hosts_serve_https_through_an_update_and_a_reboot_during_an_outage(world):
    cluster = hosts(world, "published", "published")
    ca, plane, second = Pebble(cluster), cluster.plane, cluster.hosts[1]
    # The format names the CA, but not its root.
    for host in cluster.hosts:
        host.run("sh", "-c", 'cat "$1" >>/etc/ssl/certs/ca-certificates.crt', "sh", world.folder / "pebble.crt")
    ca.point(NAME, second.ip)  # the first host orders, so the other one passes the challenge on
    ingress.deploy(cluster, "v1")
    cluster.until_meshed()
    ca.until_domain(NAME, "valid", 180)
    visitors = [Visitor(cluster, ca.trust, host, NAME).until("v1").start() for host in cluster.hosts]
    ingress.deploy(cluster, "v2")
    for visitor in visitors:
        visitor.until_more(20)
        equal(visitor.finish(), {"v1", "v2"}, "answers during the update")

    mesh.deploy(cluster, "store", app=service("h1"), db=service("h2", volumes=["data:/data"]))
    data = reaches(cluster, "store/app", "store/db")
    [address] = mesh.addresses(cluster, "store/db")
    equal(mesh.fetch(cluster, "shop/db", f"{address}/id"), None, "another project's database")
    serves_logs_exec_a_tunnel_and_a_job(cluster, "store", "db")

    plane.kill()
    second.reboot()
    equal(reaches(cluster, "store/app", "store/db"), data, "the database after the reboot")
    reaches(cluster, "store/db", "store/app")
    Visitor(cluster, ca.trust, second, NAME).until("v2")
    before = cluster.one("store", "db")[1]["State"]["StartedAt"]
    plane.start()
    wait_for("both hosts to apply a fresh state", lambda: all(it["state"] == "online" and it["in_sync"] for it in plane.hosts()), 90)
    equal(cluster.one("store", "db")[1]["State"]["StartedAt"], before, "the start of db after the server's return")
    equal(ca.orders(), 1, "orders")


@full_only
def test_a_dead_host_fails_over_and_a_drain_stops_what_cannot_move(world):
    cluster = hosts(world, "published", "published", flags=failover.SCALED)
    plane, first = cluster.plane, cluster.hosts[0]
    plane.deployed("app", failover.APP)
    failover.until(cluster, web=["h1", "h2"], cron=["h1"], db=["h1"])
    cluster.inside("app", "db", "sh", "-c", "echo kept >/data/row")
    first.kill()
    failover.until(cluster, web=["h2", "h2"], cron=[], db=[])
    wait_for("the replacement", lambda: failover.states(cluster, "web") == ["healthy", "healthy", "replaced"], 60)
    first.boot()
    wait_for("two copies", lambda: failover.states(cluster, "web") == ["healthy", "healthy"], 90)
    wait_for("the surplus to stop", lambda: len(cluster.running("app", "web")) == 2, 60)
    plane.must("hosts", "drain", "h1", "--stop", "--yes")
    failover.until(cluster, web=["h2", "h2"], cron=["h2"], db=[])
    plane.must("hosts", "undrain", "h1")
    failover.until(cluster, web=["h2", "h2"], cron=["h2"], db=["h1"])
    equal(cluster.inside("app", "db", "cat", "/data/row"), "kept\n", "the data")


@full_only
def test_a_dockerfile_is_built_and_a_job_outlives_the_agent_and_the_server(world):
    cluster = hosts(world, "published")
    plane, [host] = cluster.plane, cluster.hosts
    app = jobs.project().replace("image: lab/busybox:1", "build: .").replace(', "/scratch"', "")
    plane.deployed("shop", app, {"Dockerfile": "FROM lab/busybox:1\nCOPY page /page\n", "page": "built\n"})
    equal(cluster.inside("shop", "app", "cat", "/page", "/data/runs"), "built\nmigrated\n", "the image and the migration")
    serving = cluster.one("shop", "app")[1]["Id"]
    script = "echo once >>/data/runs; echo before; until test -e /data/go; do sleep 0.1; done; echo after"
    run = plane.must("jobs", "run", "shop/app", "--detach", "--", "sh", "-c", script).strip()
    wait_for("the first line", lambda: "before" in plane.must("jobs", "logs", run), 60, pause=0.2)
    host.kill_unit(AGENT, stay=True)
    plane.kill()
    host.run("docker", "exec", serving, "touch", "/data/go")
    plane.start()
    host.start_unit(AGENT)
    equal([jobs.ended(plane, run)[key] for key in ("state", "exit_code")], ["succeeded", 0], "the run")
    check(plane.must("jobs", "logs", run).endswith("before\nafter\n"), "its output")
    equal(cluster.inside("shop", "app", "cat", "/data/runs").split(), ["migrated", "once"], "what ran")
    run = plane.must("jobs", "run", "shop/app", "--detach", "--", "sh", "-c", "echo up; sleep 36000").strip()
    wait_for("the job to start", lambda: "up" in plane.must("jobs", "logs", run), 60, pause=0.2)
    plane.must("jobs", "cancel", run)
    equal(jobs.ended(plane, run)["state"], "cancelled", "the run")
    wait_for("job containers to be removed", lambda: len(host.engine.containers(label=["muster.kind=replica"])) == 1, 60)


@full_only
def test_the_agent_installs_an_upgrade_whose_signature_is_beside_it(world):
    cluster = hosts(world, "published")
    plane, [host], new = cluster.plane, cluster.hosts, world.folder / "new"
    new.write_bytes(binary().read_bytes() + b"new")
    for argv in (["-G", "-W", "-p", "key.pub", "-s", "key"], ["-S", "-s", "key", "-m", "new"]):
        subprocess.run(["minisign", *argv], cwd=world.folder, check=True, capture_output=True)
    code, _, err = plane.tool("hosts", "upgrade", "--binary", "new", "--yes", seconds=300)
    check(code == 1 and "no upgrade key" in err, f"{code}: {err}")
    host.run("muster", "agent", "upgrade-keys", "--add", world.folder / "key.pub")
    # The version stays the same, so the server cannot see the end.
    plane.must("hosts", "upgrade", "--binary", "new", "--yes", "--no-wait", seconds=300)
    wait_for("the new binary", lambda: host.run("cmp", new, "/usr/local/bin/muster", check=False)[0] == 0, 300, pause=1)
