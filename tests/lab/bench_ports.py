"""Throughput of a published port as a ratio to `docker run -p`, from a client on the wire, and of a stable service
address as a ratio to a direct connection. Run by `tests/lab/bench`.

One thread drives both ends. Short rounds alternate between the two ports, so that other load affects both alike."""

import contextlib
import os
import socket
import statistics
import sys
import time
from collections.abc import Callable

import sockets
from grounds import OneHost
from world import World, check

OURS, DOCKERS, INNER = 8081, 8082, 5001
TARGET = 0.9
BYTES, CONNECTIONS = 8 << 20, 20
PROJECT = f"""services:
  sink: {{image: 'lab/busybox:1', command: [sleep, '3600'], ports: ['{OURS}:{INNER}']}}
  client: {{image: 'lab/busybox:1', command: [sleep, '3600']}}
"""


class Port:
    def __init__(self, client: str, address: tuple[str, int], server: socket.socket) -> None:
        self.wire, self.address, self.server = client, address, server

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


def table(title: str, baseline: str, ports: list[Port], rounds: int) -> float:
    """Returns the ratio of the throughputs."""
    print(f"| {title}, {rounds} paired rounds | Muster | {baseline} | ratio |\n|---|--:|--:|--:|")
    ratio = compare("TCP throughput, Gbit/s", Port.throughput, ports, rounds)
    compare("TCP connections per second", Port.connections, ports, rounds)
    print()
    return ratio


def main() -> None:
    engine, rounds = os.environ["LAB_ENGINE"], 20 if "--quick" in sys.argv else 400
    with World("bench") as world:
        ground = OneHost(world, engine)
        ground.plane.deployed("bench", PROJECT)
        ground.host.run("docker", "run", "-d", "--name", "baseline", "-p", f"{DOCKERS}:{INNER}", "lab/busybox:1", "sleep", "3600")
        host, wire, sink = ground.host, ground.lab.wire.path, ground.one("bench", "sink")
        ours, dockers = (sockets.listen(sockets.namespace_of(host, it), INNER) for it in (sink, host.engine.inspect("baseline")))
        ports = [Port(wire, (host.ip, OURS), ours), Port(wire, (host.ip, DOCKERS), dockers)]
        ratio = table(f"published port, engine {engine}", "docker run -p", ports, rounds)
        print(f"throughput target, ratio >= {TARGET}: {'met' if ratio >= TARGET else 'MISSED'}\n")
        client = sockets.namespace_of(host, ground.one("bench", "client"))
        stable = ground.inside("bench", "client", "nslookup", "-type=a", "sink.").split()[-1]
        [direct] = (it["IPAddress"] for it in sink["NetworkSettings"]["Networks"].values())
        check(stable != direct, "the service has no stable address")
        for bridged in "01":
            host.run("sysctl", "-w", f"net.bridge.bridge-nf-call-iptables={bridged}")
            ports = [Port(client, (address, INNER), ours) for address in (stable, direct)]
            table(f"stable address, bridge-nf-call-iptables={bridged}", "direct", ports, rounds)


if __name__ == "__main__":
    main()
