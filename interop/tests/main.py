"""Runs every function test_… of the files test_*.py, and says `N passed, N failed` at the end. Start it by ../run, or by
tests/lab/run for those of another folder.

Each takes a World, and its name is the sentence that it proves. Several run at once: they mostly wait for each other's
processes, and the machine of CI has two cores. A function with `variants` is run once for each of them.
"""

import argparse
import importlib
import os
import pathlib
import signal
import sys
import time
import traceback

import schedule
import time_limit
import world
from world import HERE, World


def options():
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("--from", dest="folder", type=pathlib.Path, default=HERE)
    parser.add_argument("--workers", type=int, default=6)
    parser.add_argument("--shard", type=schedule.Shard.parse, default="1/1", metavar="K/N")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--without", action="append", default=[], metavar="WORD")
    parser.add_argument("words", nargs="*")
    return parser.parse_args()


def able(module):
    """A module can have a function `unready`, which says what its tests lack, or None."""
    reason = getattr(module, "unready", lambda: None)()
    if reason:
        print(f"left out {module.__name__}: {reason}", file=sys.stderr)
        if os.environ.get("CI"):
            sys.exit("a skipped test is a failure in CI")
    return not reason


def load(folder):
    if folder != HERE:
        sys.path.insert(0, str(folder))
    modules = [module for path in sorted(folder.glob("test_*.py")) if able(module := importlib.import_module(path.stem))]
    found = [f for module in modules for name, f in vars(module).items() if name.startswith("test_") and callable(f)]
    found = [f for f in found if world.FULL or not getattr(f, "full_only", False)]
    tests = [variant for f in found for variant in getattr(f, "variants", [f])]
    return sorted(tests, key=lambda f: (not f.__name__.startswith("test_journey_"), not getattr(f, "long", False)))


def attempt(function, ground):
    try:
        function(ground)
    except world.Failed as failed:
        where = traceback.extract_tb(failed.__traceback__)
        lines = [f"{frame.filename.rpartition('/')[2]}:{frame.lineno}" for frame in where[1:]]
        return f"  {failed}\n  at {' < '.join(reversed(lines))}\n"


def run(function):
    if world.stopping.is_set():
        return function.__name__, 0.0, "  not started", []
    begun = time.monotonic()
    ground = World(function.__name__)
    problem = time_limit.run("the test", time_limit.TEST_SECONDS, lambda: attempt(function, ground))
    if problem:
        problem += ground.tails()
    if cleanup := time_limit.run("the cleanup", time_limit.CLEANUP_SECONDS, ground.close):
        problem = f"{problem}\n{cleanup}" if problem else cleanup
    return function.__name__, time.monotonic() - begun, problem, ground.steps


def main():
    asked = options()
    cases, words = load(asked.folder), asked.words
    chosen = [f for f in cases if not words or any(word in f.__name__ for word in words)]
    chosen = [f for f in chosen if not any(word in f.__name__ for word in asked.without)]
    chosen = [f for f in chosen if asked.shard.has(f.__name__)]
    if asked.list:
        print("\n".join(f.__name__ for f in chosen))
        return 0
    if not chosen:
        print(f"no test holds {' or '.join(words)} in its name (full-only tests need MUSTER_TEST_FULL=1)", file=sys.stderr)
        return 64
    for number in (signal.SIGTERM, signal.SIGINT):  # let each test end its own children
        signal.signal(number, lambda *_: world.stopping.set())
    failed = 0
    begun = time.monotonic()
    try:
        for name, seconds, problem, steps in schedule.results(run, chosen, asked.workers, schedule.Cpu().has_room):
            failed += problem is not None
            print(f"{'FAIL' if problem else 'ok  '} {seconds:6.1f} s  {name}", flush=True)
            for step, took in steps:
                print(f"     {took:6.1f} s    {step}", flush=True)
            if problem:
                print(problem, flush=True)
    finally:
        if cleanup := time_limit.run("the cleanup of shared servers", time_limit.CLEANUP_SECONDS, world.end_shared):
            print(cleanup, flush=True)
    print(f"{(HERE.parent if asked.folder == HERE else asked.folder).name}: {time.monotonic() - begun:.0f} s")
    print(f"{len(chosen) - failed} passed, {failed} failed")
    return 1 if failed or cleanup else 0


if __name__ == "__main__":
    time_limit.exit_runner(main())
