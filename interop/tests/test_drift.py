"""Drift against the real Collector: each file of ../configs is in sync, and a local change to it is reported as drift.

A file starts with two comments: `# change:` is a YAML overlay, and `# drift:` lists the paths that it makes drift.
"""

import os
import pathlib
import signal
import socket
from collections.abc import Callable
from typing import Any

import peers
from muster import Muster
from world import FULL, INTEROP, Shared, World, check, descendants, equal, wait_for

# Only the full suite runs the other files.
USUAL = ("environment", "getting_started")
FILES = sorted(INTEROP.glob("configs/*.yaml")) if FULL else [INTEROP / f"configs/{name}.yaml" for name in USUAL]

server = Shared(Muster)


class Supervised:
    """A supervised Collector that has applied these files, with a local overlay on top of them."""

    def __init__(self, world: World, name: str, files: dict[str, str], local: str = "{}") -> None:
        self.server, self.name = server.get(), name
        self.overlay = world.folder / "local.yaml"
        self.overlay.write_text("{}")
        # Exporters point at a port that this test holds without listening on it.
        sink = socket.socket()
        sink.bind(("127.0.0.1", 0))
        world.later(sink.close)
        env = {"SINK": f"127.0.0.1:{sink.getsockname()[1]}", "WORK": str(world.folder)}
        listed = [{"name": file, "body": body} for file, body in files.items()]
        self.server.api("POST", "/api/v1/configs", {"name": name, "files": listed})
        self.child = peers.supervisor(world, self.server.url("ws"), self.server.enrolment, name, overlay=self.overlay, env=env)
        # A supervisor can lose an offer that arrives before it has started its first Collector.
        self.uid = self.server.until(name, "to be healthy", lambda agent: agent["healthy"], 120)["instance_uid"]
        self.overlay.write_text(local)
        new = {"config": name, "selector": f"service.name={name}", "strategy": {"soak_seconds": 0, "on_failure": "pause"}}
        self.server.api("POST", "/api/v1/assignments", new)

    def until(self, state: str, paths: list[str]) -> str:
        """Waits for this state with drift at exactly these paths; returns the effective configuration."""
        def probe() -> str:
            detail: dict[str, Any] = self.server.detail(self.uid)
            check(detail["drift"] is not None, "nothing was compared")
            found = sorted(drift["path"] for drift in detail["drift"])
            equal((detail["config"]["state"], found), (state, sorted(paths)), f"{detail['config']} {detail['drift']}")
            effective = "".join(file["body"] for file in detail["effective_config"]["files"])
            # Until the Collector reports, the supervisor sends its own merge, which lacks command-line settings.
            check("level: None" in effective, "the report is not the Collector's own")
            return effective
        return wait_for(f"{self.name} to be {state}", probe, 60, pause=0.2)

    def change(self, overlay: str) -> None:
        """Edits the local file and reloads the Collector without the supervisor's knowledge."""
        self.overlay.write_text(overlay)
        (collector,) = descendants(self.child.pid)
        os.kill(collector, signal.SIGHUP)


def test_collector_is_in_sync_until_it_is_changed(world: World, path: pathlib.Path) -> None:
    change, drift, body = path.read_text().split("\n", 2)
    run = Supervised(world, path.stem, {"collector.yaml": body})
    run.until("in sync", [])
    run.change(change.removeprefix("# change: "))
    run.until("drifted", drift.removeprefix("# drift: ").split())


def variant(path: pathlib.Path) -> Callable[[World], None]:
    def run(world: World) -> None:
        test_collector_is_in_sync_until_it_is_changed(world, path)
    run.__name__ = f"{test_collector_is_in_sync_until_it_is_changed.__name__}[{path.stem}]"
    return run


test_collector_is_in_sync_until_it_is_changed.variants = [variant(path) for path in FILES]


def test_collector_is_in_sync_with_overlays_and_the_unnamed_file_wins(world: World) -> None:
    files = {
        "": "processors::batch::timeout: 7s",
        "a.yaml": "exporters::nop:\nservice:\n  pipelines:\n    logs::exporters: [nop]\n    logs::processors: [batch]",
        "z.json": '{"processors": {"batch": {"timeout": "9s"}}}',
    }
    local = "receivers::nop:\nservice::pipelines::logs::receivers: [nop]"
    effective = Supervised(world, "overlays", files, local).until("in sync", [])
    check("timeout: 7s" in effective, f"the unnamed file is merged last: {effective}")
