"""Throughput of `muster port-forward` as a ratio to `ssh -L` through a jump host. Run by `tests/lab/bench`.

Both paths go from the wire through the server's machine to a container on the host. Rounds alternate between them."""

import getpass
import os
import shutil
import socket
import statistics
import subprocess
import sys
import threading
import time

import sockets
import wire
from grounds import OneHost
from streams import Tunnel
from world import World, wait_for

INNER, SSH, LOCAL = 5001, 2222, 5002
TARGET = 1.0
PROJECT = "services: {sink: {image: 'lab/busybox:1', command: [sleep, '3600']}}"
BLOCK = os.urandom(1 << 20)


def start_ssh(ground: OneHost, container_ip: str) -> None:
    """sshd on the server's machine and on the host, and a client with OpenSSH's default ciphers."""
    world, folder, sshd = ground.world, ground.world.folder, shutil.which("sshd")
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key"], check=True)
    public = (folder / "key.pub").read_text()
    (folder / "known_hosts").write_text(f"[{wire.CLIENT}]:{SSH},[{ground.host.ip}]:{SSH} {public}")
    (folder / "sshd_config").write_text(
        f"Port {SSH}\nHostKey {folder}/key\nAuthorizedKeysFile {folder}/key.pub\nStrictModes no\nPidFile none\n"
        "UsePAM yes\nPasswordAuthentication no\nKbdInteractiveAuthentication no\n",
    )
    (folder / "ssh_config").write_text(
        f"User {getpass.getuser()}\nPort {SSH}\nIdentityFile {folder}/key\nUserKnownHostsFile {folder}/known_hosts\nBatchMode yes\n",
    )
    serve = ["sh", "-c", f"mkdir -p /run/sshd && exec {sshd} -D -e -f {folder}/sshd_config"]
    for command in (ground.lab.client(*serve), ground.host.command(*serve)):
        world.start("sshd", command).line("Server listening")
    forward = ["-N", "-J", wire.CLIENT, "-L", f"127.0.0.1:{LOCAL}:{container_ip}:{INNER}", ground.host.ip]
    client = world.start("ssh", ground.lab.client("ssh", "-F", folder / "ssh_config", *forward))
    listening = ground.lab.client("ss", "-Hltn", f"sport = {LOCAL}")
    wait_for("the ssh tunnel", lambda: subprocess.run(listening, check=True, capture_output=True).stdout or not client.alive())


def transfer(sender: socket.socket, receiver: socket.socket, size: int) -> float:
    """MB/s of incompressible data."""
    def send() -> None:
        for _ in range(size // len(BLOCK)):
            sender.sendall(BLOCK)

    thread = threading.Thread(target=send)
    buffer, received, begun = bytearray(1 << 20), 0, time.perf_counter()
    thread.start()
    while received < size:
        count = receiver.recv_into(buffer)
        if not count:
            raise ConnectionError("the tunnel closed")
        received += count
    thread.join()
    return size / (time.perf_counter() - begun) / 1e6


def main() -> None:
    if not shutil.which("sshd") or not shutil.which("ssh"):
        print("skipped: tunnel: install openssh-server and openssh-client")
        return
    rounds, size = (5, 32 << 20) if "--quick" in sys.argv else (15, 128 << 20)
    with World("bench") as world:
        ground = OneHost(world, os.environ["LAB_ENGINE"])
        ground.plane.deployed("bench", PROJECT)
        container = ground.one("bench", "sink")
        server = sockets.listen(sockets.namespace_of(ground.host, container), INNER)
        start_ssh(ground, next(iter(container["NetworkSettings"]["Networks"].values()))["IPAddress"])
        paths = []
        for port in (Tunnel(ground.plane, "bench/sink", INNER).port, LOCAL):
            [client] = sockets.make(ground.lab.wire.path)
            client.connect(("127.0.0.1", port))
            paths.append((client, server.accept()[0]))
        print(f"| tunnel, {rounds} paired rounds of {size >> 20} MiB | Muster | ssh -J -L | ratio |\n|---|--:|--:|--:|")
        ratios = []
        for name, sender in (("upload", 0), ("download", 1)):
            rates: list[list[float]] = [[], []]
            for number in range(rounds):
                for path in (0, 1) if number % 2 else (1, 0):
                    rates[path].append(transfer(paths[path][sender], paths[path][1 - sender], size))
            ratios.append(statistics.median(ours / ssh for ours, ssh in zip(*rates, strict=True)))
            print(f"| {name}, MB/s | {statistics.median(rates[0]):,.0f} | {statistics.median(rates[1]):,.0f} | {ratios[-1]:.2f} |")
        print(f"\nthroughput target, ratio >= {TARGET}: {'met' if min(ratios) >= TARGET else 'MISSED'}")


if __name__ == "__main__":
    main()
