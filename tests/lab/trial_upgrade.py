"""Upgrades a running installation of the previous release: first the server, which its CLI, host agents and supervisors must go on
working with, then the host agents. No container or Collector may restart, no request may fail, and no record may be lost.
A client of a published database port must keep its connection, and a preview its data and its login.
Then it restores the earlier release's backups, destroys the server and the hosts, and recovers them with that release's recovery file."""

import argparse
import dataclasses
import json
import os
import pathlib
from collections.abc import Iterable

import databases
import wire
from cluster import Json
from continuous import PATIENCE, Shop
from installation import DOMAIN, INSTALLED, Installation, say
from muster import binary
from trial_database_port import PORT, OutsideClient
from trial_offsite import NIGHTLY, ROWS, Ledger, Offsite
from trial_previews import Forum
from world import World, check, descendants, equal, stays, wait_for

# The fields of each list that an upgrade must keep. A hold's ID is derived from the way that a release encodes its effects.
RECORDS = {
    "hosts": "id name", "projects": "name created_at", "services": "id name project", "deployments": "id state created_at finished_at",
    "domains": "name", "volumes": "name project", "backups": "id state created_at", "agents": "instance_uid", "configs": "name",
    "assignments": "id config state", "config-secrets": "name", "sources": "name commit state", "tokens": "id", "users": "name role",
    "holds": "kind summary", "previews": "name parent request url", "audit?limit=500": "id action at",
}
# The lists that a recovery must keep too. It loses the backups on the server's disk, and holds Git sources and rollouts.
RECOVERED = ("hosts", "projects", "services", "deployments", "domains", "agents", "configs", "config-secrets", "users")
# Longer than the host agent's interval between passes.
WATCH_SECONDS = 40


class Upgrade(Installation):
    postgres = dataclasses.replace(databases.POSTGRES, settings=databases.POSTGRES.settings | {"ports": [f"{PORT}:{PORT}"]})

    def __init__(self, world: World, old: pathlib.Path) -> None:
        super().__init__(world, old, collectors=2)
        self.shop = Shop(self, 15)
        self.outside_client = OutsideClient(self.world, self.host_of("shop", "db"))
        self.offsite = Offsite(self)
        self.schedule_dumps("*/2 * * * *")
        self.local_dump = self.dump("server")
        self.offsite_dump = self.dump("offsite")
        self.dumped_rows = self.shop.sql(ROWS)
        self.ledger = Ledger(self)
        self.forum = Forum(self)
        self.forum.write_upload("old")
        self.old_files = self.back_up("forum/uploads", "offsite")
        wait_for("the forum to run again", lambda: self.running("forum", "web"), PATIENCE, pause=1)
        self.before_upgrade = self.ledger.mark()
        self.held = self.start_collectors("held", 1)
        wire.inside(self.lab.wire.path, self.cause_hold)
        self.offsite.save_file()
        self.ledger.check_unbroken(self.before_upgrade)

    def schedule_dumps(self, cron: str) -> None:
        # Retention must not delete a backup that is compared.
        self.plane.must("backups", "schedule", "shop/db", cron, "--mode", "dump", "--target", "offsite", "--keep-last", "100")

    def dump(self, target: str) -> str:
        return self.back_up("shop/db", target, "--mode", "dump")

    def back_up(self, volume: str, target: str, *flags: str) -> str:
        """Returns the backup's ID. A scheduled backup may be running, and then goes first."""
        def attempt() -> tuple[int, str, str] | None:
            code, out, err = self.plane.tool("backups", "create", volume, *flags, "--target", target, "-o", "json")
            return None if "is busy with" in err else (code, out, err)

        code, out, err = wait_for("a backup's turn", attempt, PATIENCE, pause=1)
        equal(code, 0, out + err)
        return str(json.loads(out)["id"])

    def cause_hold(self) -> None:
        """Removes a layer whose processor another layer needs."""
        pipeline = {"receivers": ["otlp"], "processors": ["batch"], "exporters": ["otlp_http"]}
        for name, layer in {"batch": {"processors": {"batch": {}}}, "copy": {"service": {"pipelines": {"logs/copy": pipeline}}}}.items():
            (self.world.folder / f"{name}.yaml").write_text(json.dumps(layer))
            self.held.cli(f"configs apply -f {name}.yaml")
            self.held.cli(f"assignments create {name} --layer -l service.name=held --batch 100 --yes --wait")
        self.held.cli("assignments rm batch --clear --yes")
        wait_for("the hold", lambda: self.items("holds"), pause=0.5)

    def records(self, paths: Iterable[str] = RECORDS) -> set[str]:
        found = set()
        for path in paths:
            items = [it for it in self.items(path) if path != "backups" or it["state"] == "succeeded"]
            check(items, f"there are no {path}")
            found |= {f"{path}: {[it[field] for field in RECORDS[path].split()]}" for it in items}
        return found

    def processes(self) -> Json:
        """When each container and Collector started."""
        started = {it["Names"][0]: host.engine.inspect(it["Id"])["State"]["StartedAt"]
                   for host in self.hosts for it in host.engine.containers(label=["muster.kind=replica"], status=["running"])}
        for supervisor in self.fleet.supervisors + self.held.supervisors:
            below = descendants(supervisor.pid).items()
            collectors = {str(pid): born for pid, born in below if os.path.realpath(f"/proc/{pid}/exe") == str(self.fleet.collector.resolve())}
            check(collectors, "a supervisor runs no Collector")
            started |= collectors
        return started

    def is_connected(self) -> bool:
        check(all(it["state"] == "online" and it["in_sync"] for it in self.items("hosts")), str(self.items("hosts")))
        check(all(it["state"] == "connected" for it in self.items("agents")), str(self.items("agents")))
        return True

    def upgrade_server(self) -> None:
        """The CLI stays the old one."""
        old = self.plane.program
        self.plane.program = binary()
        self.plane.restart()
        self.plane.program = old

    def upgrade_hosts(self) -> None:
        for host in self.hosts:
            host.run("sh", "-ec", 'cp "$1" "$2.new"; mv "$2.new" "$2"; systemctl restart muster-agent', "sh", binary(), INSTALLED)
        self.plane.program = self.fleet.program = binary()

    def check_unchanged(self, records: set[str], processes: Json) -> None:
        wait_for("hosts and agents to reconnect", self.is_connected, 180, pause=1)
        stays("the same containers and Collectors", lambda: self.processes() == processes, WATCH_SECONDS, pause=2)
        equal(sorted(records - self.records()), [], "lost records")
        holds = self.items("holds")
        exposed = [effect for it in holds if it["kind"] == "exposure" for effect in it["effects"]]
        check(len(holds) == 2 and any("shop/db" in it for it in exposed), f"the old hold, and one for the database's port: {holds}")
        say(f"{len(processes)} containers and Collectors kept running, and {len(records)} records are unchanged")

    def work(self) -> None:
        self.roll_out()
        self.deploy()
        self.push()
        self.forum.update_preview()
        self.write_row()
        self.dump("offsite")
        self.plane.must("backups", "test", self.local_dump, seconds=300)
        equal(self.plane.must("exec", "page/client", "echo", "here"), "here\n", "exec")
        check("ready to accept connections" in self.plane.must("logs", "shop/db"), "the database's log is missing")
        for noun in ("hosts", "projects", "services", "deployments", "domains", "volumes", "agents", "configs", "assignments", "sources", "holds"):
            check(self.plane.table(noun, "list"), f"the CLI lists no {noun}")
        self.fleet.ends("done")
        say("deployments, a rollout, a Git sync, a backup and a restore test of the old backup succeeded")

    def close_database_port(self) -> None:
        """Until here the hold had no answer, and the same Compose file was deployed again."""
        self.outside_client.check_unbroken()
        processes = self.processes()
        self.plane.must("approve", "exposure:server", "--yes")
        wait_for("the port to close", lambda: not self.outside_client.connects(), PATIENCE, pause=1)
        equal(self.processes(), processes, "the containers and Collectors")
        say("one answer has closed the database's port")

    def restore_old_dump(self) -> None:
        # No scheduled dump may overlap the restore or the loss of the server.
        self.schedule_dumps(NIGHTLY)
        self.plane.must("backups", "restore", self.offsite_dump, "--yes", seconds=PATIENCE)
        equal(self.shop.sql(ROWS), self.dumped_rows, "the rows of the old dump")
        say("the old release's dump is restored from the bucket")

    def restore_old_files(self) -> None:
        self.forum.write_upload("overwritten")
        self.plane.must("backups", "restore", self.old_files, "--yes", seconds=PATIENCE)
        self.forum.check_data("old")
        say("the old release's backup of files is restored from the bucket")

    def check_recovery(self) -> None:
        # Only the latest backups have these rows.
        self.ledger.write_row()
        written_at = self.ledger.now()
        self.write_row()
        self.dump("offsite")
        self.forum.write_upload("latest")
        for volume in ("forum/uploads", "forum/data"):
            self.back_up(volume, "offsite")
        self.ledger.until_covered(written_at)
        rows = [it.sql(ROWS) for it in (self.shop, self.ledger)]
        records = self.records(RECOVERED)
        self.offsite.back_up_server()
        earlier = {it["id"] for it in self.items("restores")}

        def is_restored() -> bool:
            found = sorted((it["project"], it["state"]) for it in self.items("restores") if it["id"] not in earlier)
            equal([it for it in found if it[0] != "forum"], [("ledger", "succeeded"), ("shop", "succeeded")], "the recovery's restores")
            equal({state for project, state in found if project == "forum"}, {"succeeded"}, "the restores of the forum's volumes")
            return True

        self.offsite.destroy_and_recover()
        # These queries run inside the database's container, so they would also reach it while it loads without a network.
        wait_for("the restores", is_restored, PATIENCE, pause=1)
        equal([it.sql(ROWS) for it in (self.shop, self.ledger)], rows, "the recovered rows")
        wait_for("the forum", lambda: self.running("forum", "web") and self.running("forum", "db"), PATIENCE, pause=1)
        self.forum.check_data("latest")
        wait_for("hosts and agents to connect", self.is_connected, PATIENCE, pause=1)
        wait_for("the domain", lambda: all(self.get(host, DOMAIN)[0] == 200 for host in self.hosts), PATIENCE, pause=1)
        equal(sorted(records - self.records(RECOVERED)), [], "lost records")
        say(f"the old recovery file brought back both hosts, three databases, the uploads and {len(records)} records")


def main() -> None:
    parser = argparse.ArgumentParser(prog="trial upgrade", description=__doc__)
    parser.add_argument("old", type=pathlib.Path, help="the binary of the previous release; tools/build-released COMMIT builds it")
    old = parser.parse_args().old.resolve()
    if not old.is_file():
        parser.error(f"{old} is not a file")
    with World("upgrade") as world:
        site = Upgrade(world, old)
        for step in (site.upgrade_server, site.upgrade_hosts):
            say(f"{step.__name__.replace('_', ' ')}; held: {[it['effects'] for it in site.items('holds')]}")
            records, processes = site.records(), site.processes()
            step()
            after_upgrade = site.ledger.mark()
            site.check_unchanged(records, processes)
            site.work()
            site.ledger.check_unbroken(after_upgrade)
            site.offsite.until_server_backed_up(after_upgrade.at)
        say(f"alerts so far: {[(it['rule'], it['state']) for it in site.items('alerts/history')]}")
        site.close_database_port()
        site.forum.close_and_push()
        site.check_clients()
        site.held.lost_nothing()
        # Restores restart the databases, so they come last. The first replays a log that both releases wrote.
        site.ledger.check_restore(after_upgrade)
        site.ledger.check_restore(site.before_upgrade)
        site.restore_old_dump()
        site.restore_old_files()
        site.check_recovery()
    say("PASSED")


if __name__ == "__main__":
    main()
