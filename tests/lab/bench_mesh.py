"""TCP throughput between containers on two hosts, through the mesh and through wireguard-go. Run by `tests/lab/bench`.

Each side has a lab of its own with the same firewall. Rounds alternate, so that other load affects both alike."""

import contextlib
import json
import os
import socket
import statistics
import sys
import threading
import time

import sockets
from cluster import Cluster
from underlay import use_wireguard_go
from world import World

TARGET, PORT = 0.8, 5001


class Pair:
    def __init__(self, world: World, *, baseline: bool) -> None:
        cluster = Cluster(world, 2, os.environ["LAB_ENGINE"])
        idle = {"image": "lab/busybox:1", "command": ["sleep", "3600"]}
        services = {host.name: {**idle, "x-muster": {"placement": {"host": host.name}}} for host in cluster.hosts}
        cluster.plane.deployed("bench", json.dumps({"services": services}))
        cluster.until_meshed()
        self.backend = cluster.mesh()["h1"]["backend"]
        [network] = cluster.one("bench", "h2")[1]["NetworkSettings"]["Networks"].values()
        self.client, self.address = cluster.namespace("bench", "h1"), (network["IPAddress"], PORT)
        self.server = sockets.listen(cluster.namespace("bench", "h2"), PORT)
        # The first connection also waits until both hosts have their rules.
        self.throughput(0.2)
        if baseline:
            use_wireguard_go(cluster, *cluster.hosts)

    def throughput(self, seconds: float) -> float:
        """Mbit/s of one connection."""
        [client] = sockets.make(self.client)
        client.connect(self.address)
        sender = threading.Thread(target=send, args=(self.server.accept()[0],))
        sender.start()
        with client:
            buffer, received, begun = bytearray(1 << 20), 0, time.perf_counter()
            while (elapsed := time.perf_counter() - begun) < seconds:
                received += client.recv_into(buffer)
        sender.join()
        return received * 8 / elapsed / 1e6


def send(connection: socket.socket) -> None:
    """Sends until the peer closes the connection."""
    connection.settimeout(20)
    data = bytes(1 << 20)
    with connection, contextlib.suppress(OSError):
        while True:
            connection.sendall(data)


def main() -> None:
    rounds, seconds = (3, 0.5) if "--quick" in sys.argv else (10, 2.0)
    with World("mesh") as first, World("wireguard-go") as second:
        ours, theirs = Pair(first, baseline=False), Pair(second, baseline=True)
        results = [(ours.throughput(seconds), theirs.throughput(seconds)) for _ in range(rounds)]
    medians = " | ".join(f"{statistics.median(side):,.0f}" for side in zip(*results, strict=True))
    ratio = statistics.median(a / b for a, b in results)
    print(f"| mesh, {rounds} paired rounds | Muster ({ours.backend}) | wireguard-go | ratio |\n|---|--:|--:|--:|")
    print(f"| TCP throughput, Mbit/s | {medians} | {ratio:.2f} |")
    print(f"\nthroughput target, ratio >= {TARGET}: {'met' if ratio >= TARGET else 'MISSED'}")


if __name__ == "__main__":
    main()
