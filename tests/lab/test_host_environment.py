"""The agent on hosts as operators configure them: other firewall tools, a stub resolver, an HTTP proxy, small log files."""

import base64
import contextlib
import itertools
import re
import socket
import sys
import threading

import projects
import resolver
import sockets
import wire
from grounds import OneHost, on_each_engine
from plane import AGENT, join_with
from world import World, check, equal, full_only, wait_for

# Flushes like the real unit, late enough to come after an unordered muster-boot.
NFTABLES = """[Service]
Type=oneshot
RemainAfterExit=yes
ExecStartPre=/bin/sleep 2
ExecStart=/usr/sbin/nft flush ruleset
[Install]
WantedBy=multi-user.target
"""


@full_only
@on_each_engine
def test_flushed_docker_rules_show_in_hosts_list_and_show_until_docker_restarts(world: World, engine: str) -> None:
    ground = OneHost(world, engine)
    host, plane = ground.host, ground.plane
    plane.deployed("page", projects.page())

    def is_clean():
        return (seen := plane.host(host.name))["in_sync"] and not seen["problems"] and ground.page(projects.ADMIN_PORT)

    for flush in ("nft flush ruleset", "iptables -F", "iptables -t nat -F"):
        wait_for("a host without problems", is_clean, 60)
        # The new agent has never seen the rules itself.
        host.run("sh", "-c", f"{flush} && systemctl restart {AGENT}")
        wait_for(f"a problem after {flush}", lambda: "Docker's firewall rules" in plane.must("hosts", "list"), 45, pause=0.5)
        check("systemctl restart docker" in plane.must("hosts", "show", host.name), "hosts show names the fix")
        equal(ground.page(projects.ADMIN_PORT), "v1", f"the published port after {flush}")
        host.run("systemctl", "restart", "docker")
    wait_for("a host without problems", is_clean, 60)


@full_only
def test_the_firewall_table_is_installed_after_nftables_service(world: World) -> None:
    host = OneHost(world).host
    host.unit("nftables", NFTABLES)
    host.run("systemctl", "disable", AGENT)
    host.reboot()
    host.start_unit("nftables")
    check("table inet muster" in host.run("nft", "list", "tables")[1], "the table survived the boot")


@full_only
@on_each_engine
def test_containers_use_the_hosts_stub_resolver_and_search_domains(world: World, engine: str) -> None:
    ground = OneHost(world, engine)
    host = ground.host
    world.start("stub", host.command(sys.executable, resolver.__file__, "127.0.0.53")).line("ready")
    # As under systemd-resolved with split DNS: the uplink's server does not know the name.
    host.run("sh", "-c", "mkdir -p /run/systemd/resolve && cp /etc/resolv.conf /run/systemd/resolve/")
    host.run("sh", "-c", "cat >/etc/resolv.conf", text="nameserver 127.0.0.53\nsearch test\n")
    ground.plane.deployed("page", projects.page())
    for name in (resolver.NAME, resolver.NAME.removesuffix(".test")):
        _, said = ground.inside("page", "web", "nslookup", name, check_code=False)
        check(resolver.ADDRESS in said, f"{name}: {said}")


def serve_proxy(server: socket.socket, credentials: bytes) -> None:
    """Tunnels authenticated CONNECT requests to the control plane."""
    def copy(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    server.settimeout(120)
    with contextlib.suppress(OSError):
        while True:
            client, _ = server.accept()
            head = b"".join(itertools.takewhile(bytes.strip, client.makefile("rb")))
            if not head.startswith(f"CONNECT {wire.CLIENT}:5050 ".encode()) or base64.b64encode(credentials) not in head:
                client.close()
                continue
            upstream = socket.create_connection((wire.CLIENT, 5050))
            client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            for ends in ((client, upstream), (upstream, client)):
                threading.Thread(target=copy, args=ends, daemon=True).start()


def test_a_host_joins_and_connects_through_https_proxy(world: World) -> None:
    ground = OneHost(world, joined=False)
    host, namespace = ground.host, ground.lab.wire.path
    server = sockets.listen(namespace, 3128)
    world.later(lambda: server.shutdown(socket.SHUT_RDWR))
    threading.Thread(target=wire.inside, args=(namespace, lambda: serve_proxy(server, b"user:p@$s")), daemon=True).start()
    host.run("iptables", "-A", "OUTPUT", "-p", "tcp", "--dport", "5050", "-j", "REJECT")
    join_with(host, f"export HTTPS_PROXY='http://user:p%40$s@{wire.CLIENT}:3128' && {ground.plane.join_command(host.name)}")
    ground.plane.until_host(host.name, "online")
    equal(host.run("stat", "-c", "%a", f"/etc/systemd/system/{AGENT}.env")[1], "600\n", "mode of the file with the password")


@full_only
@on_each_engine
def test_logs_follow_delivers_every_line_or_a_gap_marker_under_fast_rotation(world: World, engine: str) -> None:
    ground = OneHost(world, engine)
    last = 20_000
    script = f"echo line 0; until test -e /go; do sleep 0.1; done; seq {last} | sed 's/^/line /'; exec sleep 3600"
    limits = {"kept": ("64k", 50), "lossy": ("64k", 2), "single": ("64k", 1)}
    ground.plane.deployed("logs", "services:\n" + "".join(
        f"  {name}: {{image: 'lab/busybox:1', command: [sh, -c, \"{script}\"], logging: {{options: {{max-size: {size}, max-file: '{files}'}}}}}}\n"
        for name, (size, files) in limits.items()
    ))
    for name in limits:
        follower = ground.plane.follow("logs", name)
        follower.line("line 0")
        ground.inside("logs", name, "touch", "/go")
        wait_for(f"the last line of {name}", lambda follower=follower: any(f"line {last}" in line for line in follower.lines[-3:]), 45)
        follower.stop()
        events = re.findall(r"line (\d+)|log gap", "\n".join(follower.lines))
        numbers = [int(event) for event in events if event]
        check(numbers == sorted(set(numbers)), f"{name}: lines repeat or are out of order")
        equal([(a, b) for a, b in zip(events, events[1:], strict=False) if a and b and int(b) != int(a) + 1], [], f"{name}: unmarked gaps")
        if name == "kept":
            equal((len(numbers), len(events)), (last + 1, last + 1), "lines, and lines with markers, when the engine keeps all")
