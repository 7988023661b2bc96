"""Published ports behave like Docker's: client addresses, every origin, no session cap, port ranges, host firewalls."""

import contextlib
import json
import re
import resource
import socket
import subprocess

import projects
import sockets
import wire
from grounds import OneHost, on_each_engine
from plane import AGENT
from world import ROOT, World, check, equal, full_only, wait_for

PORT = projects.ADMIN_PORT
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
GATEWAY = "    extra_hosts: ['host.docker.internal:host-gateway']\n"


def idle(*ports: str, release: int = 1) -> str:
    """A service that only publishes ports; the test listens in its namespace."""
    service = {"image": "lab/busybox:1", "command": ["sleep", str(3600 + release)], "stop_grace_period": "0s", "ports": ports}
    return json.dumps({"services": {"app": service}})


def listen(ground: OneHost, port: int, kind: int) -> socket.socket:
    return sockets.listen(sockets.namespace_of(ground.host, ground.one("idle", "app")), port, kind)


def sees_client(ground: OneHost, port: int = PORT) -> bool:
    return wire.CLIENT in (ground.page(port, "/cgi-bin/who") or "")


def fetch(address: str) -> tuple[str, ...]:
    return "timeout", "10", "wget", "-q", "-O", "-", f"http://{address}/"


@on_each_engine
def test_a_published_port_keeps_the_client_address_and_answers_from_everywhere(world: World, engine: str) -> None:
    ground = OneHost(world, engine)
    host = ground.host
    # Replies of a container on two networks must leave where the request came in.
    host.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
    two_networks = "    networks: [front, back]\nnetworks: {front: {}, back: {}}\n"
    ground.plane.deployed("page", projects.page(extra=GATEWAY + two_networks))
    ground.plane.deployed("other", projects.page("v2", "other", "127.0.0.1:8082", extra=GATEWAY))
    check(sees_client(ground), "the container sees the client's address")
    for address in ("127.0.0.1", "[::1]", host.ip):
        equal(host.run("busybox", *fetch(f"{address}:{PORT}"))[1], "v1\n", f"from the host at {address}")
    for project in ("page", "other"):
        for address in (host.ip, "host.docker.internal"):
            equal(ground.inside(project, "web", *fetch(f"{address}:{PORT}")), "v1\n", f"from {project} at {address}")
    equal(host.run("docker", "exec", ground.foreign.NAME, *fetch(f"{host.ip}:{PORT}"))[1], "v1\n", "from a plain Docker container")
    over_ipv6 = ground.poll(PORT, address=ground.ipv6)
    wait_for("an answer over IPv6", over_ipv6.texts, 20)
    over_ipv6.unbroken(least=1)
    equal(ground.page(8082), None, "a loopback port from the wire")
    equal(set(host.run("sh", "-c", "cat /proc/sys/net/ipv4/conf/*/route_localnet")[1].split()), {"0"}, "route_localnet")
    ground.foreign.untouched()


@full_only
@on_each_engine
def test_a_published_port_has_no_gap_while_agent_netd_and_engine_restart(world: World, engine: str) -> None:
    ground = OneHost(world, engine)
    ground.host.use_live_restore()
    ground.plane.deployed("page", projects.page())
    poller = ground.poll(PORT, "/cgi-bin/who")
    for unit, version in ((AGENT, "v2"), ("muster-netd", "v1"), ("docker", "v2")):
        ground.host.run("systemctl", "restart", unit)
        wait_for("the host", lambda: ground.plane.host(ground.host.name)["in_sync"], 60)
        ground.plane.deployed("page", projects.page(version))
    poller.unbroken()
    equal([text for text in poller.texts() if wire.CLIENT not in text], [], "answers without the client's address")


@full_only
def test_closed_connections_leave_conntrack_before_their_replica_stops(world: World) -> None:
    ground = OneHost(world)
    # The old replica ignores its stop signal, so Docker's own cleanup cannot run.
    lingering = projects.page(extra="    stop_signal: SIGCONT").replace("stop_grace_period: 2s", "stop_grace_period: 5m")
    ground.plane.deployed("page", lingering)
    old = ground.one("page", "web")
    [network] = old["NetworkSettings"]["Networks"].values()

    def tracked() -> bool:
        return f"dport={PORT} src={network['IPAddress']} " in ground.host.run("cat", "/proc/net/nf_conntrack")[1]

    check(sees_client(ground) and tracked(), "the connection is tracked")
    ground.plane.deploying("page", projects.page("v2"))
    wait_for("the entry to be deleted", lambda: not tracked(), 60)
    check(ground.host.engine.inspect(old["Id"])["State"]["Running"], "the old replica still runs")


@full_only
def test_a_published_port_skips_an_unhealthy_replica_without_the_control_plane(world: World) -> None:
    ground = OneHost(world)
    ground.plane.deployed("page", projects.page(replicas=2))

    def answers():
        return {ground.page(PORT, "/cgi-bin/who", seconds=2) for _ in range(4)}

    wait_for("both replicas", lambda: len(answers() - {None}) == 2, 20)
    ground.plane.stop()
    ground.host.run("docker", "exec", ground.ours("page")[0]["Id"], "rm", "/www/healthz")
    wait_for("only the healthy replica", lambda: len(got := answers()) == 1 and None not in got, 45)


@full_only
def test_a_published_port_carries_more_than_4096_sessions(world: World) -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    ground = OneHost(world)
    ground.plane.deployed("idle", idle("7000:7000", "7000:7000/udp"))
    with listen(ground, 7000, TCP) as tcp, listen(ground, 7000, UDP) as udp:
        for kind in (TCP, UDP):
            for namespace, address in ((ground.lab.wire.path, ground.host.ip), (ground.host.netns, "127.0.0.1")):
                with contextlib.ExitStack() as held:
                    for client in sockets.make(namespace, kind, 4200):
                        held.enter_context(client).connect((address, 7000))
                        client.send(b"x")
                        server = held.enter_context(tcp.accept()[0]) if kind == TCP else udp
                        equal(server.recv(1), b"x", f"data through {address}")


@full_only
@on_each_engine
def test_a_udp_flow_to_a_published_port_follows_an_update_and_ends_with_the_port(world: World, engine: str) -> None:
    ground = OneHost(world, engine)
    [client] = sockets.make(ground.lab.wire.path, UDP)
    world.later(client.close)

    def reaches(server: socket.socket) -> bool:
        client.sendto(b"ping", (ground.host.ip, 53))
        server.settimeout(0.2)
        try:
            _, peer = server.recvfrom(16)
        except TimeoutError:
            return False
        server.sendto(b"pong", peer)
        return client.recv(16) == b"pong" and peer[0] == wire.CLIENT

    # The flow is tracked before the port is published. Port 53 is also that of the gateways' DNS server.
    client.sendto(b"ping", (ground.host.ip, 53))
    for release in (1, 2):
        ground.plane.deployed("idle", idle("53:53/udp", release=release))
        with listen(ground, 53, UDP) as server:
            wait_for(f"release {release}", lambda: reaches(server), 20)
    ground.inside("idle", "app", "nslookup", "app.idle.internal")
    ground.plane.deployed("idle", idle(release=2))
    with listen(ground, 53, UDP) as server:
        wait_for("the flow to end", lambda: not reaches(server), 20)


@full_only
def test_a_range_of_3000_published_ports_maps_each_to_its_own(world: World) -> None:
    ground = OneHost(world)
    ground.plane.deployed("idle", idle("10000-12999:20000-22999/udp"))
    for offset in (0, 1234, 2999):
        with listen(ground, 20000 + offset, UDP) as server, sockets.make(ground.lab.wire.path, UDP)[0] as client:
            client.sendto(b"x", (ground.host.ip, 10000 + offset))
            equal(server.recvfrom(1)[1][0], wire.CLIENT, "the sender")


@full_only
@on_each_engine
def test_dns_and_published_ports_work_behind_default_ufw_and_obey_docker_user(world: World, engine: str) -> None:
    ground = OneHost(world, engine)
    host = ground.host
    host.run("ufw", "--force", "enable")
    ground.plane.deployed("page", projects.page())
    for action in ("status", "reload"):
        host.run("ufw", action)
        check(sees_client(ground), f"the port after ufw {action}")
        for address in ("web", f"{host.ip}:{PORT}"):
            equal(ground.inside("page", "web", *fetch(address)), "v1\n", f"{address} after ufw {action}")
    host.run("iptables", "-I", "DOCKER-USER", "-s", wire.CLIENT, "-j", "REJECT")
    equal(ground.page(PORT), None, "a client that DOCKER-USER rejects")
    host.run("iptables", "-I", "DOCKER-USER", "-s", wire.CLIENT, "-j", "RETURN")
    check(sees_client(ground), "a client that DOCKER-USER lets pass")
    host.run("muster", "agent", "leave", "--yes", "--remove-containers")
    check("muster" not in host.run("iptables", "-S")[1], "leave removes our rules")


@full_only
@on_each_engine
def test_the_port_restriction_of_the_guide_holds_over_ipv4_ipv6_and_the_proxy(world: World, engine: str) -> None:
    ground = OneHost(world, engine, hosts=2)
    host, friend = ground.hosts
    ground.plane.deployed("page", projects.page())
    ground.plane.deployed("other", projects.page("v2", "other", "8082"))
    guide = (ROOT / "docs/guide/restrict-ports.md").read_text().partition("## Admit some addresses")[2]
    steps = re.search(r"```sh\n(.*?)```", guide, re.S)[1]
    for example, actual in (("8080", str(PORT)), ("192.0.2.0/24", friend.ip), ("2001:db8::/32", f"fd50:50::{friend.number}")):
        steps = steps.replace(example, actual)
    addresses = (host.ip, f"[{ground.ipv6}]")

    def served(command, port: int = PORT) -> list[bool]:
        curl = ("curl", "-sf", "--noproxy", "*", "--connect-timeout", "2")
        return [subprocess.run(command(*curl, f"http://{it}:{port}/"), capture_output=True, check=False).returncode == 0 for it in addresses]

    def is_restricted(path: str) -> None:
        wait_for(f"an allowed client through {path}", lambda: all(served(friend.command)), 30)
        equal(served(ground.lab.client), [False, False], f"another client over IPv4 and IPv6 through {path}")
        wait_for(f"another port through {path}", lambda: all(served(ground.lab.client, 8082)), 30)

    wait_for("the open port", lambda: all(served(ground.lab.client)), 30)
    # The second run replaces the rules of the first.
    for _ in range(2):
        host.run("sh", "-ec", steps)
    is_restricted("DNAT")
    for address in ("127.0.0.1", host.ip):
        equal(host.run("busybox", *fetch(f"{address}:{PORT}"))[1], "v1\n", f"from the host at {address}")
    equal(ground.inside("other", "web", *fetch(f"{host.ip}:{PORT}")), "v1\n", "from a replica")
    host.run("sh", "-ec", f"systemctl stop {AGENT}; nft delete table inet muster")
    is_restricted("the proxy")


@full_only
def test_published_ports_and_compose_names_work_on_a_user_chosen_subnet(world: World) -> None:
    ground = OneHost(world)
    ground.plane.deployed("page", projects.page(extra="""\
    container_name: My_Site.1
    networks: {own: {aliases: [Api_v2.Example]}}
networks: {own: {ipam: {config: [{subnet: 172.20.0.0/16, gateway: 172.20.0.254}]}}}
"""))
    check(sees_client(ground), "the container sees the client's address")
    for address in ("WEB", "my_site.1", "API_v2.example", f"{ground.host.ip}:{PORT}"):
        equal(ground.inside("page", "web", *fetch(address)), "v1\n", address)
