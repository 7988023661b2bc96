"""Which tests belong to a shard, and when each one starts."""

import argparse
import collections
import concurrent.futures
import pathlib
import re
import time
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple, TypeVar

Test = TypeVar("Test")
Result = TypeVar("Result")
SAMPLE_SECONDS = 2.0


class Shard(NamedTuple):
    """A test's shard depends only on its name."""

    number: int
    total: int

    @classmethod
    def parse(cls, text: str) -> "Shard":
        found = re.fullmatch(r"(\d+)/(\d+)", text)
        if not found or not 1 <= int(found[1]) <= int(found[2]):
            raise argparse.ArgumentTypeError(f"expected K/N with K from 1 to N, got {text}")
        return cls(int(found[1]), int(found[2]))

    def has(self, name: str) -> bool:
        return zlib.crc32(name.encode()) % self.total == self.number - 1


def cpu_ticks() -> tuple[int, int]:
    """The machine's idle and total CPU time."""
    ticks = [int(it) for it in pathlib.Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3], sum(ticks)


class Cpu:
    def __init__(self) -> None:
        self.since, (self.idle, self.total) = time.monotonic(), cpu_ticks()

    def has_room(self) -> bool:
        """Whether a third of the CPU time of the last sample was idle. True at most once for each sample."""
        if time.monotonic() - self.since < SAMPLE_SECONDS:
            return False
        idle, total = self.idle, self.total
        self.since, (self.idle, self.total) = time.monotonic(), cpu_ticks()
        return 3 * (self.idle - idle) > self.total - total


def results(run: Callable[[Test], Result], tests: Iterable[Test], workers: int, has_room: Callable[[], bool]) -> Iterator[Result]:
    """Runs `workers` tests at a time, in order. Many wait for real timers, so up to half as many again start while there is room."""
    waiting, most = collections.deque(tests), workers + workers // 2
    running: set[concurrent.futures.Future[Result]] = set()
    with concurrent.futures.ThreadPoolExecutor(most) as pool:
        while waiting or running:
            wanted = max(workers, min(len(running) + has_room(), most))
            while waiting and len(running) < wanted:
                running.add(pool.submit(run, waiting.popleft()))
            done, running = concurrent.futures.wait(running, 0.2, concurrent.futures.FIRST_COMPLETED)
            yield from (it.result() for it in done)
