"""Layers and variables with real Collectors, one under Muster's supervisor and one under the upstream supervisor."""

import base64
import http.server
import json
import os
import threading
from collections import Counter

import peers
from listening import HttpServer
from muster import Muster, binary
from supervised import NO_METRICS
from test_rollouts import Operator
from world import BIN, World, check, equal, starts_first, wait_for

BASE = """
receivers:
  hostmetrics: {collection_interval: 1h, scrapers: {load: {}}}
processors:
  batch: {timeout: 100ms}
exporters:
  debug: {}
service:
  pipelines:
    metrics: {receivers: [hostmetrics], exporters: [debug]}
"""
LAYER = """
receivers:
  hostmetrics/TEAM: {collection_interval: 200ms, scrapers: {load: {}}}
exporters:
  otlphttp/TEAM:
    endpoint: http://127.0.0.1:PORT/TEAM/${var:region}
    headers:
      x-tenant: ${secret:key-${var:region}}
service:
  pipelines:
    metrics/TEAM: {receivers: [hostmetrics/TEAM], processors: [batch], exporters: [otlphttp/TEAM]}
"""
REGIONS = {"ours": "eu", "upstream": "us"}
KEYS = {"eu": "Zq8Xw-$eu", "us": "Zq8Xw: us"}
TEAMS = ["shop", "audit"]


def start_backend(world: World, requests: Counter) -> int:
    """Counts OTLP requests by team, region and key. Returns the port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            requests[(*self.path.split("/")[1:3], self.headers["x-tenant"])] += 1
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    backend = HttpServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=backend.serve_forever, daemon=True).start()
    world.later(backend.shutdown)
    return backend.server_port


def start_collectors(world: World, server: Muster) -> dict[str, str]:
    """Returns their instance_uids by name."""
    peers.supervisor(world, server.url("ws"), server.enrolment, "upstream")
    ours = world.folder / "ours.yaml"
    ours.write_text(json.dumps({
        "server": {"endpoint": server.url("ws"), "headers": {"Authorization": f"Bearer {server.enrolment}"}},
        "capabilities": {"accepts_remote_config": True},
        "agent": {
            "executable": str(BIN / "collector"), "config_files": [NO_METRICS], "config_apply_timeout": "1s",
            "description": {"identifying_attributes": {"service.name": "ours"}},
        },
        "storage": {"directory": str(world.folder / "ours-storage")},
    }))
    world.start("ours", [binary(), "supervisor", "--config", ours, "--user", os.getuid()])
    return {name: server.until(name, "connected", lambda it: it["state"] == "connected", 90)["instance_uid"] for name in REGIONS}


@starts_first
def test_collectors_run_a_base_and_two_layers_and_a_bad_layer_is_rolled_back_alone(world: World) -> None:
    server, requests = Muster(world), Counter()
    operator, port, uids = Operator(world, server), start_backend(world, requests), start_collectors(world, server)
    wanted = {(team, region, key) for team in TEAMS for region, key in KEYS.items()}

    def save(name: str, text: str) -> None:
        (world.folder / f"{name}.yaml").write_text(text.replace("TEAM", name).replace("PORT", str(port)))
        operator.cli(f"configs apply -f {name}.yaml")

    def everything_is_delivered() -> None:
        before = requests.copy()
        wait_for("data from both layers of both Collectors", lambda: all(requests[key] > before[key] + 1 for key in wanted), 60)
        equal(set(requests), wanted, "teams, regions and keys")

    for name, region in REGIONS.items():
        server.api("PUT", f"/api/v1/agents/{uids[name]}/labels", {"labels": {"region": region}})
        server.api("PUT", f"/api/v1/config-secrets/key-{region}", {"content": base64.b64encode(KEYS[region].encode()).decode()})
    save("platform", BASE)
    operator.cli("assignments create platform --all --batch 100 --yes --wait")
    for team in TEAMS:
        save(team, LAYER)
        operator.cli(f"assignments create {team} --layer --all --batch 100 --yes --wait")
    everything_is_delivered()

    shown = operator.cli(f"configs render {uids['ours']}")
    for text in ["# base platform revision 1", "# layer shop revision 1", "#   exporters.otlphttp/shop", "/audit/eu", "${secret:key-eu}"]:
        check(text in shown, f"{text} in {shown}")

    # Valid, so it reaches both Collectors, which cannot start: the backend has the port.
    listener = "receivers:\n  otlp/shop: {protocols: {http: {endpoint: '127.0.0.1:PORT'}}}\n"
    save("shop", LAYER.replace("receivers:\n", listener).replace("receivers: [", "receivers: [otlp/shop, "))
    operator.cli("assignments set-revision shop 2 --batch 100 --yes --wait", code=5)
    (shop,) = server.api("GET", "/api/v1/assignments?config=shop")["items"]
    equal((shop["stage"]["reverted"], shop["gates"]["validation"]), (2, 1), "agents that returned, and that validated the merged files")
    everything_is_delivered()
    states = {one["config"]: (one["state"], one["settled_revision"]) for one in server.api("GET", "/api/v1/assignments")["items"]}
    equal(states, {"platform": ("done", 1), "shop": ("rolled back", 1), "audit": ("done", 1)}, "the assignments")
    for name, uid in uids.items():
        server.until(name, "in sync", lambda it: it["config"]["state"] == "in sync", 60)
        wait_for("no drift", lambda uid=uid: server.detail(uid)["drift"] == [])
        check("Zq8Xw" not in json.dumps(server.detail(uid)) + shown, "a key is shown")
