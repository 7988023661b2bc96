"""What containers address on their own bridge: stable service addresses and DNS, beside other software on the host."""

import json
import re
import socket

import sockets
import wire
from cluster import Cluster
from grounds import ENGINES, on_each_engine
from plane import join
from witness import Poller
from world import check, equal, full_only, wait_for

IDLE = {"image": "lab/busybox:1", "command": ["sleep", "3600"], "stop_grace_period": "0s"}


def deploy(cluster, **services):
    return cluster.plane.deployed("shop", json.dumps({"services": services, "volumes": {"a": {}, "b": {}}}))


def web(version, host="h1", **more):
    return {"image": f"lab/web:{version}", "stop_grace_period": "0s", "x-muster": {"placement": {"host": host}}, **more}


def resolve(cluster, asker, name):
    def ask():
        said = cluster.inside("shop", asker, "nslookup", "-type=a", f"{name}.")
        return sorted(re.findall(r"^Address: (10\.[\d.]+)$", said, re.MULTILINE))

    return wait_for(f"{asker} to resolve {name}", ask, 30)


def own(cluster, service):
    found = cluster.running("shop", service)
    return sorted(net["IPAddress"] for _, it in found for net in it["NetworkSettings"]["Networks"].values())


def source_of(cluster, client, server, address):
    """The address from which a connection arrives."""
    with sockets.listen(cluster.namespace("shop", server), 0) as listener:
        [connection] = sockets.make(cluster.namespace("shop", client))
        with connection:
            connection.connect((address, listener.getsockname()[1]))
            return listener.accept()[1][0]


@full_only
@on_each_engine
def test_a_client_that_resolves_once_keeps_working_through_updates_beside_a_dns_server(world, engine):
    cluster = Cluster(world, 1, engine)
    [host] = cluster.hosts
    namespace = f"/proc/{host.pid}/ns/net"

    def take_port_53():
        return [sockets.listen(namespace, 53, kind) for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM)]

    taken = take_port_53()
    others = {
        "client": IDLE,
        "db": {**IDLE, "volumes": ["a:/data"]},
        "peer": {**IDLE, "volumes": ["b:/data"]},
        "direct": {**IDLE, "deploy": {"endpoint_mode": "dnsrr"}},
        "follower": {**IDLE, "depends_on": {"api": {"condition": "service_started", "restart": True}}},
    }
    deploy(cluster, api=web("v1", deploy={"replicas": 2}), **others)
    addresses = resolve(cluster, "client", "api")
    equal(len(addresses), 2, "addresses of two replicas")
    # The DNS server restarts and gets its port back.
    for each in taken:
        each.close()
    taken = take_port_53()

    # A service that admits clients by name sees the address that the name resolves to, with or without br_netfilter.
    for bridged in "01":
        host.run("sysctl", "-w", f"net.bridge.bridge-nf-call-iptables={bridged}")
        for client, server in (("client", "db"), ("db", "client"), ("peer", "db")):
            [address] = resolve(cluster, client, server)
            equal([source_of(cluster, client, server, address)], resolve(cluster, server, client), f"{client} at {server}")
    for asker, name in (("client", "client"), ("peer", "db"), ("client", "direct")):
        equal(resolve(cluster, asker, name), own(cluster, name), f"{name} as {asker} resolves it")

    before = {name: cluster.one("shop", name)[1]["Id"] for name in ("client", "follower")}
    pollers = [Poller(world, cluster.namespace("shop", "client"), it) for it in addresses]
    deploy(cluster, api=web("v2"), **others)
    for poller in pollers:
        wait_for("the new release", lambda poller=poller: "v2" in str(poller.answers[-1:]), 30)
        poller.unbroken()
    equal([name for name, was in before.items() if cluster.one("shop", name)[1]["Id"] != was], ["follower"], "restarted services")

    host.run("nft", "delete", "table", "inet", "muster")
    equal(resolve(cluster, "client", "api"), addresses[-1:], "the address after the table was removed")


@full_only
def test_a_proxy_with_a_volume_reaches_its_app_at_the_same_address_after_a_move(world):
    cluster = Cluster(world, 2)
    cluster.until_meshed()
    app = {"image": "lab/web:v1", "stop_grace_period": "0s", "volumes": ["a:/data"]}
    deploy(cluster, app=app, proxy={**IDLE, "volumes": ["b:/data"]})
    [address] = resolve(cluster, "proxy", "app")
    [other] = [host for host in cluster.hosts if host is not cluster.host_of("shop", "app")]
    cluster.plane.must("services", "move", "shop/app", "--to", other.name, "--yes", seconds=240)
    wait_for("the moved app", lambda: cluster.attempt("shop", "proxy", "timeout", "3", "wget", "-qO-", f"http://{address}")[1].strip() == "v1", 60)


@full_only
def test_only_a_replica_without_clients_skips_its_drain(world):
    cluster = Cluster(world, 1, flags=["--debug"])
    [host] = cluster.hosts
    settings = {"idle": {"ports": ["8080:80"]}, "by-port": {"ports": ["8081:80"]}, "by-name": {}, "direct": {"deploy": {"endpoint_mode": "dnsrr"}}}
    deploy(cluster, client=IDLE, **{name: web("v1", **more) for name, more in settings.items()})
    versions, is_idle = dict.fromkeys(settings, "v1"), {}
    # A drain also ends at a timeout, without its host's verdict. Such a service is updated again.
    while unjudged := [name for name in settings if name not in is_idle]:
        wait_for("the replaced containers to stop", lambda: all(len(cluster.running("shop", name)) == 1 for name in settings), 120)
        old = {name: cluster.one("shop", name)[1]["Config"]["Labels"]["muster.replica"] for name in unjudged}
        for name in unjudged:
            wait_for(name, lambda name=name: cluster.inside("shop", "client", "wget", "-qO-", f"http://{name}").strip() == versions[name])
            versions[name] = "v2" if versions[name] == "v1" else "v1"
        [outside], [inside] = sockets.make(cluster.lab.wire.path), sockets.make(cluster.namespace("shop", "client"))
        with outside, inside:
            outside.connect((host.ip, 8081))
            inside.connect((resolve(cluster, "client", "by-name")[0], 80))
            deploy(cluster, client=IDLE, **{name: web(versions[name], **more) for name, more in settings.items()})
        log = "\n".join(cluster.plane.child.lines)
        for name, replica in old.items():
            if verdicts := re.findall(f"draining replica {replica} (has no|may have) clients", log):
                is_idle[name] = "has no" in verdicts
    equal([name for name in settings if is_idle[name]], ["idle"], "replicas that stopped early")


@full_only
def test_a_stable_address_follows_its_service_to_another_host_also_for_udp(world):
    cluster = Cluster(world, 2)
    client = {**IDLE, "x-muster": {"placement": {"host": "h1"}}}
    deploy(cluster, client=client, api=web("v1"))
    [address] = resolve(cluster, "client", "api")
    [sender] = sockets.make(cluster.namespace("shop", "client"), socket.SOCK_DGRAM)

    def receives():
        with sockets.listen(cluster.namespace("shop", "api"), 8125, socket.SOCK_DGRAM) as server:
            server.settimeout(0.5)
            sender.sendto(b"metric", (address, 8125))
            try:
                return server.recv(16) == b"metric"
            except TimeoutError:
                return False

    wait_for("a packet at the first replica", receives, 30)
    cluster.until_meshed()
    deploy(cluster, client=client, api=web("v1", "h2"))
    wait_for("the replica to move", lambda: [host.name for host, _ in cluster.running("shop", "api")] == ["h2"], 30)
    wait_for("a packet of the same flow on the other host", receives, 30)
    equal(cluster.inside("shop", "client", "wget", "-qO-", f"http://{address}").strip(), "v1", "the page")


@full_only
def test_ports_the_mesh_and_stable_addresses_work_with_dockers_nftables_backend(world):
    cluster = Cluster(world, 2, ENGINES[-1], joined=False)
    one, two = cluster.hosts

    def use_nftables(host):
        host.run("sysctl", "-w", "net.ipv4.ip_forward=1")
        host.configure_engine(firewall_backend="nftables")
        host.run("systemctl", "restart", "docker")
        check("docker-bridges" in host.run("nft", "list", "tables")[1], "Docker does not use nftables")

    def client_address(host):
        said = wire.run(*cluster.lab.client("curl", "-fsS", "--max-time", 3, f"http://{host.ip}:8080/cgi-bin/who"))
        return str(said)

    use_nftables(one)
    for host in cluster.hosts:
        join(cluster.plane, host)
    deploy(cluster, a=web("v1", ports=["8080:80"]), local=web("v1"), b=web("v2", "h2"))
    cluster.until_meshed()
    wait_for("the client's address at the published port", lambda: wire.CLIENT in client_address(one), 30)
    for client, server, page in (("a", "b", "v2"), ("b", "a", "v1"), ("local", "a", "v1")):
        wait_for(f"{client} to reach {server}", lambda c=client, s=server, p=page: p in cluster.inside("shop", c, "timeout", "3", "wget", "-qO-", f"http://{s}"), 60)
    equal(cluster.plane.host(one.name)["problems"], [], "problems")

    # A network from before the switch cannot be changed, so the host says that its traffic is dropped.
    use_nftables(two)
    wait_for("a problem", lambda: "nftables backend" in cluster.plane.must("hosts", "show", two.name), 60, pause=0.5)
