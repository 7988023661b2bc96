"""Debian's restic, on the lab's wire."""

import os
import pathlib
import re
import subprocess

import s3
from cluster import Cluster
from world import check


def backup_key(cluster: Cluster) -> str:
    """The password of the server's repositories."""
    return str(re.findall(r"AGE-SECRET-KEY-\w+", cluster.plane.must("backups", "export-key"))[0])


def in_bucket(path: str) -> str:
    return f"s3:{s3.Seaweed.endpoint}/{s3.BUCKET}/{path}"


class Restic:
    def __init__(self, cluster: Cluster, repository: str | pathlib.Path, password: str, *flags: str | pathlib.Path) -> None:
        self.command = cluster.lab.client("restic", "--repo", repository, *flags)
        direct = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        self.environment = direct | {"RESTIC_PASSWORD": password, "AWS_ACCESS_KEY_ID": s3.KEY_ID, "AWS_SECRET_ACCESS_KEY": s3.SECRET}

    def start(self, *argv: str | pathlib.Path) -> "subprocess.Popen[str]":
        return subprocess.Popen([*self.command, *argv], env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, *argv: str | pathlib.Path) -> str:
        return finish(self.start(*argv))


def finish(process: "subprocess.Popen[str]") -> str:
    output, _ = process.communicate()
    check(process.returncode == 0, f"restic ended with {process.returncode}: {output}")
    return output


def volume_directory(cluster: Cluster, project: str, service: str) -> pathlib.Path:
    """Where this machine sees the volume that a service has at /data."""
    host, container = cluster.one(project, service)
    name = next(it["Name"] for it in container["Mounts"] if it["Destination"] == "/data")
    return pathlib.Path(host.folder, "disk/docker/volumes", name, "_data")
