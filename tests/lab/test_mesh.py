"""The mesh on real engines: names and isolation across hosts, encryption, NAT, reboots and upgrades."""

import json
import socket

import sockets
from cluster import Cluster, Json
from grounds import ENGINES, on_each_engine
from machines import Host
from muster import binary, released_binary
from plane import AGENT, join
from underlay import Capture, Nat, use_wireguard_go
from world import World, check, equal, full_only, stays, wait_for

SERVE = "mkdir -p /data; cd /data; test -s id || cat /proc/sys/kernel/random/uuid >id; seq 50000 >large; exec httpd -f"


def service(host: str, *networks: str, **more: object) -> Json:
    """Serves an id of its own, and a file that needs full-size packets."""
    base = {"image": "lab/busybox:1", "command": ["sh", "-c", SERVE], "stop_grace_period": "0s"}
    return {**base, "networks": networks or ["default"], "x-muster": {"placement": {"host": host}}, **more}


def deploy(cluster: Cluster, project: str, networks: Json | None = None, **services: Json) -> None:
    cluster.plane.deployed(project, json.dumps({"services": services, "networks": networks or {}, "volumes": {"data": {}}}))


def fetch(cluster: Cluster, client: str, url: str) -> str | None:
    code, output = cluster.attempt(*client.split("/"), "timeout", "3", "wget", "-q", "-O", "-", f"http://{url}")
    return output if code == 0 else None


def reaches(cluster: Cluster, client: str, server: str) -> str:
    """Waits until a service gets another one's files by name; returns that one's id."""
    project, name = server.split("/")
    got = wait_for(f"{client} to reach {server}", lambda: fetch(cluster, client, f"{name}/id"), 90, pause=0.3)
    equal(got, cluster.inside(project, name, "cat", "/data/id"), f"the id of {server}")
    wait_for("the large file", lambda: (fetch(cluster, client, f"{name}/large") or "").endswith("\n50000\n"), 30)
    return got


def addresses(cluster: Cluster, name: str) -> list[str]:
    return [it["IPAddress"] for it in cluster.one(*name.split("/"))[1]["NetworkSettings"]["Networks"].values()]


def is_isolated(cluster: Cluster, client: str, server: str) -> None:
    project, name = server.split("/")
    check(cluster.attempt(*client.split("/"), "nslookup", f"{name}.{project}.internal")[0] != 0, f"{client} resolves {server}")
    for address in addresses(cluster, server):
        equal(fetch(cluster, client, f"{address}/id"), None, f"{server} at {address} from {client}")


def link(cluster: Cluster, host: str, peer: str, state: str, seconds: int = 90) -> Json:
    def find() -> Json | None:
        return next((it for it in cluster.mesh()[host]["links"] if (it["peer"], it["state"]) == (peer, state)), None)

    return wait_for(f"the link from {host} to {peer} to be {state}", find, seconds, pause=0.3)


@on_each_engine
def test_mesh_networks_span_hosts_and_stay_isolated_also_after_a_reboot_without_the_server(world: World, engine: str) -> None:
    cluster = Cluster(world, 2, engine)
    one, two = cluster.hosts
    for host in cluster.hosts:
        host.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter; ufw --force enable")
    shop = {"web": service("h1", "front", "back"), "db": service("h2", "back", volumes=["data:/data"]), "edge": service("h2", "front")}
    deploy(cluster, "shop", {"front": {}, "back": {"internal": True}}, **shop)
    deploy(cluster, "other", app=service("h1"))
    cluster.until_meshed()
    subnets = [it["subnet"] for host in cluster.mesh().values() for it in host["networks"]]
    equal(len(set(subnets)), 5, f"distinct subnets in {subnets}")
    for name in ("db", "edge"):
        reaches(cluster, "shop/web", f"shop/{name}")
        reaches(cluster, f"shop/{name}", "shop/web")
    is_isolated(cluster, "other/app", "shop/db")
    is_isolated(cluster, "shop/edge", "other/app")
    [db] = addresses(cluster, "shop/db")
    data = one.run("curl", "-sS", "--max-time", "20", f"http://{db}/id")[1]
    plain = one.run("docker", "run", "--init", "lab/busybox:1", "timeout", "2", "wget", "-qO-", f"http://{db}/id", check=False)
    check(data not in plain[1], "a plain Docker container reaches the database")

    cluster.plane.stop()
    two.reboot()
    equal(reaches(cluster, "shop/web", "shop/db"), data, "the database after the reboot")
    reaches(cluster, "shop/db", "shop/web")
    is_isolated(cluster, "shop/edge", "other/app")
    # The receiver enforces isolation even if the sender does not.
    one.run("systemctl", "stop", AGENT)
    one.run("nft", "insert rule inet muster to_mesh accept")
    is_isolated(cluster, "other/app", "shop/db")


def test_mesh_traffic_is_never_plain_text_and_interoperates_with_wireguard_go(world: World) -> None:
    cluster = Cluster(world, 2)
    one, two = cluster.hosts
    deploy(cluster, "shop", web=service("h1"), db=service("h2"))
    capture = Capture(world, two)
    data = reaches(cluster, "shop/web", "shop/db")
    [client] = sockets.make(cluster.namespace("shop", "web"))
    with client, sockets.listen(cluster.namespace("shop", "db"), 7000) as listener:
        client.connect((addresses(cluster, "shop/db")[0], 7000))
        server, (peer, _) = listener.accept()
        world.later(server.close)
        equal([peer], addresses(cluster, "shop/web"), "the client's address")
        # An open connection must not fall back to the default route while the interface is gone.
        two.run("systemctl", "stop", AGENT, "muster-netd")
        server.send(b"confidential")
        use_wireguard_go(cluster, two)
        client.settimeout(90)
        equal(client.recv(20), b"confidential", "data through wireguard-go")
    reaches(cluster, "shop/web", "shop/db")
    with sockets.make(one.netns, socket.SOCK_DGRAM)[0] as control:
        wait_for("plain text in the capture", lambda: control.sendto(b"control", (two.ip, 9)) and capture.has(b"control"), 20)
    equal([it for it in (data.strip().encode(), b"GET /id", b"\n49999\n", b"confidential") if capture.has(it)], [], "plain text")


@full_only
def test_a_refused_clone_leaves_the_mesh_and_the_real_host_keeps_its_tunnel(world: World) -> None:
    cluster = Cluster(world, 3, joined=False)
    real, peer, clone = cluster.hosts
    for host in (real, peer):
        join(cluster.plane, host)
    deploy(cluster, "shop", web=service("h1"), db=service("h2"))
    data = reaches(cluster, "shop/web", "shop/db")
    [db] = addresses(cluster, "shop/db")
    disk = world.folder / "disk.tar"
    real.run("sh", "-c", f"cd /; tar -cf {disk} etc/5050 etc/machine-id var/lib/5050/state.cache usr/local/bin/muster $(find etc/systemd/system -name 'muster-*')")
    clone.run("tar", "-xf", disk, "-C", "/")
    del cluster.hosts[2]

    def real_host_has_the_tunnel() -> bool:
        equal(clone.run("curl", "-s", "--max-time", "1", f"http://{db}/id", check=False)[1], "", "what the clone reads")
        return fetch(cluster, "shop/web", "db/id") == data

    def is_refused() -> None:
        wait_for("the refusal", lambda: "duplicate_host" in clone.run("muster", "agent", "status")[1], 90, pause=0.3)
        wait_for("the real host's tunnel", real_host_has_the_tunnel, 90, pause=0.3)
        stays("the real host's tunnel", real_host_has_the_tunnel, 20)
        wait_for("the endpoint", lambda: link(cluster, "h2", "h1", "up")["endpoint"] == f"{real.ip}:5050", 90, pause=0.3)
        check(f"h1: a clone at {clone.ip} was refused" in cluster.plane.must("mesh", "status"), "the status names the cause")

    clone.reboot()
    is_refused()
    cluster.plane.stop()
    clone.reboot()
    wait_for("the clone's netd", lambda: "left the mesh" in clone.log("muster-netd"), 60)
    stays("the real host's tunnel without the server", real_host_has_the_tunnel, 10)

    # A clone of an old snapshot has a token that has expired since.
    clone.run("sh", "-c", f"systemctl stop {AGENT}; rm /var/lib/5050/refused")
    identity = json.loads(clone.run("cat", "/etc/5050/agent.json")[1])
    identity["joined"]["host_token"] += "x"
    clone.run("sh", "-c", "cat >/etc/5050/agent.json", text=json.dumps(identity))
    cluster.plane.start()
    wait_for("the real host", lambda: cluster.plane.host("h1")["in_sync"], 90, pause=0.3)
    clone.start_unit(AGENT)
    is_refused()

    # A host that is admitted again returns to the mesh.
    real.run("touch", "/var/lib/5050/refused")
    wait_for("the host to leave", lambda: fetch(cluster, "shop/web", "db/id") is None, 60)
    real.run("systemctl", "restart", AGENT)
    reaches(cluster, "shop/web", "shop/db")


@full_only
def test_h5_h39_mesh_reaches_hosts_behind_nat_and_explains_a_dead_link(world: World) -> None:
    cluster = Cluster(world, 3, joined=False)
    _, two, three = cluster.hosts
    Nat(world, two, mtu=1400)
    router = Nat(world, three)
    for host in cluster.hosts:
        join(cluster.plane, host)
    deploy(cluster, "shop", web=service("h1"), db=service("h2"))
    reaches(cluster, "shop/web", "shop/db")
    reaches(cluster, "shop/db", "shop/web")
    check(link(cluster, "h1", "h2", "up")["endpoint"].startswith(f"{two.ip}:"), "the endpoint is the router")
    equal(cluster.hosts[0].run("cat", "/sys/class/net/mst-mesh/mtu")[1], "1320\n", "the MTU")
    link(cluster, "h2", "h3", "down")
    check("muster mesh set h3 --endpoint" in cluster.plane.must("mesh", "status"), "the status names the fix")
    for flag, value, error in (("--endpoint", "h3", "IP address"), ("--mtu", "9000", "between 1280 and 1420")):
        code, _, said = cluster.plane.tool("mesh", "set", "h3", flag, value)
        check(code != 0 and error in said, said)
    router.forward(4000)
    cluster.plane.must("mesh", "set", "h3", "--endpoint", f"{three.ip}:4000")
    cluster.until_meshed()
    check(f"{three.ip}:4000" in cluster.plane.must("mesh", "status", "h2"), "the forwarded port is in use")

    address = cluster.mesh()["h3"]["address"]
    cluster.plane.must("hosts", "rm", "h3", "--yes")
    wait_for("the removed host's routes to go", lambda: address not in two.run("ip", "route")[1], 30)
    three.run("muster", "agent", "leave", "--yes", "--remove-containers")
    left = three.run("sh", "-c", "ip link; ip route; iptables-save")[1]
    check("mst-mesh" not in left and "blackhole" not in left, left)


@full_only
def test_mesh_joins_fixed_subnets_and_shared_networks_and_refuses_overlaps(world: World) -> None:
    cluster = Cluster(world, 2)

    def fixed(subnet: str) -> Json:
        return {"default": {"ipam": {"config": [{"subnet": subnet}]}}}

    networks = {**fixed("172.20.0.0/16"), "bus": {"name": "bus"}}
    deploy(cluster, "shop", networks, web=service("h1"), db=service("h2"), queue=service("h2", "bus"))
    deploy(cluster, "other", {"bus": {"name": "bus"}}, app=service("h1", "bus"))
    equal(addresses(cluster, "shop/web"), addresses(cluster, "shop/db"), "addresses on the two hosts")
    for subnet in ("10.98.0.0/24", cluster.mesh()["h2"]["networks"][0]["mesh_subnet"]):
        code, said = cluster.plane.deploy("clash", json.dumps({"services": {"app": service("h1")}, "networks": fixed(subnet)}))
        check(code == 1 and "which the mesh routes" in said, said)
    reaches(cluster, "shop/web", "shop/db")
    reaches(cluster, "shop/db", "shop/web")
    reaches(cluster, "other/app", "shop/queue")
    is_isolated(cluster, "shop/web", "shop/queue")
    deploy(cluster, "shop", networks, web=service("h1"), db=service("h2"), queue=service("h2", "bus", environment={"V": "2"}))
    reaches(cluster, "other/app", "shop/queue")


@full_only
def test_h3_mesh_survives_an_engine_upgrade_and_reports_a_small_path_mtu(world: World) -> None:
    cluster = Cluster(world, 2)
    two = cluster.hosts[1]
    deploy(cluster, "shop", web=service("h1"), db=service("h2"))
    two.use_engine(ENGINES[-1])
    two.reboot()
    reaches(cluster, "shop/web", "shop/db")
    cluster.lab.wire.nft("add rule bridge lab through udp length > 1380 drop")
    # An idle link gets a full-size probe only about every three minutes.
    check("--mtu" in link(cluster, "h1", "h2", "degraded", 300)["problem"], "the status names the fix")
    cluster.plane.must("mesh", "set", "h2", "--mtu", "1280")
    cluster.until_meshed()
    reaches(cluster, "shop/web", "shop/db")


@full_only
@on_each_engine
def test_mesh_upgrades_a_released_installation_without_restarting_a_container(world: World, engine: str) -> None:
    cluster = Cluster(world, 2, engine, joined=False)
    one, two = cluster.hosts
    cluster.replace_plane(released_binary())
    for host in cluster.hosts:
        join(cluster.plane, host)
    deploy(cluster, "shop", web=service("h1", ports=["8080:80"]), db=service("h2", volumes=["data:/data"]))
    equal(addresses(cluster, "shop/web"), addresses(cluster, "shop/db"), "the released version's addresses")

    def starts() -> list[str]:
        return [cluster.one("shop", name)[1]["State"]["StartedAt"] for name in ("web", "db")]

    def upgrade(host: Host) -> None:
        host.run("install", binary(), "/usr/local/bin/muster")
        host.run("systemctl", "restart", AGENT)

    before, data = starts(), cluster.inside("shop", "db", "cat", "/data/id")
    poller = cluster.poll(one, 8080, "/id")
    cluster.plane.program = binary()
    cluster.plane.restart()
    upgrade(one)
    wait_for("both agents", lambda: [it["state"] for it in cluster.mesh().values()] == ["standalone", "unsupported"], 90)
    code, said = cluster.plane.deploy("other", json.dumps({"services": {"app": service("h2")}}))
    check(code != 0 and "muster hosts upgrade" in said, f"a deployment on the outdated host exited with {code}: {said}")
    wait_for("the released agent to be in sync", lambda: cluster.plane.host("h2")["in_sync"], 30)
    upgrade(two)
    cluster.until_meshed()
    deploy(cluster, "other", app=service("h2"))
    equal(reaches(cluster, "shop/web", "shop/db"), data, "the database")
    reaches(cluster, "shop/db", "shop/web")
    is_isolated(cluster, "shop/web", "other/app")
    equal(starts(), before, "container start times")
    poller.unbroken()
