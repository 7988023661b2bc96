"""Clients for exec and tunnel tests: `muster exec` with pipes or a terminal, and `muster port-forward`."""

import contextlib
import fcntl
import os
import re
import select
import socket
import struct
import subprocess
import termios
from typing import Any

import sockets
from plane import Plane
from world import check, wait_for


def start_exec(plane: Plane, *argv: str, env: dict[str, str] | None = None, **options: Any) -> subprocess.Popen[bytes]:
    """`muster exec` with pipes, unless `options` say otherwise. It ends with the plane's world."""
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options}
    process = subprocess.Popen(plane.command("exec", *argv), env={"PATH": "/usr/bin:/bin", **plane.environment(), **(env or {})}, **pipes)

    def end() -> None:
        process.kill()
        process.wait()

    plane.world.later(end)
    return process


class Terminal:
    """`muster exec` on a pseudo-terminal."""

    def __init__(self, plane: Plane, rows: int, cols: int, *argv: str) -> None:
        self.master, self.slave = os.openpty()
        self.resize(rows, cols)
        self.screen, self.modes = b"", termios.tcgetattr(self.slave)
        command = plane.command("exec", *argv)
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *command], env={"PATH": "/usr/bin:/bin", **plane.environment()},
            stdin=self.slave, stdout=self.slave, stderr=self.slave,
        )

    def __enter__(self) -> "Terminal":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self.master)
        os.close(self.slave)

    def resize(self, rows: int, cols: int) -> None:
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, cols, 0, 0))

    def type(self, keys: bytes) -> None:
        os.write(self.master, keys)

    def shows(self, text: bytes) -> bool:
        while select.select([self.master], [], [], 0.05)[0]:
            self.screen += os.read(self.master, 65536)
        check(text in self.screen, f"the screen is {self.screen[-500:]!r}")
        return True

    def expect(self, text: bytes) -> None:
        wait_for(f"{text!r} on the terminal", lambda: self.shows(text))


class Tunnel:
    """`muster port-forward` from a free port on the wire's loopback."""

    def __init__(self, plane: Plane, service: str, port: int) -> None:
        self.namespace = plane.lab.wire.path
        self.child = plane.world.start("port-forward", plane.command("port-forward", service, f":{port}"), env=plane.environment())
        self.port = int(re.findall(r"127\.0\.0\.1:(\d+)", self.child.line("Forwarding"))[0])

    def connect(self) -> socket.socket:
        [client] = sockets.make(self.namespace)
        client.settimeout(120)
        client.connect(("127.0.0.1", self.port))
        return client


def abort(connection: socket.socket) -> None:
    """Closes with a TCP reset."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def was_reset(connection: socket.socket) -> bool:
    """Reads to the end, and tells a reset from an orderly close."""
    with connection, contextlib.suppress(ConnectionResetError):
        while connection.recv(1 << 20):
            pass
        return False
    return True
