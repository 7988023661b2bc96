"""The part of a release's fixtures that counts what sources send."""

from typing import Any

import wire
from counted import Counted
from plane import Plane

Json = dict[str, Any]
TEAM = "counted"


def record(plane: Plane) -> None:
    """Counts two services and a file. Their Collector is stopped, so the counts are final."""
    def count() -> None:
        group = Counted(plane.world, plane, TEAM)
        group.open(settings={"server": {"tls": {"ca_file": plane.ca}}})
        senders = [group.service("checkout", info=3, debug=2), group.service("search", "traces", info=2), group.log_file("audit.log", 2)]
        for sender in senders:
            group.until_delivered(sender, 20)
        group.counts_match_the_backend()
        group.supervisors[0].stop(60)

    wire.inside(plane.lab.wire.path, count)


def counts(plane: Plane) -> dict[str, list[Json]]:
    """The last day's rows in each stored dimension."""
    def rows(by: str) -> list[Json]:
        found = plane.api("GET", f"/api/v1/telemetry/usage?selector=team%3D{TEAM}&by={by}")["rows"]
        kept = [{field: row[field] for field in ("name", "kind", "signal", "severities")} | {"records": row["amount"]["records"]} for row in found]
        return sorted(kept, key=lambda row: (row["name"], row["signal"]))

    return {by: rows(by) for by in ("source", "host", "exporter")}
