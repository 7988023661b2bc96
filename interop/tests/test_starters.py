"""The console's starters, usage and a comparison on Collectors that were built without the `batch` processor."""

import json
import pathlib

import edits
from counted import Counted, Target
from delivering import KEY, run_together
from sampled import logs, with_processors
from supervised import fixed_port
from test_samples import DROP_DEBUG, preview, write
from world import check, equal, wait_for

# console/src/lib/starters.test.ts keeps this file equal to what the console writes.
STARTERS = dict(map(json.loads, pathlib.Path(__file__).with_name("starters.jsonl").read_text().splitlines()))
DROP_ERRORS = edits.process("logs", "filter", {"log_conditions": ["log.severity_number >= SEVERITY_NUMBER_ERROR"]})


def start(group, without="batch,queue_batch", target=""):
    """Runs the starter that has the group's name, with this machine's addresses and paths."""
    text = json.dumps(STARTERS[group.name])
    for written, local in {
        "BACKEND": f"127.0.0.1:{group.backend.server_port}",
        "${secret:KEY}": KEY,
        "/DIRECTORY": "${env:DIR}",
        "/var/log": "${env:DIR}",
        "localhost:4317": f"127.0.0.1:{fixed_port()}",
        "localhost:4318": "127.0.0.1:${env:PORT}",
        "localhost:9100": target,
    }.items():
        text = text.replace(written, local)
    group.open(1, {"agent": {"env": {"OTELCOL_WITHOUT": without}}}, lambda _: json.loads(text))


def delivers_and_counts(group, *signals):
    def probe():
        rows = group.usage()["rows"]
        counted = {row["signal"] for row in rows if row["amount"]["records"] > 0}
        check(counted >= set(signals), f"usage has {counted}")
        check(group.backend.paths >= {f"/v1/{signal}" for signal in signals}, f"the backend has {group.backend.paths}")
        return True

    wait_for(f"the {signals} of {group.name}", probe, 300, pause=2)
    equal(group.agents()[0]["config"]["state"], "in sync", "the configuration")


def host_metrics(group):
    start(group)
    delivers_and_counts(group, "metrics")


def log_files(group):
    start(group)
    group.log_file("app.log", 5)
    delivers_and_counts(group, "logs")


def prometheus(group):
    start(group, target=Target(group.world).address)
    delivers_and_counts(group, "metrics")


def trace_sampling(group):
    start(group)
    group.service("shop", "traces", info=20)
    delivers_and_counts(group, "traces")


def span_metrics(group):
    start(group)
    group.service("shop", "traces", info=5)
    delivers_and_counts(group, "traces", "metrics")


def scrub_attributes(group):
    """Its build has the successor, which a preview runs."""
    start(group, without="batch")
    group.service("shop", info=5)
    delivers_and_counts(group, "logs")
    flags = f"--input {write(group.world, 'input.json', logs(10**6, 10))}"
    said = preview(group, with_processors(group.config, {"queue_batch": {"batch": {"flush_timeout": "1h"}}} | DROP_DEBUG), flags)
    check("10 -> 5 logs" in said and "queue_batch is left out" not in said, said)
    said = preview(group, with_processors(group.config, {"batch": {}}), flags, code=1)
    check("the draft fails" in said and "batch" in said, said)


def otlp_gateway(group):
    """Only a comparison of the content can tell which logs a filter drops."""
    start(group)
    group.service("shop", info=15, error=5)
    group.service("cart", "traces", info=5)
    group.service("queue", "metrics", info=5)
    delivers_and_counts(group, "logs", "traces", "metrics")
    group.counts_match_the_backend()

    group.until_delivered(group.service("shop", info=15, error=5), 100)
    group.save_revision(DROP_ERRORS(group.config))
    group.cli(f"assignments set-revision {group.assignment} {group.revision} --yes")
    cause = group.ends("paused")["pause"]["text"]
    check("drops 100 % of error logs" in cause, cause)


def test_journey_usage_starters_and_a_comparison_need_no_batch_processor(world):
    scenarios = [host_metrics, log_files, otlp_gateway, prometheus, trace_sampling, span_metrics, scrub_attributes]
    equal([scenario.__name__.replace("_", "-") for scenario in scenarios], list(STARTERS), "the starters")
    run_together(world, *scenarios, kind=Counted)
