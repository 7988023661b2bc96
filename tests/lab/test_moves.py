"""Moves of services with their volumes between real hosts, under a client that writes all the time."""

import hashlib
import http.client
import itertools
import os
import pathlib
import random
import threading
import time

import wire
from cluster import Cluster
from world import check, equal, full_only, wait_for

# The server acknowledges a row once it is in the volume. The sidecar shares that volume.
ROWS = """name: shop
services:
  db:
    image: lab/busybox:1
    command:
      - sh
      - -c
      - |
        echo >>/data/starts; mkdir -p /tmp/www/cgi-bin
        printf '#!/bin/sh\\necho $$QUERY_STRING >>/data/rows && printf "\\\\r\\\\nok"\\n' >/tmp/www/cgi-bin/add
        chmod +x /tmp/www/cgi-bin/add; exec httpd -f -p 80 -h /tmp/www
    restart: RESTART
    stop_grace_period: GRACE
    healthcheck: {test: [CMD, sh, -c, 'HEALTH'], interval: 500ms, retries: 8}
    x-muster: {deadline: DEADLINE}
    ports: ["8080:80"]
    volumes: ["data:/data", /scratch, "./files:/files"]
  sidecar:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    healthcheck: {test: [CMD, "true"], interval: 500ms}
    volumes: ["data:/data:ro"]
volumes: {data: {}}
"""
PAGE = 8192


class Writer:
    """Adds numbered rows through the published port of whichever host answers."""

    def __init__(self, cluster):
        self.acknowledged, self.done = [], threading.Event()
        addresses = [it.ip for it in cluster.hosts]
        self.thread = threading.Thread(target=wire.inside, args=(cluster.lab.wire.path, lambda: self._run(addresses)), daemon=True)
        self.thread.start()
        cluster.world.later(self.done.set)

    def _run(self, addresses):
        row = 0
        while not self.done.wait(0.02):
            row += 1
            link = http.client.HTTPConnection(addresses[0], 8080, timeout=0.3)
            try:
                link.request("GET", f"/cgi-bin/add?{row}")
                if link.getresponse().read() == b"ok":
                    self.acknowledged.append((row, time.monotonic()))
                    continue
            except (OSError, http.client.HTTPException):
                pass
            finally:
                link.close()
            addresses.reverse()

    def until_acknowledged(self):
        count = len(self.acknowledged)
        wait_for("an acknowledged row", lambda: len(self.acknowledged) > count + 5, 150)

    def longest_gap(self, since):
        times = [at for _, at in self.acknowledged if at >= since]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


class Shop:
    """The project on h1, with h2 beside it."""

    def __init__(self, world, health="true", grace="0s", restart="always", deadline="5m"):
        self.cluster = Cluster(world, hosts=2, flags=("--host-offline-after", "15s"))
        self.plane = self.cluster.plane
        self.plane.must("hosts", "drain", "h2", "--yes")
        (world.folder / "shop/files").mkdir(parents=True)
        self.text = ROWS.replace("HEALTH", health).replace("DEADLINE", deadline).replace("GRACE", grace).replace("RESTART", restart)
        self.plane.deployed("shop", self.text, {"files/seed": "seed"})
        self.plane.must("hosts", "undrain", "h2")
        self.writer = Writer(self.cluster)
        self.writer.until_acknowledged()

    def sh(self, script):
        return self.cluster.inside("shop", "db", "sh", "-ec", script)

    def directory(self):
        host, container = self.cluster.one("shop", "db")
        return pathlib.Path(f"/proc/{host.pid}/root" + next(it["Source"] for it in container["Mounts"] if it["Destination"] == "/data"))

    def start_move(self):
        return self.plane.api("POST", "/api/v1/services/shop/db/move", {})["id"]

    def until(self, move, *states):
        def probe():
            shown = self.plane.api("GET", f"/api/v1/moves/{move}")
            check(shown["state"] in states, str(shown))
            return shown
        return wait_for(f"a move that is {' or '.join(states)}", probe, 400, pause=0.05)

    def check_rows(self, host):
        """The service answers on this host, and has every row that it has ever acknowledged."""
        self.writer.until_acknowledged()
        acknowledged = {row for row, _ in self.writer.acknowledged}
        equal(self.cluster.host_of("shop", "db").name, host, "the database's host")
        equal(sorted(acknowledged - {int(it) for it in self.sh("cat /data/rows").split()}), [], "lost rows")

    def until_healthy(self):
        def probe():
            services = self.plane.services("shop").values()
            check(all(it["state"] == "healthy" and len(it["replicas"]) == 1 for it in services), str(list(services)))
            return True
        wait_for("healthy services", probe, 120, pause=0.3)

    def refused(self, text, *argv):
        code, out, err = self.plane.tool(*argv, "--yes")
        check(code != 0 and text in err, f"{' '.join(map(str, argv))} ended with {code}, without {text!r}: {out}{err}")


@full_only
def test_a_service_that_does_not_start_after_a_move_returns_with_what_it_wrote(world):
    shop = Shop(world, health="[ $$(wc -l </data/starts) != 2 ]", grace="3s", restart="on-failure", deadline="30s")
    shop.plane.must("hosts", "drain", "h1", "--yes")
    shop.refused("db is back on h1 with all its data", "services", "move", "shop/db")
    shop.check_rows("h1")
    equal(shop.sh("wc -l </data/starts").strip(), "3", "starts on this copy")
    shop.until_healthy()

    move = shop.start_move()
    shop.refused(move, "services", "stop", "shop/sidecar")
    shop.until(move, "finishing")
    shop.plane.must("services", "move", "shop/db", "--cancel", "--yes")
    shop.until_healthy()
    shop.check_rows("h1")


def kill_at_each_step(world, victim):
    shop = Shop(world, health="sleep 2", grace="3s")
    plane = shop.plane
    shop.sh("head -c 100000000 /dev/urandom >/data/noise")
    noise = shop.sh("md5sum /data/noise")
    for state in ("copying", "finishing", "starting"):
        move = shop.start_move()
        shown = shop.until(move, state)
        if victim == "server":
            plane.kill()
            plane.start()
        else:
            next(it for it in shop.cluster.hosts if it.name == shown[victim]).reboot()
        ended = shop.until(move, "succeeded", "failed")
        print(f"    {victim} killed while {state}: {ended['error'] or 'succeeded'}")
        check(state != "starting" or ended["state"] == "succeeded", str(ended))
        for host in shop.cluster.hosts:
            plane.until_host(host.name, "online")
        shop.until_healthy()
        shop.check_rows(shown["to" if ended["state"] == "succeeded" else "from"])
        equal(shop.sh("md5sum /data/noise"), noise, "the large file")


@full_only
def test_a_move_loses_nothing_when_the_old_host_is_killed_at_each_step(world):
    kill_at_each_step(world, "from")


@full_only
def test_a_move_loses_nothing_when_the_new_host_is_killed_at_each_step(world):
    kill_at_each_step(world, "to")


@full_only
def test_a_move_loses_nothing_when_the_server_is_killed_at_each_step(world):
    kill_at_each_step(world, "server")


@full_only
def test_a_server_restored_from_the_middle_of_a_move_keeps_the_copy_in_use(world):
    shop = Shop(world, grace="5s")
    plane = shop.plane
    move = shop.start_move()
    shop.until(move, "finishing")
    backup = plane.backup("during")
    shop.until(move, "succeeded")
    shop.check_rows("h2")
    plane.stop()
    plane.restore(backup)
    check("runs on h2 with its data" in shop.until(move, "failed")["error"], "the restored move")
    for host in shop.cluster.hosts:
        plane.must("hosts", "set", host.name, "--adopting=false", "--yes")
    shop.until_healthy()
    shop.check_rows("h2")


@full_only
def test_a_gibibyte_with_a_hundredth_changed_moves_with_a_fifth_of_the_downtime_of_a_full_copy(world):
    shop = Shop(world)
    old, pages = shop.directory() / "table", int(os.environ.get("MOVE_MIB", "1024")) * (1 << 20) // PAGE
    with old.open("wb") as table:
        for _ in range(pages // 128):
            table.write(os.urandom(128 * PAGE))
    started = time.monotonic()
    move, first_pass = shop.start_move(), None
    scattered = random.Random(1).sample(range(pages), pages // 100)
    with old.open("r+b", buffering=0) as table:
        while (shown := shop.plane.api("GET", f"/api/v1/moves/{move}"))["state"] == "copying":
            if first_pass is None and (shown["pass"] > 1 or shown["waiting_for"]):
                first_pass = time.monotonic() - started
            for page in scattered:
                os.pwrite(table.fileno(), os.urandom(PAGE), page * PAGE)
            time.sleep(0.15)
    ended = shop.until(move, "succeeded", "failed")
    equal(ended["error"], None, "the move's error")
    shop.check_rows("h2")
    downtime = shop.writer.longest_gap(started)
    with old.open("rb") as original, (shop.directory() / "table").open("rb") as copy:
        equal(*(hashlib.file_digest(it, "sha256").hexdigest() for it in (copy, original)), "the copy")
    print(f"    first pass {first_pass:.1f} s; last pass {ended['sent_bytes'] >> 20} MiB; downtime {downtime:.1f} s for a client")
    check(ended["sent_bytes"] < pages * PAGE // 50, str(ended))
    # A full copy would keep the service down for at least as long as the first pass took.
    check(downtime * 5 <= first_pass, f"{downtime:.1f} s of downtime, and {first_pass:.1f} s for a full copy")
