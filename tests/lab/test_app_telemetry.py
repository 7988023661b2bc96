"""`x-muster.telemetry` with a real SDK, a real Collector beside it, and another Collector as the backend."""

import json

import go_images
import wire
from cluster import Cluster
from plane import AGENT
from world import BIN, check, equal, full_only, starts_first, wait_for

APP = """
x-muster: {{telemetry: {telemetry}}}
services:
  web:
    image: lab/traced:1
    environment: {{VERSION: {version}, OTEL_BSP_SCHEDULE_DELAY: 200}}
    x-muster: {{placement: {{host: h1}}, domains: {{name: {name}.test, port: 80, https: false}}}}
"""
KEY = "a${b}$$c"
SIGNALS = {"Logs": "logRecords", "Spans": "spans", "Metrics": "metrics"}


def start_backend(cluster):
    """A Collector that requires a key and writes what it gets to the returned file."""
    folder = cluster.world.folder
    pipeline = {"receivers": ["otlp"], "exporters": ["file"]}
    (folder / "key").write_text(KEY)
    (folder / "backend.yaml").write_text(json.dumps({
        "extensions": {"bearertokenauth": {"filename": str(folder / "key")}},
        "receivers": {"otlp": {"protocols": {"http": {"endpoint": f"{wire.CLIENT}:4318", "auth": {"authenticator": "bearertokenauth"}}}}},
        "exporters": {"file": {"path": str(folder / "received"), "flush_interval": "100ms"}},
        "service": {"extensions": ["bearertokenauth"], "pipelines": dict.fromkeys(("logs", "metrics", "traces"), pipeline)},
    }))
    cluster.world.start("backend", cluster.lab.client(BIN / "collector", "--config", folder / "backend.yaml")).line("Everything is ready")
    return folder / "received"


def resources(file, text):
    """The resource attributes of each log record, span or metric with this body or name."""
    batches = [json.loads(line) for line in file.read_text().split("\n")[:-1]]
    return [
        {it["key"]: it["value"].get("stringValue") for it in group["resource"]["attributes"]}
        for batch in batches for signal, items in SIGNALS.items() for group in batch.get(f"resource{signal}", [])
        for scope in group[f"scope{signal}"] for item in scope[items]
        if text == (item.get("name") or item["body"].get("stringValue"))
    ]


@full_only
@starts_first
def test_app_telemetry_one_line_delivers_logs_spans_and_requests_with_project_service_and_release(world):
    cluster = Cluster(world, 2)
    plane, (h1, h2), received = cluster.plane, cluster.hosts, start_backend(cluster)
    for program in ("collector", "tracedapp"):
        go_images.load(world, [h1], program)
    settings = ("--endpoint", f"http://{wire.CLIENT}:4318", "--header", "Authorization", "--image", "lab/otelcol:1")
    plane.must("telemetry", "set", *settings, text=f"Bearer {KEY}\n")
    plane.deployed("shop", APP.format(name="shop", telemetry="true", version="v1"))
    plane.deployed("other", APP.format(name="other", telemetry="false", version="v1"))
    collector = cluster.one("shop", "muster-collector")[1]["Id"]

    def arrives(path, release):
        """Requests a path through the host that has no Collector, until each signal is at the backend."""
        wanted = {"service.namespace": "shop", "service.name": "web", "muster.project": "shop", "muster.release": release}

        def probe():
            equal([cluster.get(h2, "other.test", "/private")[0], cluster.get(h2, "shop.test", path)[0]], [200, 200], "statuses")
            for text in ("started", f"served {path}", f"serve {path}", f"GET {path} 200", "muster.ingress.request.duration"):
                found = resources(received, text)
                check(any(wanted.items() <= it.items() for it in found), f"{text!r} has the resources {found}")
            return True

        wait_for(f"the telemetry of release {release}", probe, 120, 0.5)

    arrives("/cart", "1")
    selector = "role=app-telemetry,muster.project=shop,host.name=h1"
    wait_for("the Collector in the fleet", lambda: [it["healthy"] for it in plane.agents(selector=selector)] == [True], pause=0.3)
    body = "processors: {resource: {attributes: [{key: team, value: a, action: upsert}]}}\nservice: {pipelines: {logs/muster: {processors: [resource]}}}"
    plane.api("POST", "/api/v1/configs", {"name": "team", "files": [{"name": "a.yaml", "body": body}]})
    plane.api("POST", "/api/v1/assignments", {"config": "team", "selector": selector, "batch_percent": 100})
    wait_for("the fleet's configuration", lambda: plane.agents()[0]["config"]["state"] == "in sync", 120, 0.3)

    h1.run("systemctl", "restart", AGENT)
    plane.until_host("h1", "online")
    plane.deployed("shop", APP.format(name="shop", telemetry="true", version="v2"))
    arrives("/pay", "2")
    equal([it.get("team") for it in resources(received, "started")], [None, "a"], "each release's first line, once")
    equal(cluster.one("shop", "muster-collector")[1]["Id"], collector, "the Collector after a release")
    check("/private" not in received.read_text(), "another project's requests were exported")
