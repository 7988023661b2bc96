"""Real Collectors under both supervisors in place of the simulator's models, between a source of logs and a backend."""

import contextlib
import gzip
import http.client
import http.server
import json
import os
import pathlib
import re
import signal
import threading
import time
from collections.abc import Sequence

import sockets
import wire
from cluster import Cluster, Json
from delivering import NO_READERS
from muster import binary
from world import BIN, Child, check, parents, wait_for

BACKEND_PORT, RECEIVER_PORT, TAKEN_PORT = 9000, 4317, 8080
RELEASE = re.compile(r"[ab]-(?:base|layer)/[a-z-]+/\d+")
# An exporter delivers if a record that was sent this recently has arrived through it.
DELIVERY_SECONDS = 3


def translate(text: str) -> str:
    """Turns the models' configurations to OTLP/HTTP on loopback, and gives each Collector an address of its own."""
    text = re.sub(r"otlp/(backend|audit|renamed)", r"otlphttp/\1", text)
    text = text.replace("{grpc: ", "{http: ").replace("0.0.0.0:", "${env:ADDRESS}:").replace("nowhere.example.test:4317", "http://127.0.0.1:9")
    endpoint = r'(otlphttp/(\w+): \{endpoint: \\")(\S*)backend\.example\.test:4317'
    text = re.sub(endpoint, rf"\1http://127.0.0.1:{BACKEND_PORT}/${{env:AGENT}}/\2/\3x", text)
    # A renamed exporter has the same settings, so the backend cannot tell it from the original.
    return text.replace("}/renamed/", "}/backend/")


def as_simulated(line: str) -> str:
    """Turns the exporters and addresses that a plan quotes back to those of the models."""
    line = re.sub(rf"http://127\.0\.0\.1:{BACKEND_PORT}/\$\{{env:AGENT\}}/\w+/(\S+\.)?x\b", r"\1backend.example.test:4317", line)
    line = re.sub(r"http://127\.0\.0\.1:9\b", "nowhere.example.test:4317", line)
    return line.replace("${env:ADDRESS}:", "0.0.0.0:").replace("otlphttp/", "otlp/")


class Backend(http.server.ThreadingHTTPServer):
    """Answers 503 to team `a` during its outage, and 401 to a wrong key."""

    def __init__(self) -> None:
        self.is_down = False
        # When the newest record was sent, by agent, exporter and release.
        self.newest: dict[str, float] = {}
        backend = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = gzip.decompress(self.rfile.read(int(self.headers["content-length"]))).decode(errors="replace")
                agent, exporter = self.path.split("/")[1:3]
                status = 503 if backend.is_down and agent.startswith("a") else 200 if self.headers["api-key"].startswith("Valid") else 401
                for sent in re.findall(r"sent at ([\d.]+);", body) if status == 200 else ():
                    line = f"{agent} otlp/{exporter} {(RELEASE.findall(body) or ['-'])[0]}"
                    backend.newest[line] = max(float(sent), backend.newest.get(line, 0))
                self.send_response(status)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", BACKEND_PORT), Handler)


class Agents:
    """Everything runs in the wire's network namespace, so fixed ports are free."""

    def __init__(self, cluster: Cluster) -> None:
        self.world, self.lab, self.plane = cluster.world, cluster.lab, cluster.plane
        self.installed: dict[str, Json] = {}
        self.supervisors: dict[str, Child] = {}
        self.done = threading.Event()
        self.backend: Backend = wire.inside(self.lab.wire.path, Backend)
        threading.Thread(target=self.backend.serve_forever, daemon=True).start()
        threading.Thread(target=wire.inside, args=(self.lab.wire.path, self.send_logs), daemon=True).start()
        taken = sockets.listen(self.lab.wire.path, TAKEN_PORT)
        for closer in (taken.close, self.backend.server_close, self.backend.shutdown, self.done.set):
            self.world.later(closer)

    def send_logs(self) -> None:
        while not self.done.wait(1):
            for agent in list(self.installed.values()):
                record = {"body": {"stringValue": f"sent at {time.monotonic():.3f};"}}
                link = http.client.HTTPConnection(agent["address"], RECEIVER_PORT, timeout=2)
                with contextlib.closing(link), contextlib.suppress(OSError, http.client.HTTPException):
                    body = json.dumps({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]})
                    link.request("POST", "/v1/logs", body, {"content-type": "application/json"})
                    link.getresponse().read()

    def install(self, agent: Json) -> None:
        self.installed[agent["name"]] = {**agent, "address": f"127.0.1.{len(self.installed) + 1}"}
        self.start(agent["name"])

    def start(self, name: str) -> None:
        agent, file = self.installed[name], self.world.folder / f"{name}.yaml"
        is_upstream, authorization = agent["style"] == "Upstream", f"Bearer {agent['token']}"
        # Keeps the Collector off the fixed port 8888. The server's destination for own metrics does that for the upstream supervisor.
        local = [] if is_upstream else [NO_READERS]
        # Each release writes its name into the data, which a comparison would stop for.
        policy: Json = {} if is_upstream else {"allow": {"comparison": False}}
        file.write_text(json.dumps(policy | {
            "server": {"endpoint": self.plane.url("ws"), "headers": {"Authorization": [authorization]}, "tls": {"ca_file": self.plane.ca}},
            "capabilities": {"accepts_remote_config": True, "accepts_restart_command": True},
            "agent": {
                "executable": str(BIN / "collector"), "instance_id": agent["uid"], "bootstrap_timeout": "30s", "config_files": local,
                "env": {"ADDRESS": agent["address"], "AGENT": name, "SSL_CERT_FILE": self.plane.ca, "OTEL_METRIC_EXPORT_INTERVAL": "10000"},
                "description": {"non_identifying_attributes": {"host.name": agent["host"], "supervisor": agent["style"]}},
            },
            "storage": {"directory": str(self.world.folder / f"{name}-storage")},
        }))
        program = [BIN / "opampsupervisor"] if is_upstream else [binary(), "supervisor", "--user", os.getuid()]
        self.supervisors[name] = self.world.start(name, self.lab.client(*program, "--config", file), stop=signal.SIGINT)

    def collectors(self) -> dict[int, tuple[str, list[str]]]:
        """The agent and the arguments of each running Collector, by process ID."""
        table, names, found = parents(), {child.pid: name for name, child in self.supervisors.items()}, {}
        for pid, parent in table.items():
            if name := names.get(parent) or names.get(table.get(parent, 0)):
                with contextlib.suppress(OSError):
                    program, *arguments = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")
                    if program == str(BIN / "collector") and "validate" not in arguments:
                        found[pid] = name, arguments
        return found

    def releases(self) -> list[str]:
        """From the files that the Collectors were started with."""
        lines: set[str] = set()
        for name, arguments in self.collectors().values():
            for argument in arguments:
                with contextlib.suppress(OSError):
                    file = pathlib.Path(argument.removeprefix("--config=").removeprefix("file:"))
                    # A Collector on standby waits at a named pipe. Reading that would take its configuration away.
                    text = file.read_text() if file.is_file() else ""
                    lines.update(f"{name} {release}" for release in RELEASE.findall(text))
        return list(lines)

    def delivered(self) -> list[str]:
        return [line for line, sent in list(self.backend.newest.items()) if time.monotonic() - sent < DELIVERY_SECONDS]

    def act(self, words: Sequence[str]) -> None:
        """Repeats a step that happens outside Muster, and ignores others."""
        match words:
            case ["agent", name, "reboot"]:
                self.supervisors[name].kill()
                self.start(name)
            case ["agent", name, "crash-collector"]:
                before = {pid for pid, (agent, _) in self.collectors().items() if agent == name}
                for pid in before:
                    os.kill(pid, signal.SIGKILL)
                wait_for("the Collector's end", lambda: before.isdisjoint(self.collectors()))
            case ["backend-outage", "a", "20m"]:
                self.backend.is_down = True
            case _:
                check(words[0] not in ("agent", "backend-outage"), f"cannot repeat {words}")
        if words[0] == "agent":
            self.backend.newest.clear()
