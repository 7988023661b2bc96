"""The upgrade trial's bucket, continuous backup and recovery file."""

import dataclasses
import os
import re
import time

import database_images
import grounds
import s3
import wire
from cluster import Cluster
from continuous import PATIENCE, Shop
from databases import POSTGRES
from installation import say
from test_backups import set_target
from test_install import says
from test_recovery import FILE, Site
from world import equal, wait_for

# A cron expression that does not come due during the trial.
NIGHTLY = f"0 {(time.gmtime().tm_hour + 12) % 24} * * *"
ROWS = "SELECT array_agg(n ORDER BY n) FROM notes"


class Offsite(Site):
    """Gives a running cluster a bucket. SeaweedFS checks signatures, so the stored credentials must survive too."""

    def __init__(self, cluster: Cluster) -> None:
        # Site's constructor would start another lab.
        self.world = cluster.world
        self.lab = cluster.lab
        self.plane = cluster.plane
        self.hosts = cluster.hosts
        self.bucket = s3.Seaweed(self.world, self.lab)
        self.bucket.wait()
        code, out, err = set_target(self.plane, self.bucket.endpoint)
        equal(code, 0, out + err)

    def back_up_server(self) -> str:
        """Returns a recovery file. Build 74554535 has this command only under `volumes`."""
        return str(self.plane.must("backups", "recovery-file", seconds=PATIENCE))

    def save_file(self) -> None:
        (self.world.folder / FILE).write_text(self.back_up_server())

    def until_server_backed_up(self, after: str) -> None:
        def probe() -> bool:
            backup = self.plane.api("GET", "/api/v1/server-backup")
            equal((backup["error"], backup["recovery_file_saved"]), (None, True), "the error, and whether the recovery file is saved")
            return (backup["taken_at"] or "") > after

        wait_for(f"a backup of the server after {after}", probe, PATIENCE, pause=1)

    def destroy_and_recover(self) -> None:
        """Only the bucket and the saved file survive. New machines take the hosts' places in the cluster's list."""
        self.lab.up(2 * len(self.hosts), grounds.ENGINE, owner=os.getpid())
        spares = self.lab.hosts()[len(self.hosts):]
        self.lab.load(hosts=spares)
        database_images.load(self.lab, POSTGRES.image, hosts=spares)
        self.lose_server()
        for host in self.hosts:
            host.kill()
        self.hosts[:] = spares
        enlarge_disks(self)

        says(self.recover("--dry-run"), "intact")
        join_commands = re.findall(r"^  curl .*", self.recover(), re.M)
        self.start_as_printed()
        for spare, command in zip(spares, join_commands, strict=True):
            self.replace_host(spare, command)


def enlarge_disks(cluster: Cluster) -> None:
    for host in cluster.hosts:
        wire.run("mount", "-o", "remount,size=6g", str(host.folder / "disk"))


@dataclasses.dataclass(frozen=True)
class Moment:
    at: str
    rows: str


class Ledger(Shop):
    """A PostgreSQL with a continuous backup. Its table is created after the first base, so only the log has the rows."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, 15, "ledger", backup={"schedule": "continuous", "base_schedule": NIGHTLY, "restore_test": False})
        enlarge_disks(cluster)
        self.deploy()
        self.until_covered()
        self.first_bases = self.bases()
        equal(set(self.first_bases.values()), {"offsite"}, "the target of the base")
        self.sql("CREATE TABLE notes (n serial)")

    def bases(self) -> dict[str, str]:
        """Each base's target, by ID."""
        return {it["id"]: it["target"] for it in self.backups("base")}

    def write_row(self) -> None:
        self.sql("INSERT INTO notes DEFAULT VALUES")

    def mark(self) -> Moment:
        """Returns a moment between two writes, so a restore that stops early or late has other rows."""
        self.write_row()
        moment = Moment(self.now(), self.sql(ROWS))
        self.write_row()
        return moment

    def check_unbroken(self, until: Moment) -> None:
        periods = self.until_covered(until.at)
        equal((len(periods), self.bases()), (1, self.first_bases), "periods and bases")
        say(f"the first base's log has no gap from {periods[0]['from']} to {periods[0]['until']}")

    def check_restore(self, moment: Moment) -> None:
        self.restore(moment.at)
        equal(self.sql(ROWS), moment.rows, f"the rows of {moment.at}")
        say(f"a restore to {moment.at} has the rows {moment.rows}")
