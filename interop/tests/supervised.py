"""`muster supervisor` on the opamp-go server, with a Collector pipeline whose deliveries can be observed."""

import hashlib
import json
import os
import pathlib
import signal
import subprocess
import time
from collections.abc import Callable, Sequence

import peers
from client_harness import Json, b64
from muster import binary
from world import BIN, ROOT, Child, World, check, descendants, equal, identity, wait_for

# Keeps the Collector's own metrics off the fixed port 8888.
NO_METRICS = "yaml:{service: {telemetry: {metrics: {level: none}}}}"
# For both supervisors. Given a local file, the upstream one starts the Collector even without a pipeline.
PORTABLE = {"agent": {"bootstrap_timeout": "30s", "config_files": [], "args": ["--set=service.telemetry.metrics.level=none"]}}


def fixed_port() -> int:
    """A free port below the ephemeral range, so that no connection takes it while its listener restarts."""
    return int(peers.free_port())


def old_collector() -> pathlib.Path:
    """Builds the oldest supported Collector, which takes minutes the first time."""
    subprocess.run([ROOT / "interop/old-collector/build"], check=True, timeout=3600)
    return pathlib.Path(BIN / "collector-old")


def script(path: pathlib.Path, body: str) -> str:
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)
    return str(path)


def merged(base: Json, changes: Json) -> Json:
    both = {key: merged(base[key], value) for key, value in changes.items() if isinstance(base.get(key), dict) and isinstance(value, dict)}
    return base | changes | both


def start_supervisor(
    world: World, config: pathlib.Path, env: Json | None = None, wrapper: Sequence[str] = (), program: pathlib.Path | None = None,
) -> Child:
    """Runs as the user of the tests, who can read the temporary directory."""
    return world.start("supervisor", [*wrapper, program or binary(), "supervisor", "--config", config, "--user", os.getuid()], env=env)


class Pipeline:
    """Reads a log file and writes it, tagged with the revision's name, to another file."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.input, self.output = folder / "input.log", folder / "output.json"
        self.input.touch()
        self.output.touch()

    def config(self, revision: str, **changes: Json) -> Json:
        receiver = {"include": [str(self.input)], "start_at": "beginning", "poll_interval": "50ms", "attributes": {"revision": revision}}
        return merged({
            "receivers": {"file_log": receiver},
            "exporters": {"file": {"path": str(self.output), "flush_interval": "50ms", "append": True}},
            "service": {"pipelines": {"logs": {"receivers": ["file_log"], "exporters": ["file"]}}},
        }, changes)

    def delivers(self, revision: str) -> None:
        marker = f"marker-{time.monotonic_ns()}"
        with self.input.open("a") as file:
            file.write(marker + "\n")
        tag = json.dumps({"stringValue": revision}, separators=(",", ":"))
        wait_for(f"a delivery by {revision}", lambda: any(marker in line and tag in line for line in self.output.read_text().splitlines()))


class Supervised:
    """Observations come from the server and from the process table."""

    def __init__(self, world: World, settings: Json | None = None, scheme: str = "ws", start: bool = True) -> None:
        self.world, self.server, self.pipeline = world, peers.GoServer(world), Pipeline(world.folder)
        self.storage, self.file = world.folder / "storage", world.folder / "supervisor.yaml"
        self.settings = merged({
            "server": {"endpoint": self.server.url(scheme)},
            "capabilities": {"accepts_remote_config": True, "accepts_restart_command": True, "reports_available_components": True},
            "agent": {"executable": str(BIN / "collector"), "config_files": [NO_METRICS], "config_apply_timeout": "1s"},
            "storage": {"directory": str(self.storage)},
        }, settings or {})
        self.file.write_text(json.dumps(self.settings))
        if start:
            self.start()

    def start(self, env: Json | None = None) -> Json:
        """Returns the first report."""
        seen = len(self.server.messages())
        self.child = start_supervisor(self.world, self.file, env)
        return wait_for("a first report", lambda: [it for it in self.server.messages()[seen:] if "sequenceNum" not in it])[0]

    def send(self, **message: object) -> None:
        self.server.child.tell("send " + json.dumps(message))

    def received(self, field: str, since: int = 0) -> list[Json]:
        return [message[field] for message in self.server.messages()[since:] if field in message]

    def latest(self, field: str, condition: Callable[[Json], object] = lambda _: True) -> Json:
        def probe() -> list[Json]:
            last = self.received(field)[-1:]
            check(last and condition(last[0]), f"the last one is {str(last)[:1500]}")
            return last

        return wait_for(f"a matching {field}", probe)[0]

    def offer(self, config: Json | str) -> str:
        """Returns the hash."""
        text = config if isinstance(config, str) else json.dumps(config)
        self.server.offer(text)
        return b64(hashlib.sha256(text.encode()).digest())

    def outcome(self, digest: str, want: str) -> str:
        """Waits for the final status of an offer, and returns its error."""
        status = self.latest("remoteConfigStatus", lambda it: it.get("lastRemoteConfigHash") == digest and "APPLYING" not in it["status"])
        equal(status["status"], f"RemoteConfigStatuses_{want}", f"status ({status})")
        return status.get("errorMessage", "")

    def applies(self, config: Json | str) -> None:
        self.outcome(self.offer(config), "APPLIED")

    def fails(self, config: Json | str, *causes: str) -> None:
        error = self.outcome(self.offer(config), "FAILED")
        check(all(cause in error for cause in causes), f"{causes} in {error!r}")

    def runs(self, revision: str) -> None:
        self.applies(self.pipeline.config(revision))
        self.pipeline.delivers(revision)

    def processes(self) -> dict[int, str]:
        return {pid: born for pid, born in descendants(self.child.pid).items() if born}

    def kill(self) -> None:
        """SIGKILL for the supervisor alone. Everything below it must end by itself."""
        left = self.processes()
        self.child.kin.update(left)
        self.child.signal(signal.SIGKILL)
        self.child.process.wait()
        wait_for("no orphan", lambda: all(identity(pid) != born for pid, born in left.items()))
