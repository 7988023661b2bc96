"""No change stops a pipeline that its plan did not name, with real Collectors under both supervisors."""

import http.server
import json
import re
import subprocess
import threading
from collections import Counter

from listening import HttpServer
from muster import Muster, binary
from supervised import start_supervisor
from test_layers import start_collectors
from test_rollouts import Operator
from world import BIN, World, check, equal, starts_first, wait_for

NAMES = ["ours", "upstream"]
# A Collector sends its backlog before it exits, and the upstream supervisor fails a restart that takes five seconds.
NO_BACKLOG = {"sending_queue": {"enabled": False}, "retry_on_failure": {"enabled": False}}


class Backend(HttpServer):
    """Counts accepted requests and log records by agent and exporter."""

    def __init__(self, world: World) -> None:
        self.requests, self.records, self.status = Counter(), 0, 200
        backend = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body, status = self.rfile.read(int(self.headers["content-length"])), backend.status
                if status == 200:
                    backend.requests[tuple(self.path.split("/")[1:3])] += 1
                    backend.records += body.count(b"a-record")
                self.send_response(status)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        world.later(self.shutdown)

    def exporter(self, name: str) -> dict:
        return {"endpoint": f"http://127.0.0.1:{self.server_port}/${{attr:service.name}}/{name}", "compression": "none"}


class Fleet(Operator):
    """Each pipeline metrics/NAME has its own exporter, so the backend sees which ones run."""

    def __init__(self, world: World) -> None:
        super().__init__(world, Muster(world))
        self.backend, self.uids = Backend(world), start_collectors(world, self.server)

    def write(self, name: str, pipelines: list[str], sections: dict) -> None:
        lists = {"receivers": ["hostmetrics"], "processors": ["batch"] if name != "base" else []}
        (self.world.folder / f"{name}.yaml").write_text(json.dumps({
            "exporters": {f"otlphttp/{it}": self.backend.exporter(it) | NO_BACKLOG for it in pipelines},
            "service": {"pipelines": {f"metrics/{it}": {**lists, "exporters": [f"otlphttp/{it}"]} for it in pipelines}},
            **sections,
        }))

    def until_running(self, pipelines: set[str]) -> None:
        """Waits until both Collectors deliver from exactly these pipelines."""
        wanted = {(name, it) for name in NAMES for it in pipelines}

        def delivers() -> bool:
            before = self.backend.requests.copy()
            wait_for("data", lambda: all(self.backend.requests[key] > before[key] + 2 for key in wanted), 60)
            return set(self.backend.requests - before) == wanted

        wait_for(f"data from only {pipelines}", delivers, 60)


def stopped(plan: str) -> set[str]:
    return set(re.findall(r"the pipeline metrics/(\w+) stops(?! sending| receiving)", plan))


@starts_first
def test_no_removal_rollback_label_or_restore_stops_a_pipeline_that_its_plan_did_not_name(world: World) -> None:
    fleet = Fleet(world)
    server, backup = fleet.server, world.folder / "backup"
    receivers = {"receivers": {"hostmetrics": {"collection_interval": "500ms", "scrapers": {"load": {}}}}}
    fleet.write("base", ["main"], receivers)
    fleet.write("shop", ["shop"], {"processors": {"batch": {"timeout": "50ms"}}})
    fleet.write("audit", ["audit"], {})
    fleet.cli("configs apply -f base.yaml -f shop.yaml -f audit.yaml")
    fleet.cli("labels apply --all audit=yes --yes")
    fleet.cli("assignments create base --all --batch 100 --on-failure pause --yes")
    fleet.cli("assignments create shop --layer --all --batch 100 --on-failure pause --yes --wait")
    check("Validated by" in fleet.cli("configs check -f audit.yaml --on service.name=ours"), "a layer is checked as merged")
    fleet.cli(f"backup --data-dir {server.data} --to {backup}")
    fleet.write("base", ["main", "extra"], receivers)
    fleet.cli("configs apply -f base.yaml")
    fleet.cli("assignments create audit --layer -l audit=yes --batch 100 --on-failure pause --yes")
    fleet.cli("assignments set-revision base 2 --batch 100 --yes --wait")
    running = {"main", "extra", "shop", "audit"}
    fleet.until_running(running)

    # The layer audit needs the processor of shop.
    plan = fleet.cli("assignments rm shop --clear --dry-run")
    check(plan.startswith("! invalid merge: the processor batch is used but not defined (2 agents"), plan)
    fleet.cli("assignments rm shop --clear --yes")
    wait_for("the hold", lambda: "2 agents" in fleet.cli("holds"), pause=0.3)
    fleet.until_running(running)

    for command, lost in [("labels apply --all audit-", {"audit", "shop"}), ("assignments rollback base", {"extra"})]:
        equal(stopped(fleet.cli(f"{command} --dry-run")), lost, f"the plan of {command}")
        fleet.cli(f"{command} --yes")
        running -= lost
        fleet.until_running(running)
        for name in NAMES:
            server.until(name, "in sync", lambda it: it["config"]["state"] == "in sync", 60)
    fleet.cli("assignments set-revision base 2 --batch 100 --yes --wait")
    fleet.until_running({"main", "extra"})

    server.child.stop()
    old, server.data = server.data, world.folder / "restored"
    restore = [binary(), "restore", "--data-dir", server.data, "--key-file", old / "master.key", backup]
    subprocess.run(restore, check=True, capture_output=True, timeout=60)
    (server.data / "master.key").write_bytes((old / "master.key").read_bytes())
    (server.data / "master.key").chmod(0o600)
    server.start()

    def holds() -> list[dict]:
        return [it for it in server.api("GET", "/api/v1/holds")["items"] if it["kind"] == "agents"]

    wait_for("both agents to be held", lambda: any("2 agents" in it["summary"] for it in holds()), 90, pause=0.3)
    fleet.until_running({"main", "extra"})
    # The agents' effective configurations are stored up to a second after their hold.
    wait_for("the plan of the hold", lambda: equal([stopped("\n".join(it["effects"])) for it in holds()], [{"extra"}], "its losses") or True)
    plan = Operator(world, server).cli("assignments create audit --layer --all --dry-run")
    equal(stopped(plan), {"extra"}, "the plan of a rollout after the restore")


@starts_first
def test_a_collector_keeps_its_queue_through_a_rollout_during_an_outage(world: World) -> None:
    operator, backend, log = Operator(world, Muster(world)), Backend(world), world.folder / "input.log"
    server = operator.server
    (world.folder / "ours.yaml").write_text(json.dumps({
        "server": {"endpoint": server.url("ws"), "headers": {"Authorization": f"Bearer {server.enrolment}"}},
        "capabilities": {"accepts_remote_config": True},
        "agent": {"executable": str(BIN / "collector"), "config_apply_timeout": "1s", "own_metrics_interval": "1s",
                  "description": {"identifying_attributes": {"service.name": "ours"}}},
        "storage": {"directory": str(world.folder / "storage")},
    }))
    start_supervisor(world, world.folder / "ours.yaml")
    server.until("ours", "connected", lambda it: it["state"] == "connected", 90)
    retry = {"retry_on_failure": {"initial_interval": "200ms", "max_interval": "500ms"}}
    config = json.dumps({
        "receivers": {"file_log": {"include": [str(log)], "poll_interval": "100ms"}},
        "exporters": {"otlp_http": backend.exporter("logs") | retry},
        "service": {"pipelines": {"logs": {"receivers": ["file_log"], "exporters": ["otlp_http"]}}},
    })
    log.write_text("start\n")
    operator.save(config)
    operator.cli("assignments create otel --all --batch 100 --on-failure pause --yes --wait")

    backend.status = 503
    with log.open("a") as file:
        file.write("a-record\n" * 50)
    operator.save(config + "\n# harmless\n")
    command = "assignments set-revision otel 2 --batch 100"
    wait_for("the queue", lambda: "waits until the queue of otlp_http drains" in operator.cli(f"{command} --dry-run"), pause=0.3)
    operator.cli(f"{command} --yes")
    server.until("ours", "held", lambda it: (it["config"]["reason"] or "").startswith("held: a restart loses"))
    equal(server.api("GET", "/api/v1/assignments/1")["state"], "rolling", "the rollout")
    backend.status = 200
    wait_for("the rollout", lambda: server.api("GET", "/api/v1/assignments/1")["state"] == "done", pause=0.3)
    equal(backend.records, 50, "delivered records")
