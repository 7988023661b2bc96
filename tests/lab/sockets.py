"""Sockets inside the network namespace of a container, a host or the wire, so that a test can be both client and server."""

import socket
from typing import Any

import wire
from machines import Host


def namespace_of(host: Host, container: dict[str, Any]) -> str:
    """The network namespace of an inspected container."""
    return f"/proc/{host.pid}/root/proc/{container['State']['Pid']}/ns/net"


def make(namespace: str, kind: int = socket.SOCK_STREAM, count: int = 1, family: int = socket.AF_INET) -> list[socket.socket]:
    made = wire.inside(namespace, lambda: [socket.socket(family, kind) for _ in range(count)])
    for each in made:
        each.settimeout(20)
    return made


def listen(namespace: str, port: int, kind: int = socket.SOCK_STREAM) -> socket.socket:
    [server] = make(namespace, kind)
    server.bind(("0.0.0.0", port))
    if kind == socket.SOCK_STREAM:
        server.listen()
    return server
