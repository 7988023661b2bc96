"""Secret references against the real Collector: it runs with exactly the stored value, and Muster never shows that value."""

import base64
import json

from test_drift import Supervised, server
from world import World, check, equal, wait_for

BODY = """\
receivers:
  filelog: {include: ["${env:WORK}/in.log"], start_at: beginning}
processors:
  resource:
    attributes:
      - key: note
        action: insert
        value: ${secret:NOTE}
exporters:
  file: {path: "${env:WORK}/out.json", flush_interval: 100ms}
service:
  pipelines:
    logs: {receivers: [filelog], processors: [resource], exporters: [file]}
"""
VALUES = ["Zq8Xw: 'a' \"b\" #c \\n $1 $$ ${env:HOME} é😀\t$", "Zq8Xw\n  - ${secret:NOTE}\n\n", "0081726354"]


def store(value: str) -> None:
    server.get().api("PUT", "/api/v1/config-secrets/NOTE?at_once=true", {"content": base64.b64encode(value.encode()).decode()})


def test_collector_runs_with_the_exact_value_of_a_rotated_secret(world: World) -> None:
    output = world.folder / "out.json"
    output.touch()
    (world.folder / "in.log").write_text("a line\n")

    def exported(value: str) -> bool:
        lines = output.read_bytes().split(b"\n")[:-1]
        check(bool(lines), "nothing was exported")
        attributes = json.loads(lines[-1])["resourceLogs"][0]["resource"]["attributes"]
        equal(attributes, [{"key": "note", "value": {"stringValue": value}}], "the exported attribute")
        return True

    store(VALUES[0])
    run = Supervised(world, "secret", {"collector.yaml": BODY})
    for value in VALUES:
        store(value)
        wait_for("the value in the Collector's output", lambda value=value: exported(value), 60, pause=0.2)
        check("${secret:NOTE}" in run.until("in sync", []), "the effective configuration shows the reference")
        shown = json.dumps(run.server.detail(run.uid))
        check("Zq8Xw" not in shown and VALUES[2] not in shown, shown)
