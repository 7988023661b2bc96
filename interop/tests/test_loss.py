"""The loss figures of real Collectors against what their backend has received, with default timers."""

import itertools
import json
import re

from counted import NUMBERS, Counted, export_request, post
from delivering import KEY, run_together
from muster import Muster
from supervised import merged, start_supervisor
from world import check, equal, full_only, wait_for

# An ExportLogsServiceResponse whose partial success has rejected three records.
THREE_REJECTED = bytes.fromhex("0a020803")


def without_batch(config):
    """Each request then reaches the backend as it was sent."""
    return merged(config, {"service": {"pipelines": {"logs": {"processors": []}}}})


def send(group, records, is_rejected=False):
    """Returns once the backend has answered."""
    numbers = dict.fromkeys(itertools.islice(NUMBERS, records), "info")
    wait_for("a Collector that takes records", lambda: is_taken(group, numbers), 120, pause=0.2)
    if not is_rejected:
        wait_for("the records", lambda: group.backend.records >= set(numbers), 60)


def is_taken(group, numbers):
    try:
        return post(group.ports[0], "logs", export_request("logs", "shop", numbers)) == 200
    except ConnectionRefusedError:
        return False


def until_figures(group, **expected):
    def probe():
        loss = json.loads(group.cli(f"usage --loss -l team={group.name} --signal logs -o json"))
        equal({name: loss["total"][name] for name in expected}, expected, "the figures")
        return loss

    return wait_for("the figures", probe, 120, pause=2)


def restart_supervisor(group):
    equal(group.supervisors[0].stop(60), 0, "the supervisor's exit code")
    group.supervisors[0] = start_supervisor(group.world, group.file)


def rejected_records_are_lost_and_not_sent(group):
    group.open(edit=without_batch)
    send(group, 70)
    group.backend.keys = set()
    send(group, 30, is_rejected=True)
    # The Collector sends what it has queued before it stops, and only its last export counts that.
    restart_supervisor(group)
    group.backend.keys = {KEY}
    send(group, 20)
    loss = until_figures(group, received=120, sent=90, failed=30, lost=30)
    check(loss["agents"][0]["memory_bytes"] > 1 << 20 and loss["agents"][0]["cpu_cores"] is not None, str(loss["agents"]))
    equal([(row["name"], row["amount"]["records"]) for row in group.usage(by="exporter")["rows"]], [("otlp_http", 90)], "the usage by exporter")
    text = group.cli(f"usage -l team={group.name}")
    check(re.search(r"exporter otlp_http \(logs\): 30 \(25\.0%\), between", text), text)


def a_partial_success_is_a_loss(group):
    group.open(edit=without_batch)
    group.backend.answer = THREE_REJECTED
    send(group, 10)
    send(group, 10)
    until_figures(group, sent=14, discarded=6, lost=6)


def a_full_queue_loses_nothing_if_the_sender_is_told(group):
    queue = {"exporters": {"otlp_http": {"sending_queue": {"queue_size": 1, "num_consumers": 1}, "retry_on_failure": {"initial_interval": "1s", "max_interval": "1s"}}}}
    group.open(edit=lambda config: merged(without_batch(config), queue))
    group.backend.is_down = True
    send(group, 10, is_rejected=True)
    numbers = dict.fromkeys(itertools.islice(NUMBERS, 10), "info")
    equal(post(group.ports[0], "logs", export_request("logs", "shop", numbers)), 503, "the answer at a full queue")
    group.backend.is_down = False
    until_figures(group, received=10, sent=10, refused=10, returned=10, lost=0)


def test_loss_figures_are_the_backends(world):
    run_together(world, rejected_records_are_lost_and_not_sent, a_partial_success_is_a_loss, a_full_queue_loses_nothing_if_the_sender_is_told, kind=Counted)


@full_only
def test_loss_of_two_percent_alerts_and_is_counted_across_restarts(world):
    group = Counted(world, Muster(world), "edge")
    group.open(edit=without_batch)
    rounds = 0

    def lose_two_percent():
        nonlocal rounds
        rounds += 1
        send(group, 98)
        group.backend.keys = set()
        send(group, 2, is_rejected=True)
        until_figures(group, lost=2 * rounds)
        group.backend.keys = {KEY}

    def is_firing():
        lose_two_percent()
        return any(alert["rule"] == "data_lost" and alert["state"] == "firing" for alert in group.server.api("GET", "/api/v1/alerts")["items"])

    wait_for("the alert", is_firing, 600)
    group.server.child.kill()
    send(group, 100)
    restart_supervisor(group)
    group.server.start()
    lose_two_percent()
    loss = until_figures(group, received=100 * rounds + 100, sent=len(group.backend.records))
    check(loss["total"]["losing_since"], str(loss["total"]))
