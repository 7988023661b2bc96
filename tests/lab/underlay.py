"""The network under the mesh: NAT routers, packet captures, and wireguard-go as a peer."""

import contextlib
import json
import socket
import threading

import wire
from cluster import Cluster
from machines import Host
from world import World, wait_for

INTERFACE, PORT = "mst-mesh", 5050
ALL_PROTOCOLS = 3


class Nat:
    """Moves a host behind a router that takes over its address on the wire and randomises source ports."""

    def __init__(self, world: World, host: Host, mtu: int = 1500) -> None:
        router = world.start(f"nat-{host.name}", ["unshare", "--net", "sh", "-c", "echo ready; exec sleep 1800"])
        router.line("ready")
        self.enter = ("nsenter", "-t", str(router.pid), "-n")
        gateway, self.inner = f"198.19.{host.number}.1", f"198.19.{host.number}.2"
        host.lab.wire.unplug(host.number, for_good=True)
        host.lab.wire.plug_in(host.number, router.pid)
        cable = f"link add lan mtu {mtu} type veth peer name eth0 mtu {mtu} netns {host.pid}"
        wire.run(*self.enter, "ip", "-batch", "-", text=f"{cable}\naddr add {gateway}/24 dev lan\nlink set lan up\n")
        host.run("ip", "-batch", "-", text=f"addr add {self.inner}/24 dev eth0\nlink set eth0 up\nroute add default via {gateway}\n")
        wire.run(*self.enter, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        self.rule("nat", "postrouting", "oifname eth0 masquerade fully-random")

    def rule(self, kind: str, hook: str, rule: str) -> None:
        table = f"table ip router {{\nchain on_{hook} {{\ntype {kind} hook {hook} priority 0\n{rule}\n}}\n}}\n"
        wire.run(*self.enter, "nft", "-f", "-", text=table)

    def forward(self, port: int) -> None:
        self.rule("nat", "prerouting", f"iifname eth0 udp dport {port} dnat to {self.inner}:{PORT}")


class Capture:
    """Records the frames on a host's cable."""

    def __init__(self, world: World, host: Host) -> None:
        self.frames: list[bytes] = []
        self.socket = wire.inside(host.lab.wire.path, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW))
        self.socket.bind((f"v{host.number}", ALL_PROTOCOLS))
        self.socket.settimeout(0.2)
        self.done = threading.Event()
        threading.Thread(target=self._run, daemon=True).start()
        world.later(self.done.set)

    def _run(self) -> None:
        with self.socket:
            while not self.done.is_set():
                with contextlib.suppress(OSError):
                    self.frames.append(self.socket.recv(1 << 16))

    def has(self, data: bytes) -> bool:
        return any(data in frame for frame in list(self.frames))


def use_wireguard_go(cluster: Cluster, *hosts: Host) -> None:
    """Stops Muster on these hosts and runs wireguard-go with the same key and peers. The firewall stays."""
    mesh = cluster.mesh()
    for host in hosts:
        key = json.loads(host.path("/etc/5050/agent.json").read_text())["wg_private_key"]
        host.run("systemctl", "stop", "muster-agent", "muster-netd")
        host.run("ip", "link", "del", INTERFACE, check=False)
        host.run("systemd-run", "--collect", "--unit", "wireguard-go", "wireguard-go", "--foreground", INTERFACE)
        wait_for("wireguard-go", host.path(f"/run/wireguard/{INTERFACE}.sock").exists, 30)
        config = f"[Interface]\nPrivateKey={key}\nListenPort={PORT}\n"
        commands = f"addr add {mesh[host.name]['address']}/32 dev {INTERFACE}\nlink set {INTERFACE} up\n"
        for other in (it for it in cluster.hosts if it is not host):
            peer = mesh[other.name]
            subnets = {f"{peer['address']}/32", *(it["mesh_subnet"] for it in peer["networks"])}
            config += f"[Peer]\nPublicKey={peer['public_key']}\nEndpoint={other.ip}:{PORT}\nPersistentKeepalive=25\n"
            config += f"AllowedIPs={','.join(subnets)}\n"
            commands += "".join(f"route add {subnet} dev {INTERFACE}\n" for subnet in subnets)
        host.run("wg", "setconf", INTERFACE, "/dev/stdin", text=config)
        host.run("ip", "-batch", "-", text=commands)
