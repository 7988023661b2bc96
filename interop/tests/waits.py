"""Times what a person waits for on a small input and on one ten times larger, and prints one Markdown table.

A benchmark calls `Table.time` for each case, once at each size. Words on the command line select the cases whose feature or
interface contains one of them, and `--quick` runs one round.
"""

import dataclasses
import math
import statistics
import sys
import time
from collections.abc import Callable
from typing import Literal

Size = Literal["small", "large"]
SIZES: tuple[Size, ...] = ("small", "large")
Work = Callable[[], object]

# A case repeats until it has run this often or this long.
ROUNDS, SECONDS = 7, 2.0
MAX_GROWTH, MAX_RATIO = 10.0, 2.0


@dataclasses.dataclass(frozen=True)
class Plain:
    """The plain tool that does the same job."""

    name: str
    work: Work


@dataclasses.dataclass
class Row:
    safety: str
    seconds: dict[Size, float] = dataclasses.field(default_factory=dict)
    plain_name: str = ""
    plain_seconds: dict[Size, float] = dataclasses.field(default_factory=dict)
    ratios: dict[Size, float] = dataclasses.field(default_factory=dict)

    def cells(self) -> list[str]:
        times = [duration(self.seconds[size]) if size in self.seconds else "" for size in SIZES]
        growth = ""
        if len(self.seconds) == len(SIZES):
            growth = factor(self.seconds["large"] / self.seconds["small"], MAX_GROWTH)
        plain = ""
        if self.plain_name:
            plain = f"`{self.plain_name}` " + ", ".join(map(duration, self.plain_seconds.values()))
        limit = math.inf if self.safety else MAX_RATIO
        return [*times, growth, plain, ", ".join(factor(ratio, limit) for ratio in self.ratios.values())]


@dataclasses.dataclass(frozen=True)
class Took:
    """Returned by work that times itself, such as the wait for a first line."""

    seconds: float


def seconds(work: Work) -> float:
    began = time.perf_counter()
    result = work()
    return result.seconds if isinstance(result, Took) else time.perf_counter() - began


def duration(value: float) -> str:
    if value >= 1:
        return f"{value:.1f} s"
    return f"{value * 1000:.0f} ms" if value >= 0.01 else f"{value * 1000:.1f} ms"


def factor(value: float, limit: float) -> str:
    return f"**{value:.1f}**" if value > limit else f"{value:.1f}"


class Table:
    def __init__(self, arguments: list[str]) -> None:
        self.words = [word.lower() for word in arguments if not word.startswith("-")]
        self.quick = "--quick" in arguments
        self.rows: dict[tuple[str, str], Row] = {}

    def wants(self, feature: str, interface: str = "") -> bool:
        return not self.words or any(word in f"{feature} {interface}".lower() for word in self.words)

    def time(
        self, feature: str, interface: str, size: Size, work: Work, plain: Plain | None = None,
        *, before: Work | None = None, rounds: int = ROUNDS, safety: str = "",
    ) -> None:
        """Records the median time of `work`, in turns with the plain tool. `before` prepares each round and is not timed.

        `safety` names a deliberate wait that the time includes, which puts the row into a table of its own.
        """
        if not self.wants(feature, interface):
            return
        ours: list[float] = []
        theirs: list[float] = []
        while len(ours) < (1 if self.quick else rounds) and sum(ours) + sum(theirs) < SECONDS:
            if before:
                before()
            ours.append(seconds(work))
            if plain:
                theirs.append(seconds(plain.work))
        row = self.rows.setdefault((feature, interface), Row(safety))
        row.seconds[size] = statistics.median(ours)
        if plain:
            row.plain_name = plain.name
            row.plain_seconds[size] = statistics.median(theirs)
            row.ratios[size] = statistics.median(a / b for a, b in zip(ours, theirs, strict=True))
        print(f"{feature} ({interface}, {size}): {duration(row.seconds[size])}", file=sys.stderr, flush=True)

    def print(self) -> None:
        """Prints the rows. Bold marks growth above ten, and more than twice the plain tool's time."""
        head = "| Feature | Interface | Small | Large | Growth | Plain tool | Ratio |"
        rule = "|---|---|--:|--:|--:|---|--:|"
        waits, safety_waits = [], []
        for (feature, interface), row in self.rows.items():
            line = "| " + " | ".join([feature, interface, *row.cells()]) + " |"
            if row.safety:
                safety_waits.append(f"{line} {row.safety} |")
            else:
                waits.append(line)
        if waits:
            print(head, rule, *waits, sep="\n")
        if safety_waits:
            print("", f"{head} Waits for safety |", f"{rule}---|", *safety_waits, sep="\n")
