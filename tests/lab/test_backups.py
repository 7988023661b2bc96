"""Backups and restores of volumes, on real engines, with PostgreSQL and an S3 server."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import struct
import subprocess
import time

import database_images
import plain_restic
import s3
import wire
from cluster import Cluster
from databases import POSTGRES
from plane import AGENT, join
from world import ROOT, check, equal, full_only, starts_first, wait_for

GUIDE = (ROOT / "docs/guide/backups.md").read_text()
DATABASE = """name: shop
services:
  db:
    image: lab/postgres:15
    environment: {POSTGRES_PASSWORD: secret}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, retries: 60}
    volumes: ["data:/var/lib/postgresql/data"]
volumes: {data: {}}
"""
FILES = """name: app
services:
  files:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    volumes: ["data:/data", /scratch]
    # The tests count the backups that they ask for.
    x-muster: {backup: false}
volumes: {data: {}}
"""
SCRATCH = "app/files-1:/scratch"
# nginx with its default limits.
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http {
  log_format brief '$request_method $status $http_muster_offset $request_length $bytes_sent';
  access_log access.log brief;
  client_body_temp_path body; proxy_temp_path proxy;
  server {
    listen ADDRESS:5443 ssl; ssl_certificate proxy.pem; ssl_certificate_key proxy.key;
    location / {
      proxy_pass https://ADDRESS:5050; proxy_http_version 1.1; limit_rate RATE;
      proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
    }
  }
}""".replace("ADDRESS", wire.CLIENT)
FILL = "CREATE TABLE orders AS SELECT n, md5(n::text) AS body FROM generate_series(1, 20000) n"
ROWS = ("psql", "-U", "postgres", "-Atc", "SELECT count(*), md5(string_agg(body, '' ORDER BY n)) FROM orders")


def unready():
    missing = [name for name in ("weed", "age", "zstd", "restic") if not shutil.which(name)]
    return f"{', '.join(missing)} not installed; run tools/bootstrap lab" if missing else None


def set_target(plane, endpoint, secret=s3.SECRET):
    flags = ("--endpoint", endpoint, "--access-key-id", s3.KEY_ID)
    return plane.tool("backups", "targets", "set", "offsite", f"s3://{s3.BUCKET}/muster", *flags, text=secret + "\n")


def back_up(plane, volume, *flags):
    return json.loads(plane.must("backups", "create", volume, *flags, "-o", "json"))


def fails(plane, code, text, *argv):
    got, out, err = plane.tool("volumes", *argv)
    check(got == code and text in err, f"volumes {' '.join(argv)} ended with {got}, not {code} and {text!r}: {out}{err}")


def volumes(plane):
    return sorted((it["name"], it["host"], it["state"]) for it in plane.table("volumes", "list"))


def succeeded(plane):
    return [it for it in plane.api("GET", "/api/v1/backups")["items"] if it["state"] == "succeeded"]


def restore_by_hand(world, plane, host):
    """Runs the guide's steps on the directory `repository` in the test's directory."""
    (world.folder / "recovery.txt").write_text(plane.must("backups", "export-key"))
    steps = re.search(r"## Restore without Muster.*?```sh\n(.*?)```", GUIDE, re.S)[1]
    host.run("bash", "-eo", "pipefail", "-c", f"cd {world.folder}\nexport RESTIC_REPOSITORY=repository\n{steps}")


def until(what, probe, wanted):
    wait_for(what, lambda: equal(probe(), wanted, what) or True, 90, pause=0.3)


@full_only
def test_req_2_postgresql_is_restored_from_s3_after_its_host_is_destroyed_and_also_without_muster(world):
    cluster = Cluster(world, hosts=3, flags=("--host-offline-after", "15s"), joined=False)
    plane, (h1, h2, outsider) = cluster.plane, cluster.hosts
    bucket = s3.Seaweed(world, cluster.lab)
    database_images.load(cluster.lab, "postgres:15")
    join(plane, h1)
    plane.deployed("shop", DATABASE)
    join(plane, h2)
    cluster.inside("shop", "db", "psql", "-U", "postgres", "-c", FILL)
    # Incompressible, so that the upload has several parts.
    cluster.inside("shop", "db", "sh", "-c", f"head -c 9000000 /dev/urandom >{POSTGRES.data}/noise")
    rows = cluster.inside("shop", "db", *ROWS)
    check(rows.startswith("20000|"), rows)

    bucket.wait()
    code, _, err = set_target(plane, bucket.endpoint, "wrong")
    check(code != 0 and "SignatureDoesNotMatch" in err, f"a wrong key: {err}")
    code, _, err = set_target(plane, f"{bucket.endpoint}/{s3.BUCKET}")
    check(code != 0 and "remove the bucket's name" in err, f"the bucket in the endpoint: {err}")
    equal(set_target(plane, bucket.endpoint)[0], 0, "setting the target")
    commands = dict(re.findall(r"(--(?:dump|restore)-command) '(.*)'", GUIDE))
    dump = back_up(plane, "shop/data", "--target", "offsite", *(word for pair in commands.items() for word in pair))
    backup = back_up(plane, "shop/data", "--target", "offsite", "--mode", "stop")
    code, _, err = set_target(plane, s3.Faulty(world, cluster.lab).endpoint)
    check(code != 0 and backup["id"] in err, f"an endpoint without the backups: {err}")
    check(backup["state"] == "succeeded" and backup["size_bytes"] > 9_000_000, str(backup))
    until("the rows after the backup", lambda: cluster.inside("shop", "db", *ROWS), rows)
    until("files on the server", lambda: list((plane.data / "volume-backups").rglob("*.age")), [])
    h1.kill()

    # The guide's steps, on a machine that never joined.
    prefix = f"muster/{backup['repository']}/"
    for key in re.findall(f"<Key>({prefix}[^<]+)", bucket.request(s3.BUCKET)):
        bucket.request(f"{s3.BUCKET}/{key}", "--create-dirs", "--output", world.folder / "repository" / key.removeprefix(prefix))
    restore_by_hand(world, plane, outsider)
    outsider.run("docker", "run", "-d", "--name", "db", "-v", f"recovered:{POSTGRES.data}", "lab/postgres:15")
    until("the rows without Muster", lambda: outsider.run("docker", "exec", "db", *ROWS, check=False)[1], rows)

    plane.until_host("h1", "offline")
    plane.must("backups", "restore", "shop/data", "--yes")
    equal((cluster.host_of("shop", "db").name, cluster.inside("shop", "db", *ROWS)), ("h2", rows), "the restored database")
    equal(volumes(plane), [("data", "h1", "replaced"), ("data", "h2", "in_use")], "the volumes")

    cluster.inside("shop", "db", "psql", "-U", "postgres", "-c", "DELETE FROM orders")
    plane.must("backups", "restore", dump["id"], "--yes")
    equal(cluster.inside("shop", "db", *ROWS), rows, "the rows from the dump")
    plane.must("volumes", "rm", backup["id"], "--purge", "--yes")
    until("the backups", lambda: [it["id"] for it in plane.table("backups", "list")], [dump["id"]])
    listed = bucket.request(s3.BUCKET)
    check(dump["id"] in listed and backup["id"] not in listed, listed)
    equal(plane.table("backups", "targets", "scan", "offsite"), [], "backups that differ from the bucket's listing")


@full_only
def test_extended_attributes_acls_and_capabilities_survive_a_restore_and_the_manual_recipe(world):
    cluster = Cluster(world, hosts=1)
    plane, host = cluster.plane, cluster.hosts[0]
    plane.deployed("app", FILES)

    def directory(volume=None):
        in_use = next(it["Name"] for it in cluster.one("app", "files")[1]["Mounts"] if it["Destination"] == "/data")
        return pathlib.Path(f"/proc/{host.pid}/root/var/lib/docker/volumes/{volume or in_use}/_data")

    def attributes(root):
        found = {it.name: {name: os.getxattr(it, name, follow_symlinks=False) for name in os.listxattr(it, follow_symlinks=False)} for it in root.rglob("*")}
        return {name: (it, (root / "shared" / name if name == "plain" else root / name).lstat().st_uid) for name, it in found.items()}

    cluster.inside("app", "files", "sh", "-c", "cd /data; mkdir shared; echo x >ping; touch shared/plain; chown 7:8 ping; ln -s ping link")
    # The user ID 10 and the capabilities 1 and 3 are encoded as a newline.
    acl = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 5, 10, 4, 5, -1, 16, 5, -1, 32, 0, -1)
    source = directory()
    for name, attribute, value in (
        ("ping", "user.supabase.content-type", b"image/png"), ("ping", "system.posix_acl_access", acl),
        ("ping", "security.capability", struct.pack("<5I", 0x02000001, 0x200A, 0, 0, 0)),
        ("shared", "system.posix_acl_default", acl), ("link", "trusted.origin", b"\0\n"),
    ):
        os.setxattr(source / name, attribute, value, follow_symlinks=False)
    before = attributes(source)
    equal(sum(len(it) for it, _ in before.values()), 5, "attributes that were set")
    backup = back_up(plane, "app/data")
    plane.must("backups", "restore", "app/data", "--yes")
    check(directory() != source, "the service is on a new volume")
    equal(attributes(directory()), before, "attributes after a restore")
    shutil.copytree(plane.data / "volume-backups" / backup["repository"], world.folder / "repository")
    restore_by_hand(world, plane, host)
    # restic 0.14 gives a link's attributes to its target.
    before["ping"][0].update(before["link"][0])
    before["link"][0].clear()
    equal(attributes(directory("recovered")), before, "attributes after the manual recipe")


def without_manifest(key, encrypted):
    """The same backup as a file that does not describe itself."""
    plain = subprocess.run(["age", "--decrypt", "--identity", key], input=encrypted, capture_output=True, check=True).stdout
    stream = plain[8 + int.from_bytes(plain[4:8], "little"):]
    check(stream.startswith(b"\x28\xb5\x2f\xfd"), "a zstd frame follows the manifest")
    return subprocess.run(["age", "--encrypt", "--identity", key], input=stream, capture_output=True, check=True).stdout


@full_only
def test_a_restored_server_finds_newer_volume_backups_marks_lost_ones_and_expires_none_of_them(world):
    cluster = Cluster(world, hosts=1)
    plane, bucket = cluster.plane, s3.Faulty(world, cluster.lab)
    plane.deployed("app", FILES)
    equal(set_target(plane, bucket.endpoint)[0], 0, "setting the target")
    until("the image's volume", lambda: len(volumes(plane)), 2)

    def offsite(row, *flags, volume="app/data"):
        cluster.inside("app", "files", "sh", "-c", f"echo {row} | tee /data/row >/scratch/row")
        return back_up(plane, volume, "--target", "offsite", *(flags or ("--mode", "live")))

    def listed():
        return {it["id"]: (it["state"], it["volume"]) for it in plane.table("backups", "list")}

    def path(backup):
        return backup["location"].removeprefix("s3:/")

    def schedule(cron, keep):
        plane.must("backups", "schedule", "app/data", cron, "--mode", "live", "--target", "offsite", "--keep-last", str(keep))

    leap_day = "0 0 29 2 *"
    lost, on_disk = offsite("lost"), back_up(plane, "app/data", "--mode", "live", "--target", "server")
    schedule("*/2 * * * * *", keep=100)
    wait_for("two scheduled backups", lambda: sum(it["scheduled"] for it in succeeded(plane)) >= 2, 120, pause=0.2)
    schedule(leap_day, keep=100)
    wait_for("no backup in progress", lambda: {state for state, _ in listed().values()} <= {"succeeded", "failed"}, 60, pause=0.2)
    # Retention runs only after a backup, so the server backup has a schedule that keeps fewer than there are.
    schedule(leap_day, keep=1)
    archive = plane.backup("before")
    plane.must("backups", "unschedule", "app/data")

    commands = ("--dump-command", "cat /data/row", "--restore-command", "cat >/data/row")
    offsite("files", volume=SCRATCH)
    old_dump, dump = offsite("old dump", *commands), offsite("dump", *commands)
    corrupt = offsite("corrupt")
    offsite("newest")
    key = world.folder / "key.txt"
    key.write_text(plane.must("backups", "export-key"))
    bucket.objects[path(old_dump)] = without_manifest(key, bucket.objects[path(old_dump)])
    bucket.objects[path(corrupt)] = bucket.objects[path(corrupt)][:-1]
    bucket.objects[f"/{s3.BUCKET}/muster/notes.txt"] = b"not a backup"
    del bucket.objects[path(lost)]
    wanted = listed() | {lost["id"]: ("missing", "data"), on_disk["id"]: ("missing", "data"), corrupt["id"]: ("failed", "data")}
    plane.stop()
    plane.lose_records()
    plane.restore(archive)
    until("the backups of the restored server", listed, wanted)
    fails(plane, 1, "its state is missing", "restore", lost["id"], "--yes")

    plane.until_host("h1", "online")
    plane.must("hosts", "set", "h1", "--adopting=false", "--yes")
    plane.must("holds", "release", "history:server", "--yes")
    fails(plane, 2, "--restore-command", "restore", old_dump["id"], "--yes")
    for argv, file, row in (
        (("app/data",), "/data/row", "newest"), ((dump["id"],), "/data/row", "dump"), ((SCRATCH,), "/scratch/row", "files"),
        ((old_dump["id"], *commands[2:]), "/data/row", "old dump"),
    ):
        plane.must("backups", "restore", *argv, "--yes")
        equal(cluster.inside("app", "files", "cat", file), row + "\n", f"the row from {argv[0]}")

    shutil.copytree(plane.data.with_name("lost-data") / "volume-backups", plane.data / "volume-backups", dirs_exist_ok=True)
    equal([it["id"] for it in plane.table("backups", "targets", "scan", "server")], [on_disk["id"]], "the file that came back")
    # The restored schedule keeps one backup, which applies to earlier ones only after it was set again.
    earlier = [it["id"] for it in succeeded(plane) if it["scheduled"]]
    wanted |= {it["id"]: ("succeeded", "data") for it in (on_disk, offsite("after"), offsite("later"))}
    until("the backups under the restored schedule", listed, wanted)
    check(len(earlier) >= 2, f"scheduled backups: {earlier}")
    schedule(leap_day, keep=1)
    wanted[offsite("last")["id"]] = ("succeeded", "data")
    until("the backups under the confirmed schedule", listed, {name: it for name, it in wanted.items() if name not in earlier[1:]})


@full_only
def test_h56_h57_a_backup_counts_only_when_verified_and_a_failing_target_loses_nothing(world):
    cluster = Cluster(world, hosts=1)
    plane, bucket = cluster.plane, s3.Faulty(world, cluster.lab)
    plane.deployed("app", FILES)
    plane.api("POST", "/api/v1/webhooks", {"name": "ops", "url": f"{bucket.endpoint}/hook", "events": ["backup.failed"]})
    dump = ("backup", "app/data", "--restore-command", "cat", "--dump-command")
    fails(plane, 1, "exited with 3: no such table", *dump, "echo half; echo no such table >&2; exit 3")
    fails(plane, 1, "wrote nothing", *dump, "true")
    fails(plane, 2, "not found", "backup", "app/data", "--target", "nowhere")
    fails(plane, 2, "invalid cron expression", "schedule", "app/data", "61 * * * *")
    fails(plane, 2, "unknown time zone", "schedule", "app/data", "@daily", "--time-zone", "Mars/Olympus")
    equal(list((plane.data / "volume-backups").rglob("*.age")), [], "files of failed backups")

    cluster.inside("app", "files", "sh", "-c", "echo kept >/data/row")
    equal(set_target(plane, bucket.endpoint)[0], 0, "setting the target")
    for fault, text in (("loses", "cannot upload"), ("corrupts", "checksum mismatch"), ("down", "cannot upload")):
        bucket.fault = fault
        fails(plane, 5, text, "backup", "app/data", "--target", "offsite", "--mode", "live")
    equal([it["state"] for it in plane.table("backups", "list")], ["uploading"] * 3 + ["failed"] * 2, "the states")
    equal(plane.table("volumes", "list")[0]["last_success_at"], None, "the last success")
    until("webhook events", lambda: len(plane.api("GET", "/api/v1/webhooks/ops/deliveries")["items"]), 5)
    fails(plane, 1, "holds backups", "targets", "rm", "offsite", "--yes")

    cluster.inside("app", "files", "sh", "-c", "echo changed >/data/row")
    plane.must("backups", "restore", "app/data", "--yes")
    equal(cluster.inside("app", "files", "cat", "/data/row"), "kept\n", "the row from the server's copy")
    plane.restart()
    bucket.fault = None
    equal(set_target(plane, bucket.endpoint)[0], 0, "setting the target again")
    wait_for("the uploads", lambda: len(succeeded(plane)) == 3, 400, pause=0.5)
    plane.until_host("h1", "online")
    bucket.fault = "down"
    fails(plane, 5, "ServiceUnavailable", "backup", "app/data", "--target", "offsite", "--mode", "live")
    bucket.fault = None
    wait_for("the automatic retry", lambda: len(succeeded(plane)) == 4, 180, pause=0.5)

    # A backup that was damaged at its target changes nothing that runs.
    container = cluster.one("app", "files")[1]["Id"]
    bucket.objects = {path: bytes([body[0] ^ 1]) + body[1:] for path, body in bucket.objects.items() if body}
    fails(plane, 1, "corrupt", "restore", "app/data", "--yes")
    until("the volumes", lambda: [it[2] for it in volumes(plane) if it[0] == "data"], ["in_use", "replaced"])
    equal(cluster.one("app", "files")[1]["Id"], container, "the container")

    plane.must("backups", "schedule", "app/data", "* * * * * *", "--mode", "live", "--target", "server", "--keep-last", "2")
    first = wait_for("a scheduled backup", lambda: [it["id"] for it in succeeded(plane) if it["scheduled"]], 120, pause=0.2)[-1]
    wait_for("its expiry", lambda: all(it["id"] != first for it in succeeded(plane)), 120, pause=0.2)
    plane.must("backups", "unschedule", "app/data")

    def settled():
        backups = plane.table("backups", "list")
        check(all(it["state"] in ("succeeded", "failed") for it in backups), str(backups))
        kept = [it["location"] for it in backups if it["scheduled"] and it["state"] == "succeeded"]
        equal(sorted(map(str, (plane.data / "volume-backups").rglob("*.age"))), sorted(kept), "files on the server")
        return len(kept) >= 2 and sum(it["target"] == "offsite" for it in backups) == 4

    wait_for("only the kept files", settled, 60, pause=0.3)


@full_only
def test_a_service_moves_with_all_its_volumes_and_the_old_ones_stay(world):
    cluster = Cluster(world, hosts=2)
    plane, h1 = cluster.plane, cluster.hosts[0]
    plane.deployed("app", FILES)
    cluster.inside("app", "files", "sh", "-c", "echo one >/data/row; echo two >/scratch/row; chown 7:8 /data /data/row; chmod 750 /data")
    show = ("sh", "-c", "cat /data/row /scratch/row; stat -c '%u:%g %a' /data /data/row")
    before, started = cluster.inside("app", "files", *show), cluster.one("app", "files")[1]["State"]["StartedAt"]
    until("the image's volume", lambda: len(volumes(plane)), 2)
    back_up(plane, SCRATCH, "--mode", "live")
    equal(cluster.one("app", "files")[1]["State"]["StartedAt"], started, "the start time after a live backup")
    back_up(plane, "app/data", "--mode", "stop")
    check(cluster.one("app", "files")[1]["State"]["StartedAt"] != started, "the stop mode did not stop the container")

    fails(plane, 1, "also uses volume files-1:/scratch", "restore", "app/data", "--host", "h2", "--yes")
    plane.must("backups", "restore", "app/data", SCRATCH, "--host", "h2", "--yes")
    equal((cluster.host_of("app", "files").name, cluster.inside("app", "files", *show)), ("h2", before), "the moved service")
    plane.deployed("app", FILES.replace("36000", "36001"))
    equal((cluster.host_of("app", "files").name, cluster.inside("app", "files", *show)), ("h2", before), "the updated service")

    listed = plane.table("volumes", "list")
    equal(sorted((it["host"], it["state"]) for it in listed), [("h1", "replaced")] * 2 + [("h2", "in_use")] * 2, "the volumes")
    for volume in listed:
        if volume["state"] == "in_use":
            fails(plane, 1, "in use", "rm", volume["id"], "--yes")
        else:
            h1.run("test", "-s", f"/var/lib/docker/volumes/{volume['docker_name']}/_data/row")
            equal(back_up(plane, f"app/{volume['id']}")["volume"], volume["name"], "the backup of a replaced volume")
            plane.must("volumes", "rm", volume["id"], "--purge", "--yes")
    until("the volumes on h1", lambda: h1.run("docker", "volume", "ls", "-q")[1], "")


@full_only
def test_a_container_that_is_stopped_for_a_backup_starts_again_when_the_server_or_the_agent_dies(world):
    cluster = Cluster(world, hosts=1)
    plane, host = cluster.plane, cluster.hosts[0]
    plane.deployed("app", FILES)
    cluster.inside("app", "files", "sh", "-c", "head -c 400000000 /dev/urandom >/data/noise")

    def packs():
        return set(plane.data.glob("volume-backups/muster.restic/*/*/*/data/*/*"))

    for kill, recover in ((plane.kill, plane.start), (lambda: host.kill_unit(AGENT), lambda: None)):
        plane.until_host("h1", "online")
        earlier = packs()
        backup = back_up(plane, "app/data", "--mode", "stop", "--no-wait")
        wait_for("the transfer", lambda earlier=earlier: packs() - earlier)
        equal(cluster.running("app", "files"), [], "containers during the backup")
        kill()
        wait_for("the container", lambda: cluster.running("app", "files"), 120)
        recover()
        until("the backup", lambda backup=backup: plane.api("GET", f"/api/v1/backups/{backup['id']}")["state"], "failed")


def behind_nginx(world, cluster, rate="0"):
    """Connects the only host through nginx and deploys FILES. Returns nginx and its command."""
    plane, host, folder = cluster.plane, cluster.hosts[0], world.folder
    names = f"-subj /CN=proxy -addext subjectAltName=IP:{wire.CLIENT} -addext basicConstraints=CA:FALSE"
    make = f"openssl req -x509 -newkey rsa:2048 -nodes -keyout proxy.key -out proxy.pem {names}"
    subprocess.run(make.split(), cwd=folder, check=True, capture_output=True)
    (folder / "nginx.conf").write_text(NGINX.replace("RATE", rate))
    command = cluster.lab.client("nginx", "-p", folder, "-e", "stderr", "-c", folder / "nginx.conf")
    nginx = world.start("nginx", command)
    host.kill_unit(AGENT, stay=True)
    file = host.path("/etc/5050/agent.json")
    identity = json.loads(file.read_text())
    identity["joined"]["connect_url"] = identity["joined"]["connect_url"].replace(":5050", ":5443")
    identity["joined"]["trust_anchors"] = [{"kind": "ca", "pem": (folder / "proxy.pem").read_text()}]
    file.write_text(json.dumps(identity))
    host.start_unit(AGENT)
    plane.until_host("h1", "online")
    plane.deployed("app", FILES)
    return nginx, command


@full_only
def test_a_backup_passes_nginx_with_its_default_body_limit_and_a_broken_restore_resumes(world):
    cluster = Cluster(world, hosts=1)
    plane, host, folder = cluster.plane, cluster.hosts[0], world.folder
    nginx, command = behind_nginx(world, cluster, rate="3m")  # Slow, so that a download can be interrupted.
    digest = cluster.inside("app", "files", "sh", "-c", "head -c 30000000 /dev/urandom >/data/noise; md5sum /data/noise")
    bucket, proxy = s3.Seaweed(world, cluster.lab), s3.Unreliable(world, cluster.lab)
    bucket.wait()
    equal(set_target(plane, proxy.endpoint)[0], 0, "setting the target")
    plane.must("backups", "create", "app/data", "--target", "offsite", seconds=600)
    check("PATCH 413" not in (folder / "access.log").read_text(), "nginx refused a part of a pack")
    cluster.inside("app", "files", "rm", "/data/noise")
    plane.must("backups", "restore", "app/data", "--yes", "--no-wait")
    volume = plain_restic.volume_directory(cluster, "app", "files")
    wait_for("the restore of the files", lambda: any(volume.parents[1].glob("*/_data/noise")), 90)
    nginx.kill()
    nginx = world.start("nginx", command)
    wait_for("the restored files", lambda: cluster.inside("app", "files", "md5sum", "/data/noise") == digest, 120, pause=0.5)
    wait_for("the end of the restore", lambda: plane.api("GET", "/api/v1/restores")["items"][0]["state"] == "succeeded", 120, pause=0.5)

    # A dump is one stream, whose parts shrink and whose download resumes.
    commands = ("--dump-command", "cat /data/noise", "--restore-command", "cat >/data/dumped")
    plane.must("backups", "create", "app/data", "--target", "offsite", *commands, seconds=600)
    until("files on the server", lambda: list((plane.data / "volume-backups").rglob("*.age")), [])
    check("PATCH 413" in (folder / "access.log").read_text(), "nginx refused no part")

    plane.must("backups", "restore", "app/data", "--yes", "--no-wait")
    wait_for("the download", lambda: host.run("sh", "-c", "find /var/lib/docker/volumes -name dumped -size +4M", check=False)[1].startswith("/"), 90)
    nginx.kill()
    world.start("nginx", command)
    wait_for("the restored file", lambda: cluster.inside("app", "files", "md5sum", "/data/dumped")[:32] == digest[:32], 120, pause=0.5)
    resumed = re.search(r"GET 200 ([1-9]\d*)", (folder / "access.log").read_text())
    check(resumed, "the download did not resume")
    check(any(abs(it - int(resumed[1])) < 100_000 for it in proxy.ranges), f"resumed at {resumed[1]}, but S3 was read from {proxy.ranges}")


@full_only
@starts_first
def test_a_2_gib_backup_and_its_restore_pass_nginx_and_a_failing_s3_with_at_most_half_of_it_repeated(world):
    size, cluster = 2 << 30, Cluster(world, hosts=1, joined=False)
    plane, host = cluster.plane, cluster.hosts[0]
    join(plane, host)
    wire.run("mount", "-o", "remount,size=6g", str(host.folder / "disk"))
    bucket, proxy = s3.Seaweed(world, cluster.lab), s3.Unreliable(world, cluster.lab)
    behind_nginx(world, cluster)
    bucket.wait()
    equal(set_target(plane, proxy.endpoint)[0], 0, "setting the target")
    noise = pathlib.Path(next(it["Source"] for it in cluster.one("app", "files")[1]["Mounts"] if it["Destination"] == "/data"), "noise")
    directory = host.folder / "disk/docker/volumes"
    written = hashlib.sha256()
    with (directory / noise.relative_to("/var/lib/docker/volumes")).open("wb") as file:
        for _ in range(size >> 20):
            written.update(block := os.urandom(1 << 20))
            file.write(block)

    def moved(*argv):
        """Runs a command, and returns the bytes that each connection carried, in multiples of the data."""
        log, started = world.folder / "access.log", time.monotonic()
        log.write_text("")
        proxy.uploaded = proxy.downloaded = 0
        plane.must("volumes", *argv, seconds=3600)
        requests = [line.split() for line in log.read_text().splitlines()]
        counts = {"host and server": sum(int(it[3]) + int(it[4]) for it in requests), "to S3": proxy.uploaded, "from S3": proxy.downloaded}
        shares = {name: round(count / size, 3) for name, count in counts.items()}
        print(f"     {argv[0]} in {time.monotonic() - started:.0f} s: {shares}", flush=True)
        return shares

    shares = moved("backup", "app/data", "--target", "offsite")
    check(all(1 <= it <= 1.5 for it in shares.values()), f"the backup moved {shares}")
    until("files on the server", lambda: list((plane.data / "volume-backups").rglob("*.age")), [])
    cluster.inside("app", "files", "rm", "/data/noise")
    shares = moved("restore", "app/data", "--yes")
    check(shares.pop("to S3") == 0 and all(1 <= it <= 1.5 for it in shares.values()), f"the restore moved {shares}")
    (restored,) = directory.glob("*/_data/noise")
    with restored.open("rb") as file:
        equal(hashlib.file_digest(file, "sha256").hexdigest(), written.hexdigest(), "the restored file")
    equal(cluster.inside("app", "files", "stat", "-c", "%s", "/data/noise").strip(), str(size), "its size in the container")
    check(all(proxy.faults[it] for it in ("refused", "dropped", "lost", "broken")), f"the faults were {proxy.faults}")
