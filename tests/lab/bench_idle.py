"""The bytes that a host sends to a mesh peer while no container does. Run by `tests/lab/bench`."""

import os
import socket
import sys
import time

from cluster import Cluster
from underlay import PORT, Capture
from world import World, check

TARGET = 60
# Ethernet, IPv4 and UDP.
HEADERS = 14 + 20 + 8


def is_mesh(frame: bytes) -> bool:
    return frame[12:14] == b"\x08\x00" and frame[23] == socket.IPPROTO_UDP and int.from_bytes(frame[36:38]) == PORT


def main() -> None:
    # Long enough for two full-size probes and three handshakes.
    seconds = 20 if "--quick" in sys.argv else 380
    with World("idle") as world:
        cluster = Cluster(world, 2, os.environ["LAB_ENGINE"])
        cluster.until_meshed()
        capture = Capture(world, cluster.hosts[0])
        time.sleep(seconds)
        sizes = [len(frame) for frame in list(capture.frames) if is_mesh(frame)]
        check(sizes, "no mesh packet was captured")
        cluster.until_meshed()
    # The capture has the packets of both hosts.
    payload, frames = (total / 2 / seconds for total in (sum(sizes) - HEADERS * len(sizes), sum(sizes)))
    print(f"| idle mesh, {seconds} s | bytes per second to one peer | target |\n|---|--:|---|")
    print(f"| WireGuard packets | {payload:.0f} | <= {TARGET}: {'met' if payload <= TARGET else 'MISSED'} |")
    print(f"| with Ethernet, IP and UDP headers | {frames:.0f} | |")


if __name__ == "__main__":
    main()
