"""The parts of a release's fixtures that hold users' data: database dumps, a chunked upload, kept logs and a sample."""

import json

import database_images
import databases
import released_stores
import sampled
from grounds import OneHost
from plane import Plane
from supervised import NO_METRICS
from world import BIN, wait_for

DATABASES = {
    "postgres": databases.POSTGRES, "mariadb": databases.MARIADB, "redis": databases.REDIS,
    "mysql": databases.MYSQL, "mongo": databases.MONGO,
}
ROWS = 3
# Shell code that makes the next dump hold less than its manifest lists, and the error of its restore. MongoDB has no counts.
SHORT_DUMPS = {
    "postgres": (databases.with_option("pg_dumpall", "--schema-only"), "shop.public.notes has 0 of at least 3 entries"),
    "mariadb": (databases.with_option("mariadb-dump", "--no-data"), "shop.notes has 0 of at least 3 entries"),
    "mysql": (databases.with_option("mysqldump", "--no-data"), "shop.notes has 0 of at least 3 entries"),
    "redis": (
        """cd /usr/local/bin; printf '#!/bin/sh\\necho "[info] 4 keys read"; echo "[info] 0 expires"' >redis-check-rdb; chmod +x redis-check-rdb""",
        "the keyspace has 3 of at least 4 entries",
    ),
}
LOG_ARCHIVE = "/var/lib/5050/logs"
# Longer than the longest chunk. It repeats itself, so that chunks are shared and the fixture stays small.
UPLOAD = "".join(f"line {number}\n" for number in range(1100, 1600)) * 16
BOOK = """services:
  reader:
    image: lab/busybox:1
    command: [sh, -c, "echo opened; sleep 0.2; echo no index >&2; exec sleep 36000"]
    stop_grace_period: 0s
    volumes: ["./book.txt:/book.txt:ro"]
"""
LOG = [("out", "opened"), ("err", "no index")]
COLLECTOR = {
    "receivers": {"host_metrics": {"initial_delay": "0s", "scrapers": {"load": {}}}, "otlp": {"protocols": {"http": {}}}},
    "processors": {
        "filter": {"logs": {"log_record": ["severity_number < SEVERITY_NUMBER_INFO"]}},
        "attributes": {"actions": [{"key": "user.email", "action": "delete"}]},
    },
    "exporters": {"nop": {}},
    "service": {"pipelines": {
        "metrics": {"receivers": ["host_metrics"], "exporters": ["nop"]},
        "logs": {"receivers": ["otlp"], "processors": ["filter", "attributes"], "exporters": ["nop"]},
    }},
}
# Together, they have every field.
CONFIG_TESTS = {
    "metrics.yaml": "input: sample.json\nexpect:\n  nop: {records: {min: 1, max: 1000}, series: 3}\n",
    "logs.yaml": """input: logs.json
pipeline: logs
expect:
  nop:
    records: 5
    severities: {error: 1, debug: 0}
    present: [service.name]
    absent: [user.email]
    absent_text: ["@example.com"]
    output: output.json
""",
}


def record_dumps(ground: OneHost) -> tuple[dict[str, str], dict[str, str]]:
    """Returns each database's whole dump, and its short one, which only a release that reads its manifest refuses.
    Their images differ between machines, so the project is left without replicas."""
    plane, whole, short = ground.plane, {}, {}

    def dump(name: str) -> str:
        return str(json.loads(plane.must("volumes", "backup", f"dumped/{name}", "--mode", "dump", "-o", "json"))["id"])

    database_images.load(ground.lab, *(it.image for it in DATABASES.values()))
    plane.must("deploy", "--file", plane.files("dumped", *databases.project(DATABASES, backup=False)), "--yes", seconds=600)
    for name, database in DATABASES.items():
        client = databases.Client(ground.host, "dumped", name, database)
        client.fill(ROWS)
        whole[name] = dump(name)
        if name in SHORT_DUMPS:
            client.run(SHORT_DUMPS[name][0])
            short[name] = dump(name)
        plane.must("services", "scale", f"dumped/{name}=0", "--yes")
    return whole, short


def log(plane: Plane) -> list[tuple[str, str]]:
    return [(it["stream"], it["text"]) for it in plane.table("logs", "book/reader")]


def record_upload_and_log(ground: OneHost) -> None:
    """Leaves an upload that only the server has, and the log of a removed container in the directory `logs`."""
    ground.plane.deployed("book", BOOK, {"book.txt": UPLOAD})
    wait_for("the log", lambda: log(ground.plane) == LOG, pause=0.3)
    container = ground.one("book", "reader")["Id"]
    ground.plane.must("services", "scale", "book/reader=0", "--yes")
    wait_for("the container's removal", lambda: not ground.ours("book", running=False), pause=0.3)
    (ground.world.folder / "logs").mkdir()
    ground.host.run("sh", "-c", f"cp {LOG_ARCHIVE}/*.{container[:12]}* {ground.world.folder}/logs")


def record_sample(plane: Plane) -> str:
    """Saves a sample and returns its ID. Leaves the directory `config-tests`, which has its export."""
    folder = plane.world.folder / "config-tests"
    folder.mkdir()
    for name, text in {"collector.yaml": json.dumps(COLLECTOR), "logs.json": json.dumps(sampled.logs(0, 10)), **CONFIG_TESTS}.items():
        (folder / name).write_text(text)
    agent = {
        "executable": str(BIN / "collector"),
        "config_files": [NO_METRICS, str(folder / "collector.yaml")],
        "description": {"identifying_attributes": {"service.name": "sampled"}, "non_identifying_attributes": {"host.name": "sampled"}},
    }
    supervisor = released_stores.supervise(plane.world, plane.lab, plane.enrolment, "sampled", agent=agent, allow={"samples": True})
    wait_for("a sample", lambda: plane.must("agents", "sample", "sampled", "--no-restart", "--records", "3", "--save"), 180, pause=2)
    supervisor.stop()
    [sample] = plane.table("agents", "samples", "list", "sampled")
    (folder / "sample.json").write_text(plane.must("agents", "samples", "export", "sampled", sample["id"]))
    tests = [folder / name for name in CONFIG_TESTS]
    plane.must("configs", "test", "--collector", BIN / "collector", "-f", folder / "collector.yaml", "--update", *tests)
    return str(sample["id"])
