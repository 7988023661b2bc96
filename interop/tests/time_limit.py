"""Timeouts for tests. They share one process and Python cannot kill a thread, so a late thread is interrupted and then abandoned."""

import contextlib
import ctypes
import os
import pathlib
import signal
import sys
import threading
import traceback
from collections.abc import Callable

import world

# In a full run, tests repeat more rounds, and the soak test takes about 45 minutes.
TEST_SECONDS = float(os.environ.get("MUSTER_TEST_TIMEOUT") or (3 * 3600 if world.FULL else 15 * 60))
CLEANUP_SECONDS = 10 * 60
# How long an interrupted thread gets to run its `finally` blocks.
UNWIND_SECONDS = 10

expired = threading.Event()


class Interrupted(Exception):
    """Raised in a thread that has timed out."""


def run(what: str, seconds: float, function: Callable[[], str | None]) -> str | None:
    """Runs `function` in a new thread. Returns the failure that it returns, or a stack trace if it raises or times out."""
    outcome: list[str | None] = []

    def body() -> None:
        try:
            outcome.append(function())
        except BaseException:
            outcome.append(traceback.format_exc())

    thread = threading.Thread(target=body, daemon=True)
    thread.start()
    thread.join(seconds)
    frame = sys._current_frames().get(thread.ident or 0) if thread.is_alive() else None
    if frame is None:
        return outcome[0]
    expired.set()
    stack = "".join(traceback.format_stack(frame))
    interrupt(thread)
    return f"  {what} timed out after {seconds:.0f} s, at:\n{stack}"


def interrupt(thread: threading.Thread) -> None:
    """The exception arrives only when a blocking call returns, so this also kills the commands that the thread waits for."""
    commands = foreground_processes(thread)
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread.ident or 0), ctypes.py_object(Interrupted))
    kill(commands)
    thread.join(UNWIND_SECONDS)


def foreground_processes(thread: threading.Thread) -> dict[int, str | None]:
    """Leaves out servers and lab hosts, which are session leaders: their `World` stops them, and other tests may share them."""
    found: dict[int, str | None] = {}
    with contextlib.suppress(OSError):
        for pid in map(int, pathlib.Path(f"/proc/self/task/{thread.native_id}/children").read_text().split()):
            with contextlib.suppress(ProcessLookupError):
                if os.getsid(pid) != pid:
                    found |= {pid: world.identity(pid), **world.descendants(pid)}
    return found


def kill(processes: dict[int, str | None]) -> None:
    for pid, start_time in processes.items():
        if start_time is not None and world.identity(pid) == start_time:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def exit_runner(code: int) -> None:
    """After a timeout, kills all remaining processes and does not wait for the threads that the test left."""
    if not expired.is_set():
        sys.exit(code)
    kill(world.descendants(os.getpid()))
    sys.stdout.flush()
    os._exit(code)
