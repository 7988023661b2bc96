"""A restore that undoes itself, with PostgreSQL under a constant writer."""

import database_images
from cluster import Cluster
from witness import paced
from world import check, equal, full_only, wait_for

# The writer logs each row that the database has acknowledged, and any answer from a database without its table.
SHOP = """name: shop
services:
  db:
    image: lab/postgres:{version}
    environment: {{POSTGRES_PASSWORD: secret, POSTGRES_USER: shop}}
    healthcheck: {{test: [CMD, pg_isready, -h, 127.0.0.1], interval: 3s, retries: 120}}
    volumes: [{mount}]
  writer:
    image: lab/postgres:{client}
    environment: &client {{PGHOST: db, PGUSER: shop, PGPASSWORD: secret, PGCONNECT_TIMEOUT: "2"}}
    stop_grace_period: 0s
    healthcheck: {{test: "true", interval: 3s}}
    entrypoint: [sh, -c]
    command:
      - |
        until [ -e /tmp/go ]; do sleep 0.1; done
        while :; do
          n=$$((n + 1))
          if timeout 3 psql -qc "INSERT INTO writes VALUES ($$n)" 2>>/tmp/errors; then echo $$n >>/tmp/acknowledged; fi
          sleep PAUSE
        done
volumes: {{data: {{}}}}
""".replace("PAUSE", f"{paced(0.05):g}")
FILL = "CREATE TABLE orders AS SELECT n, md5(n::text) AS body FROM generate_series(1, 20000) n; CREATE TABLE writes (n int)"
ORDERS = "SELECT count(*), md5(string_agg(body, '' ORDER BY n)) FROM orders"
NAMED = "data:/var/lib/postgresql/data"


def sql(cluster, statement, database="shop"):
    return cluster.inside("shop", "db", "psql", "-U", "shop", "-d", database, "-Atc", statement).strip()


def acknowledged(cluster):
    return set(cluster.attempt("shop", "writer", "sh", "-c", "cat /tmp/acknowledged 2>/dev/null")[1].split())


def await_writes(cluster):
    count = len(acknowledged(cluster))
    wait_for("more writes", lambda: len(acknowledged(cluster)) > count + 2, 60, pause=0.2)
    return acknowledged(cluster)


def start(world, file, *images):
    cluster = Cluster(world, hosts=1)
    database_images.load(cluster.lab, *images)
    cluster.plane.deployed("shop", file)
    sql(cluster, FILL)
    cluster.inside("shop", "writer", "touch", "/tmp/go")
    await_writes(cluster)
    return cluster


def assert_has(cluster, rows):
    equal(rows - set(sql(cluster, "SELECT n FROM writes").split()), set(), "acknowledged rows that are lost")
    errors = cluster.inside("shop", "writer", "cat", "/tmp/errors")
    check("does not exist" not in errors, f"a client reached an empty database: {errors}")


@full_only
def test_a_dump_that_does_not_load_leaves_the_data_that_was_there(world):
    cluster = start(world, SHOP.format(version=15, client=15, mount=NAMED), "postgres:15")
    plane = cluster.plane
    plane.must("backups", "create", "shop/data", "--mode", "dump")
    started = cluster.one("shop", "db")[1]["State"]["StartedAt"]
    code, _, err = plane.tool("backups", "restore", "shop/data", "--restore-command", "psql -h db -U shop -c 'broken'", "--yes")
    check(code != 0 and "the dump did not load" in err and "syntax error" in err, err)
    assert_has(cluster, await_writes(cluster))
    equal(cluster.one("shop", "db")[1]["State"]["StartedAt"], started, "the start of the database")


@full_only
def test_an_undo_waits_for_an_app_that_exits_without_its_database(world):
    app = """  app:
    image: lab/postgres:15
    environment: *client
    restart: always
    init: true
    depends_on: {db: {condition: service_healthy}}
    entrypoint: [psql, -c, SELECT pg_sleep(36000)]
"""
    first = SHOP.format(version=15, client=15, mount=NAMED).replace("volumes: {data", app + "volumes: {data")
    cluster = start(world, first, "postgres:15")
    job = """    labels: [migrated]\n    x-muster: {jobs: {migrate: {pre_deploy: true, command: ["psql -c 'DROP TABLE orders'"]}}}\n"""
    cluster.plane.deployed("shop", first.replace("  app:\n", job + "  app:\n"))
    cluster.plane.must("deployments", "undo", "2", "--yes", seconds=400)
    check(cluster.one("shop", "app")[1]["RestartCount"] > 0, "the app has not exited")
    equal(sql(cluster, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "1", "connections of the app")
    check(sql(cluster, ORDERS).startswith("20000|"), "orders are missing")
