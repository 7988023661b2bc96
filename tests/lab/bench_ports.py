"""Throughput of a published port as a ratio to `docker run -p`, from a client on the wire. Run by `tests/lab/bench`.

One thread drives both ends. Short rounds alternate between the two ports, so that other load affects both alike."""

import contextlib
import os
import statistics
import sys
import time
from collections.abc import Callable

import sockets
from grounds import OneHost
from world import World

OURS, DOCKERS, INNER = 8081, 8082, 5001
TARGET = 0.9
BYTES, CONNECTIONS = 8 << 20, 20
PROJECT = f"services: {{sink: {{image: 'lab/busybox:1', command: [sleep, '3600'], ports: ['{OURS}:{INNER}']}}}}"


class Port:
    def __init__(self, ground: OneHost, container: str, port: int) -> None:
        self.wire, self.address = ground.lab.wire.path, (ground.host.ip, port)
        self.server = sockets.listen(sockets.namespace_of(ground.host, ground.host.engine.inspect(container)), INNER)

    def throughput(self) -> float:
        """Gbit/s from the container to the client."""
        [client] = sockets.make(self.wire)
        client.connect(self.address)
        with client, self.server.accept()[0] as sender:
            sender.setblocking(False)
            buffer, received, begun = bytearray(256 << 10), 0, time.perf_counter()
            while received < BYTES:
                with contextlib.suppress(BlockingIOError):
                    sender.send(buffer)
                received += client.recv_into(buffer)
            return received * 8 / (time.perf_counter() - begun) / 1e9

    def connections(self) -> float:
        """Connections opened and closed per second."""
        clients = sockets.make(self.wire, count=CONNECTIONS)
        begun = time.perf_counter()
        for client in clients:
            with client:
                client.connect(self.address)
                self.server.accept()[0].close()
        return CONNECTIONS / (time.perf_counter() - begun)


def compare(name: str, measure: Callable[[Port], float], ports: list[Port], rounds: int) -> float:
    """Prints a row with the median of each side and of the rounds' ratios, and returns the latter."""
    results: dict[Port, list[float]] = {port: [] for port in ports}
    for number in range(rounds):
        for port in ports if number % 2 else reversed(ports):
            results[port].append(measure(port))
    ours, dockers = results.values()
    ratio = statistics.median(a / b for a, b in zip(ours, dockers, strict=False))
    print(f"| {name} | {statistics.median(ours):,.1f} | {statistics.median(dockers):,.1f} | {ratio:.2f} |")
    return ratio


def main() -> None:
    engine, rounds = os.environ["LAB_ENGINE"], 20 if "--quick" in sys.argv else 400
    with World("bench") as world:
        ground = OneHost(world, engine)
        ground.plane.deployed("bench", PROJECT)
        ground.host.run("docker", "run", "-d", "--name", "baseline", "-p", f"{DOCKERS}:{INNER}", "lab/busybox:1", "sleep", "3600")
        ports = [Port(ground, ground.one("bench", "sink")["Id"], OURS), Port(ground, "baseline", DOCKERS)]
        print(f"| published port, engine {engine}, {rounds} paired rounds | Muster | docker run -p | ratio |\n|---|--:|--:|--:|")
        ratio = compare("TCP throughput, Gbit/s", Port.throughput, ports, rounds)
        compare("TCP connections per second", Port.connections, ports, rounds)
        print(f"\nthroughput target, ratio >= {TARGET}: {'met' if ratio >= TARGET else 'MISSED'}")


if __name__ == "__main__":
    main()
