"""Online backups of each database as Compose files set it up, and of directories and SQLite."""

import concurrent.futures
import contextlib
import dataclasses
import json
import os
import pty
import signal
import sqlite3
import subprocess
import threading
import time

import database_images
import databases
from cluster import Cluster
from databases import CLICKHOUSE, MARIADB, MONGO, MYSQL, POSTGRES, REDIS, REPLICA_SET, VALKEY, Client, Database
from test_backups import back_up
from world import check, equal, full_only, wait_for

unready = database_images.unready
PATIENCE = 400


@dataclasses.dataclass(frozen=True)
class Setup:
    database: Database
    # The source of its data mount. Without one, it has the image's anonymous volume.
    source: str
    settings: dict = dataclasses.field(default_factory=dict)
    # The files of a writable `./init`.
    init: dict = dataclasses.field(default_factory=dict)
    # Client code that must succeed on the restored data.
    proof: str = "true"


def on_port(database, option):
    return dataclasses.replace(database, client=database.client.replace("-h $host", f"-h $host {option}"))


LOGIN = {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "${PASSWORD}"}
SEEDS = {"seeds.sql": "CREATE TABLE seeds (n int PRIMARY KEY); INSERT INTO seeds VALUES (1); CREATE VIEW seen AS SELECT * FROM seeds;"}
ONE_SEED = """[ "$(sql 'SELECT count(*) FROM seen')" = 1 ]"""
SETUPS = {
    "postgres-relative": Setup(POSTGRES, "./data", init=SEEDS, proof=ONE_SEED),
    "postgres-extensions": Setup(
        POSTGRES, "/var/srv/postgres",
        {"command": ["-c", "shared_preload_libraries=pg_cron", "-c", "cron.database_name=shop"],
         "environment": LOGIN | {"PGDATA": f"{POSTGRES.data}/pgdata", "POSTGRES_INITDB_ARGS": "--data-checksums"}},
        {"init.sql": "CREATE EXTENSION earthdistance CASCADE; CREATE EXTENSION pg_cron; SELECT cron.schedule('0 0 1 1 *', 'SELECT 1');"},
        """sql 'SELECT ll_to_earth(1, 2)'; [ "$(sql 'SELECT count(*) FROM cron.job')" = 1 ]""",
    ),
    "postgres-port": Setup(on_port(dataclasses.replace(POSTGRES, image="postgres:17"), "-p 5433"), "db", {"command": ["-p", "5433"]}),
    "postgres-anonymous": Setup(
        dataclasses.replace(POSTGRES, image="postgres:18", data="/var/lib/postgresql"), "",
        {"environment": {"POSTGRES_USER": "shop", "POSTGRES_HOST_AUTH_METHOD": "trust"}},
    ),
    "mariadb-random-root": Setup(MARIADB, "./data", {"environment": {"MARIADB_RANDOM_ROOT_PASSWORD": "1", **databases.MYSQL_APP}}, SEEDS, ONE_SEED),
    "mariadb-binlog": Setup(MARIADB, "/var/srv/mariadb", {"command": "--transaction-isolation=READ-COMMITTED --log-bin=binlog --binlog-format=ROW"}),
    "mysql-secret-file": Setup(
        on_port(MYSQL, "-P 3307"), "./data",
        {"command": "--port=3307 --character-set-server=utf8mb4", "secrets": ["password"],
         "environment": {"MYSQL_ROOT_PASSWORD_FILE": "/run/secrets/password", **databases.MYSQL_APP}},
        SEEDS, ONE_SEED,
    ),
    "mongo-port": Setup(on_port(MONGO, "--port 27018"), "./data", {"command": "--port 27018"}, MONGO.init, "! write 1"),
    "mongo-replica-set": Setup(REPLICA_SET, "/var/srv/mongo", init=MONGO.init, proof="write 4"),
    "clickhouse-relative": Setup(CLICKHOUSE, "./data", proof="write 4"),
    "clickhouse-user": Setup(CLICKHOUSE, "db", {"user": "999:999"}, proof="write 4"),
    "redis-append-only": Setup(REDIS, "./data"),
    "valkey-host-path": Setup(VALKEY, "/var/srv/valkey"),
}


def with_host_access(world):
    cluster = Cluster(world, hosts=1)
    cluster.hosts[0].run("/usr/local/bin/muster", "agent", "host-access", "allow")
    return cluster


def deploy(cluster, project, text, beside=None):
    file = cluster.plane.files(project, text, beside)
    flags = ("--file", file, "--allow-host-access")
    wait_for("host access", lambda: not json.loads(cluster.plane.tool("diff", *flags, "--json")[1])["refusals"], 120, pause=1)
    return cluster.plane.must("deploy", *flags, "--yes", seconds=PATIENCE)


def started_at(cluster, project, service):
    return cluster.one(project, service)[1]["State"]["StartedAt"]


def round_trip(cluster, name):
    """Backs up and restores a database beside an app with a directory of its own, which must notice nothing."""
    setup, plane = SETUPS[name], cluster.plane
    mounts = [f"{setup.source}:{setup.database.data}"] if setup.source else []
    mounts += ["./init:/docker-entrypoint-initdb.d"] if setup.init else []
    settings = setup.database.settings | setup.settings | {"volumes": mounts, "x-muster": {"backup": {"restore_test": False}}}
    database = dataclasses.replace(setup.database, settings=settings, init={})
    app = {"image": "lab/busybox:1", "command": ["sleep", "36000"], "init": True, "volumes": ["./uploads:/uploads"]}
    text, beside = databases.project({"db": database}, app=app)
    (cluster.world.folder / name / "init").mkdir(parents=True)
    database_images.load(cluster.lab, database.image)
    deploy(cluster, name, text, beside | {f"init/{file}": script for file, script in setup.init.items()})
    client, volume = Client(cluster.hosts[0], name, "db", database), f"{name}/{setup.source or 'db-1:' + database.data}"
    client.fill(3)
    before = [started_at(cluster, name, it) for it in ("app", "db")]
    backup = wait_for("a backup", lambda: back_up(plane, volume), PATIENCE, pause=2)
    equal((backup["mode"], started_at(cluster, name, "db")), ("dump", before[1]), f"{name}: the mode, and the start of the database")
    client.run("write 4")
    cluster.inside(name, "app", "touch", "/uploads/later")
    plane.must("backups", "restore", backup["id"], "--yes", seconds=PATIENCE)
    equal(client.count(), 3, f"{name}: rows")
    client.run(setup.proof)
    equal((started_at(cluster, name, "app"), cluster.inside(name, "app", "ls", "/uploads")), (before[0], "later\n"), f"{name}: the app")
    return client, volume


@full_only
def test_postgresql_in_a_relative_directory_is_dumped_and_restored_on_its_own(world):
    round_trip(Cluster(world, hosts=1), "postgres-relative")


def each_setup(world, *engines):
    cluster = with_host_access(world)
    for name in (it for it in SETUPS if it.startswith(engines)):
        _, volume = round_trip(cluster, name)
        print(f"    {name}: {cluster.plane.must('backups', 'test', volume, seconds=PATIENCE).strip()}")
        cluster.plane.must("projects", "rm", name, "--volumes", "--purge", "--yes")


@full_only
def test_each_setup_of_postgresql(world):
    each_setup(world, "postgres")


@full_only
def test_each_setup_of_mariadb_and_mysql(world):
    each_setup(world, "mariadb", "mysql")


@full_only
def test_each_setup_of_mongodb_redis_and_valkey(world):
    each_setup(world, "mongo", "redis", "valkey")


@full_only
def test_each_setup_of_clickhouse(world):
    each_setup(world, "clickhouse")


@full_only
def test_a_dump_is_restored_for_a_stopped_and_for_a_crashing_database(world):
    cluster = Cluster(world, hosts=1)
    plane, client = cluster.plane, Client(cluster.hosts[0], "shop", "db", POSTGRES)
    database_images.load(cluster.lab, POSTGRES.image)
    plane.deployed("shop", *databases.project({"db": POSTGRES}, backup=False))
    client.fill(3)
    back_up(plane, "shop/db", "--mode", "dump")
    client.run("write 4")
    plane.must("services", "stop", "shop/db", "--yes")
    plane.must("backups", "restore", "shop/db", "--yes", seconds=PATIENCE)
    equal(cluster.running("shop", "db"), [], "containers of the stopped service")
    plane.must("services", "start", "shop/db", "--yes")
    equal(client.count(), 3, "the rows after a start")

    cluster.attempt("shop", "db", "sh", "-c", "rm $PGDATA/global/pg_control; kill -QUIT 1")
    wait_for("the crash", lambda: not cluster.running("shop", "db"), 60)
    plane.must("backups", "restore", "shop/db", "--yes", seconds=PATIENCE)
    equal(client.count(), 3, "the rows after a crash")


APP = """services:
  web:
    image: lab/busybox:1
    command: [sleep, "36000"]
    init: true
    volumes: ["/var/srv/state:/state", "./uploads:/uploads", "./cache:/cache"]
    x-muster: {backup: {exclude: [./cache]}}
"""


@contextlib.contextmanager
def transfers(path, journal):
    """Moves money between accounts all the time, so a torn copy has a wrong sum."""
    stop, database = threading.Event(), sqlite3.connect(path, timeout=60, check_same_thread=False)
    database.executescript(f"""PRAGMA journal_mode = {journal}; PRAGMA wal_autocheckpoint = 20; CREATE TABLE accounts (money, padding);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 2000) INSERT INTO accounts SELECT 0, randomblob(2000) FROM n;""")

    def write():
        while not stop.wait(0.002):
            database.executescript("""BEGIN IMMEDIATE; UPDATE accounts SET money = money + 1 WHERE rowid = 1;
                UPDATE accounts SET money = money - 1 WHERE rowid = 2000; COMMIT;""")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
        check(writer.is_alive(), "a write failed")
    finally:
        stop.set()
        writer.join()
        database.close()


def test_sqlite_in_a_host_directory_is_copied_under_a_writer_and_restored_on_its_own(world):
    cluster = with_host_access(world)
    plane, host = cluster.plane, cluster.hosts[0]
    # SQLite resolves symbolic links, so it cannot open a file through /proc/PID/root.
    state = world.folder / "state"
    state.mkdir()
    host.run("mount", "--bind", "--mkdir", state, "/var/srv/state")
    deploy(cluster, "app", APP)
    equal({it["name"] for it in plane.table("volumes", "list") if it["schedule"]}, {"/var/srv/state", "./uploads"}, "schedules")
    before = started_at(cluster, "app", "web")
    with transfers(state / "wal", "wal"), transfers(state / "delete", "delete"):
        backup = back_up(plane, "app//var/srv/state")
    equal(started_at(cluster, "app", "web"), before, "the start of the app")
    cluster.inside("app", "web", "sh", "-c", "rm /state/*; touch /state/later /uploads/later")
    plane.must("backups", "restore", backup["id"], "--yes", seconds=PATIENCE)
    equal(cluster.inside("app", "web", "find", "/state", "/uploads", "-name", "later"), "/uploads/later\n", "later files")
    for name in ("wal", "delete"):
        with contextlib.closing(sqlite3.connect(state / name)) as database:
            found = database.execute("SELECT sum(money), max(money) > 0, (SELECT * FROM pragma_integrity_check) FROM accounts").fetchone()
        equal(found, (0, 1, "ok"), f"the database in {name} mode")


@full_only
def test_a_backup_asks_before_it_stops_a_service(world):
    cluster = Cluster(world, hosts=1)
    plane = cluster.plane
    # This image's files cannot be copied while it runs.
    cluster.hosts[0].run("docker", "tag", "lab/web:v1", "lab/prometheus:3")
    plane.deployed("app", "services: {web: {image: 'lab/prometheus:3', init: true, volumes: ['data:/www']}}\nvolumes: {data: {}}")
    for answer, backups in ((b"n\n", 0), (b"y\n", 1)):
        ours, theirs = pty.openpty()
        os.write(ours, answer)
        env = {"PATH": "/usr/bin:/bin", **plane.environment()}
        subprocess.run(plane.command("backups", "create", "app/data"), stdin=theirs, stdout=theirs, stderr=theirs, env=env, timeout=PATIENCE)
        shown = os.read(ours, 4096).decode()
        os.close(ours)
        os.close(theirs)
        check("stop" in shown.lower() and "[y/N]" in shown, shown)
        equal(len(plane.api("GET", "/api/v1/backups")["items"]), backups, f"backups after {shown}")


@full_only
def test_a_dump_that_ends_while_its_upload_stalls_keeps_its_end(world):
    cluster = Cluster(world, hosts=1)
    plane = cluster.plane
    plane.deployed("app", "services: {web: {image: 'lab/web:v1', init: true, volumes: ['data:/data']}}\nvolumes: {data: {}}")

    host, container = cluster.one("app", "web")
    [mount] = container["Mounts"]

    def until(code):
        """Runs on the host, because the stalled output can hold up other execs in the container."""
        wait_for(code, lambda: host.run("sh", "-c", f"cd {mount['Source']} && {code}", check=False)[0] == 0, 120, pause=0.2)

    # It ends once its output has been blocked for a second.
    dump = """cd /data; touch sent; until [ -e go ]; do sleep 0.1; done; tee sent </dev/zero &
        until [ -s sent ] && [ "$(stat -c %s sent)" = "$(sleep 1; stat -c %s sent)" ]; do :; done; kill $!; touch ended"""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        backup = pool.submit(back_up, plane, "app/data", "--dump-command", dump, "--restore-command", "wc -c >/data/size")
        until("[ -e sent ]")
        plane.child.process.send_signal(signal.SIGSTOP)
        try:
            until("touch go && [ -e ended ]")
            # The engine discards undelivered output after two seconds, and does not say so.
            time.sleep(4)
        finally:
            plane.child.process.send_signal(signal.SIGCONT)
        backup.result()
    sent = int(cluster.inside("app", "web", "stat", "-c", "%s", "/data/sent"))
    plane.must("backups", "restore", "app/data", "--yes", seconds=PATIENCE)
    check((size := int(cluster.inside("app", "web", "cat", "/data/size"))) >= sent, f"{size} of {sent} bytes")
