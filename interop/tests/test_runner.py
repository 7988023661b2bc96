"""The runner's shards, its scheduling and its report of a journey."""

import subprocess
import sys
import threading

import schedule
from world import HERE, check, equal

JOURNEY = """
from journey import follow
from world import check
def first_step(_): pass
def second_step(_): check(False, "the cause")
def third_step(_): pass
def test_steps(world): follow(world, None, first_step, second_step, third_step)
"""


def runner(world, source, *flags):
    (world.folder / "test_example.py").write_text(source)
    return subprocess.run([sys.executable, "-B", HERE / "main.py", "--from", world.folder, *flags], capture_output=True, text=True, timeout=120)


def test_runner_puts_each_test_in_one_shard_whatever_other_tests_exist(world):
    def shard(names, text):
        return runner(world, "".join(f"def {it}(world): pass\n" for it in names), "--list", "--shard", text)

    names = [f"test_{number}" for number in range(10, 40)]
    shards = [shard(names, f"{number}/3").stdout.split() for number in (1, 2, 3)]
    check(all(shards), f"an empty shard in {shards}")
    equal(sorted(sum(shards, [])), names, "the tests of all shards")
    equal(shard(names[1:], "2/3").stdout.split(), [it for it in shards[1] if it != names[0]], "a shard after a test is deleted")
    equal([shard(names, it).returncode for it in ("0/3", "4/3", "3")], [2] * 3, "exit codes for shards that do not exist")


def test_runner_names_the_step_at_which_a_journey_fails(world):
    done = runner(world, JOURNEY)
    equal(done.returncode, 1, "the exit code")
    check(all(it in done.stdout for it in ("  first step", "FAILED: second step", "the cause")) and "third" not in done.stdout, done.stdout)


def test_runner_starts_more_tests_only_while_the_cpu_has_room(_world):
    def started(workers, room):
        """How many of eight tests run at once."""
        release, answers, threads = threading.Event(), [room] * 6, set()

        def has_room():
            if not answers:
                release.set()
            return bool(answers) and answers.pop()

        def run(number):
            if not release.is_set():
                threads.add(threading.get_ident())
            release.wait()
            return number

        equal(sorted(schedule.results(run, range(8), workers, has_room)), list(range(8)), "the results")
        return len(threads)

    equal([started(4, room=False), started(4, room=True), started(1, room=True)], [4, 6, 1], "tests at once")
