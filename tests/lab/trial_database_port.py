"""The upgrade trial's client of PostgreSQL's published port, on another machine."""

import subprocess
import threading

from databases import PASSWORD
from high_availability import postgres_programs
from installation import say
from machines import Host
from world import World, check, equal, wait_for

PORT = 5432


class OutsideClient:
    """Keeps one session busy, and also opens a new one every second."""

    def __init__(self, world: World, host: Host) -> None:
        programs = postgres_programs()
        check(programs, "psql is not installed; run tools/bootstrap lab")
        url = f"postgres://shop:{PASSWORD}@{host.ip}:{PORT}/shop?connect_timeout=10"
        self.psql = host.lab.client(f"{programs}/psql", "--no-psqlrc", "--tuples-only", "--no-align", url)
        wait_for("the database's port", self.connects, pause=0.5)
        # Without a terminal, psql exits when it loses its connection.
        self.session = world.start("psql", self.psql)
        self.attempts: list[bool] = []
        self.done = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()
        world.later(self.done.set)

    def connects(self) -> bool:
        return subprocess.run([*self.psql, "--command", "SELECT 1"], capture_output=True, check=False).returncode == 0

    def run(self) -> None:
        while not self.done.wait(1) and self.session.alive():
            self.session.tell("SELECT pg_backend_pid();")
            self.attempts.append(self.connects())

    def check_unbroken(self) -> None:
        """Ends the client."""
        self.done.set()
        self.thread.join()
        check(self.session.alive(), f"the session has ended:\n{self.session.tail()}")
        wait_for("the session's answers", lambda: len(self.session.lines) >= len(self.attempts), pause=0.2)
        equal(len(set(self.session.lines)), 1, "the number of backends that have answered the session")
        self.session.stop()
        equal(self.attempts.count(False), 0, f"the refused connections among {len(self.attempts)}")
        say(f"the database's port: one session and {len(self.attempts)} new connections, and none failed")
