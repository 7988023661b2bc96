"""The blob store in S3, against SeaweedFS: migration, registry layers, volume backups, and server backup and restore."""

import base64
import hashlib
import os
import re
import shutil
import subprocess

import high_availability
import s3
import wire
from cluster import Cluster
from world import check, equal, full_only, wait_for

FILES = """name: app
services:
  files:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes: {data: {}}
"""
STORE = f"s3://{s3.BUCKET}/store"
AWS = {"AWS_ENDPOINT_URL": s3.Seaweed.endpoint, "AWS_ACCESS_KEY_ID": s3.KEY_ID, "AWS_SECRET_ACCESS_KEY": s3.SECRET}


def unready():
    return high_availability.missing() or (None if shutil.which("weed") else "weed is not installed; run tools/bootstrap lab")


def sha256(content):
    return hashlib.sha256(content).hexdigest()


@full_only
def test_blob_store_in_s3_serves_what_was_migrated_and_uploaded_and_is_backed_up(world):
    cluster = Cluster(world, hosts=1)
    plane, bucket = cluster.plane, s3.Seaweed(world, cluster.lab)
    postgres = high_availability.Postgres(world, wire.CLIENT, cluster.lab.client())
    token = plane.api("POST", "/api/v1/api-tokens", {"label": "ci", "role": "operator"})["token"]

    def registry(method, path, status, body=None, **headers):
        link = plane.link()
        link.request(method, f"/v2/app/blobs/{path}", body, {"authorization": "Basic " + base64.b64encode(f"ci:{token}".encode()).decode(), **headers})
        response = link.getresponse()
        content = response.read()
        link.close()
        equal(response.status, status, f"{method} {path} ({content[:200]})")
        return content

    def run(code, *argv, **env):
        done = subprocess.run(plane.command(*argv), env={**os.environ, **AWS, **env}, capture_output=True, text=True, timeout=120, check=False)
        equal(done.returncode, code, f"exit code of {argv[:2]}: {done.stderr}")
        return done.stdout + done.stderr

    def stored(prefix):
        return sorted(re.findall(rf"<Key>store/{prefix}/(.*?)</Key>", bucket.request(s3.BUCKET)))

    def back_up(row):
        cluster.inside("app", "files", "sh", "-c", f"echo {row} >/data/row")
        plane.must("backups", "create", "app/data", "--mode", "live")
        return plane.table("backups", "list")[0]

    # The large one is uploaded in several parts.
    small, large = os.urandom(1000), os.urandom(9_000_000)
    registry("POST", f"uploads/?digest=sha256:{sha256(small)}", 201, small)
    plane.deployed("app", FILES)
    backups = {"before": back_up("before")}
    plane.stop()

    bucket.wait()
    migrate = ("admin", "migrate-database", "--data-dir", plane.data, "--to", postgres.url, "--blob-store", STORE)
    check("SignatureDoesNotMatch" in run(1, *migrate, AWS_SECRET_ACCESS_KEY="wrong"), "the error for a wrong secret key")
    check("whitespace" in run(1, *migrate, AWS_ACCESS_KEY_ID=s3.KEY_ID + "\n"), "the error for a trailing newline")
    check("2 files" in run(0, *migrate), "the number of files")
    shared = ["--database-url", postgres.url, "--blob-store", STORE]
    plane.flags += [*shared, "--key-file", plane.data / "master.key", "--cluster-listen", f"{wire.CLIENT}:0", "--drain-timeout", "0"]
    for directory in ("blobs", "volume-backups"):
        shutil.rmtree(plane.data / directory)
    plane.env = AWS
    plane.start()

    plane.until_host("h1", "online")
    registry("POST", f"uploads/?digest=sha256:{sha256(large)}", 201, large)
    equal(stored("blobs/sha256"), sorted([sha256(small), sha256(large)]), "the objects")
    for content in (small, large):
        path = f"sha256:{sha256(content)}"
        check(registry("GET", path, 200) == content, "a whole layer")
        equal(registry("GET", path, 206, range="bytes=10-19"), content[10:20], "a range")
        equal(registry("GET", path, 206, range="bytes=-5"), content[-5:], "a suffix")
        registry("GET", path, 416, range=f"bytes={len(content)}-")
        registry("HEAD", path, 200)

    backups["after"] = back_up("after")
    check(backups["after"]["location"].startswith(f"{STORE}/volume-backups/app/data/"), str(backups))
    wait_for("the staged files to go", lambda: not [*(plane.data / "volume-backups").rglob("*.age"), *plane.data.glob("blobs/*/*")], 60)
    for row, backup in backups.items():
        plane.must("backups", "restore", backup["id"], "--yes")
        equal(cluster.inside("app", "files", "cat", "/data/row"), f"{row}\n", "the restored row")
        plane.must("volumes", "rm", backup["id"], "--purge", "--yes")
    wait_for("the deletion of the backups", lambda: not stored("volume-backups"), 60, pause=0.3)

    archive, restored = world.folder / "backup.tar.gz", world.folder / "restored"
    run(0, "backup", *shared, "--to", archive, "--key-file", plane.data / "master.key")
    run(0, "restore", archive, "--data-dir", restored, "--key-file", plane.data / "master.key")
    check({it.read_bytes() for it in restored.glob("blobs/sha256/*")} == {small, large}, "the restored layers")

    plane.api("POST", "/api/v1/images/prune", {"older_than_seconds": 0})
    equal(stored("blobs/sha256"), [], "the objects after pruning")
