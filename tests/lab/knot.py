"""Knot DNS on the lab's wire: the primary of one zone, which takes updates that are signed with TSIG."""

import base64
import secrets
import subprocess

import wire
from cluster import Cluster
from world import wait_for

KEY = "acme"
CONFIG = """
server:
  rundir: {folder}
  listen: {address}@53
  background-workers: 1
database:
  storage: {folder}
key:
  - id: {key}
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: update
    key: {key}
    action: update
    update-type: TXT
zone:
  - domain: {zone}
    storage: {folder}
    file: zone
    acl: update
"""


class Knot:
    def __init__(self, cluster: Cluster, zone: str, records: str) -> None:
        self.secret = base64.b64encode(secrets.token_bytes(32)).decode()
        self.folder = folder = cluster.world.folder / "knot"
        folder.mkdir()
        (folder / "zone").write_text(f"$TTL 60\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A {wire.CLIENT}\n{records}\n")
        (folder / "conf").write_text(CONFIG.format(folder=folder, address=wire.CLIENT, key=KEY, secret=self.secret, zone=zone))
        cluster.world.start("knot", cluster.lab.client("knotd", "-c", folder / "conf"))
        wait_for("the zone", lambda: "SOA" in self._read(), pause=0.2)

    def _read(self) -> str:
        command = ["knotc", "-c", str(self.folder / "conf"), "zone-read", "--"]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def txt_values(self) -> list[str]:
        return [line.split()[-1].strip('"') for line in self._read().splitlines() if " TXT " in line]
