"""Backups of files are restic repositories: they store what has changed, and restic reads them without Muster."""

import hashlib
import json
import os
import shutil
import stat
import struct
import subprocess

from cluster import Cluster
from plain_restic import Restic, backup_key, volume_directory
from world import check, equal, wait_for

FILES = """name: app
services:
  files: {image: "lab/busybox:1", command: [sleep, "36000"], stop_grace_period: 0s, volumes: ["data:/data"], x-muster: {backup: false}}
volumes: {data: {}}
"""
FILL = r"""mkdir -p a/b empty; echo one >a/b/one; ln a/b/one hard; ln -s /etc/passwd link; mkfifo fifo; touch zero
echo two >"$(printf 'caf\351 "x"\n\\')"; echo '{"nodes":[]}' >graph.json; echo x >ping; truncate -s 4M hole
head -c 3000000 /dev/urandom >large; head -c 400000 /dev/urandom >kept; head -c 400000 /dev/urandom >changing
chown -h 7:8 . ping link hard; chmod 4750 hard; chmod 2750 ."""
CAPABILITIES = struct.pack("<5I", 0x02000001, 0x2000, 0, 0, 0)


def unready():
    return None if shutil.which("restic") else "restic not installed; run tools/bootstrap lab"


def describe(root):
    found = {}
    for path in (root, *root.rglob("*")):
        status = path.lstat()
        content = hashlib.sha256(path.read_bytes()).hexdigest() if stat.S_ISREG(status.st_mode) else None
        attributes = {name: os.getxattr(path, name, follow_symlinks=False) for name in os.listxattr(path, follow_symlinks=False)}
        target = path.readlink() if path.is_symlink() else None
        found[path.relative_to(root)] = (status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, content, target, attributes)
    return found, (root / "hard").samefile(root / "a/b/one")


def test_restic_checks_and_restores_a_repository_that_muster_wrote_and_pruned(world):
    cluster = Cluster(world, hosts=1)
    plane = cluster.plane
    plane.deployed("app", FILES)
    volume = volume_directory(cluster, "app", "files")

    def shell(script):
        subprocess.run(["sh", "-ec", script], cwd=volume, check=True)

    def back_up():
        return json.loads(plane.must("backups", "create", "app/data", "-o", "json"))

    empty = back_up()
    equal(empty["state"], "succeeded", "the backup of a volume that is still empty")
    shell(FILL)
    os.setxattr(volume / "ping", "security.capability", CAPABILITIES)
    first = back_up()
    shell("head -c 400000 /dev/urandom >changing; rm large")
    second = back_up()
    check(400_000 < second["size_bytes"] < 420_000, f"a change of 400,000 bytes stored {second['size_bytes']}")

    repository = plane.data / "volume-backups" / second["repository"]
    for backup in (empty, first):
        plane.must("volumes", "rm", backup["id"], "--purge", "--yes")

    def is_pruned():
        try:
            packs = [it.stat().st_size for it in (repository / "data").glob("*/*")]
        except FileNotFoundError:
            return False
        return sum(packs) < 900_000 and [it.name for it in (repository / "snapshots").iterdir()] == [second["snapshot"]]

    wait_for("the prune", is_pruned, 90, pause=0.2)
    restic = Restic(cluster, repository, backup_key(cluster), "--no-lock", "--no-cache")
    # The prune may still be removing packs that the first attempt has listed.
    wait_for("restic's check", lambda: "no errors were found" in restic.run("check", "--read-data"), 60, pause=0.5)
    restic.run("restore", "latest", "--target", world.folder / "restored", "--verify")
    wanted = describe(volume)
    equal(describe(world.folder / "restored/data"), wanted, "what restic has restored")

    shell("rm -r ./*")
    code, _, err = plane.tool("backups", "create", "app/data")
    check(code == 1 and "it is empty" in err, f"the backup of a volume that has lost its files ended with {code}: {err}")
    plane.must("backups", "restore", "app/data", "--yes")
    equal(describe(volume_directory(cluster, "app", "files")), wanted, "what Muster has restored")
