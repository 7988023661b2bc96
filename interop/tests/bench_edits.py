"""How many everyday edits the gates stop, and how long the harmless ones take.

Usage: python3 interop/tests/bench_edits.py [--upstream] [--harmless] [EDIT...]; the binary is MUSTER_BIN.
"""

import statistics
import sys

from edits import HARMFUL, HARMLESS
from nodes import measure
from world import World


def main() -> None:
    known = HARMLESS if "--harmless" in sys.argv else HARMFUL | HARMLESS
    chosen = {name: known[name] for name in sys.argv[1:] if not name.startswith("--")} or known
    with World("edits") as world:
        results = measure(world, chosen, "--upstream" in sys.argv)
    harmful, harmless = ([results[name] for name in kind if name in results] for kind in (HARMFUL, HARMLESS))
    print(f"harmful: {sum(it.is_caught for it in harmful)} of {len(harmful)} named in the plan or stopped at the first stage")
    if harmless:
        print(f"harmless: {sum(it.is_stopped for it in harmless)} of {len(harmless)} stopped, p50 {statistics.median(it.seconds for it in harmless):.0f} s")


if __name__ == "__main__":
    main()
