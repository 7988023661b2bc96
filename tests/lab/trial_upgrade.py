"""Upgrades a running installation of an earlier release: first the server, which its CLI, host agents and supervisors must go on
working with, then the host agents. No container or Collector may restart, no request may fail, and no record may be lost."""

import argparse
import json
import os
import pathlib

import wire
from cluster import Json
from installation import INSTALLED, Installation, say
from muster import binary
from world import World, check, descendants, equal, stays, wait_for

# The fields of each list that an upgrade must keep. A hold's ID is derived from the way that a release encodes its effects.
RECORDS = {
    "hosts": "id name", "projects": "name created_at", "services": "id name project", "deployments": "id state created_at finished_at",
    "domains": "name", "volumes": "name project", "backups": "id state created_at", "agents": "instance_uid", "configs": "name",
    "assignments": "id config state", "config-secrets": "name", "sources": "name commit state", "tokens": "id", "users": "name role",
    "holds": "kind summary", "audit?limit=500": "id action at",
}
# Longer than the host agent's interval between passes.
WATCH_SECONDS = 40


class Upgrade(Installation):
    def __init__(self, world: World, old: pathlib.Path) -> None:
        super().__init__(world, old, collectors=2)
        # Retention must not delete a backup that is compared.
        self.plane.must("volumes", "schedule", "shop/db", "*/2 * * * *", "--mode", "dump", "--keep-last", "100")
        self.plane.must("volumes", "backup", "shop/db")
        self.backup = next(it["id"] for it in self.items("backups") if it["state"] == "succeeded")
        self.held = self.start_collectors("held", 1)
        wire.inside(self.lab.wire.path, self.cause_hold)

    def cause_hold(self) -> None:
        """Removes a layer whose processor another layer needs."""
        pipeline = {"receivers": ["otlp"], "processors": ["batch"], "exporters": ["otlp_http"]}
        for name, layer in {"batch": {"processors": {"batch": {}}}, "copy": {"service": {"pipelines": {"logs/copy": pipeline}}}}.items():
            (self.world.folder / f"{name}.yaml").write_text(json.dumps(layer))
            self.held.cli(f"configs apply -f {name}.yaml")
            self.held.cli(f"assignments create {name} --layer -l service.name=held --batch 100 --yes --wait")
        self.held.cli("assignments rm batch --clear --yes")
        wait_for("the hold", lambda: self.items("holds"), pause=0.5)

    def records(self) -> set[str]:
        found = set()
        for path, fields in RECORDS.items():
            items = [it for it in self.items(path) if path != "backups" or it["state"] == "succeeded"]
            check(items, f"there are no {path}")
            found |= {f"{path}: {[it[field] for field in fields.split()]}" for it in items}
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
        equal(len(self.items("holds")), 1, "holds")
        say(f"{len(processes)} containers and Collectors kept running, and {len(records)} records are unchanged")

    def work(self) -> None:
        self.roll_out()
        self.deploy()
        self.push()
        self.write_row()
        self.plane.must("volumes", "backup", "shop/db")
        self.plane.must("volumes", "test-restore", self.backup, seconds=300)
        equal(self.plane.must("exec", "page/client", "echo", "here"), "here\n", "exec")
        check("ready to accept connections" in self.plane.must("logs", "shop/db"), "the database's log is missing")
        for noun in ("hosts", "projects", "services", "deployments", "domains", "volumes", "agents", "configs", "assignments", "sources", "holds"):
            check(self.plane.table(noun, "list"), f"the CLI lists no {noun}")
        self.fleet.ends("done")
        say("deployments, a rollout, a Git sync, a backup and a restore test of the old backup succeeded")


def main() -> None:
    parser = argparse.ArgumentParser(prog="trial upgrade", description=__doc__)
    parser.add_argument("old", type=pathlib.Path, help="the earlier release's binary; tools/build-released COMMIT builds it")
    old = parser.parse_args().old.resolve()
    if not old.is_file():
        parser.error(f"{old} is not a file")
    with World("upgrade") as world:
        site = Upgrade(world, old)
        for step in (site.upgrade_server, site.upgrade_hosts):
            say(f"{step.__name__.replace('_', ' ')}; held: {[it['effects'] for it in site.items('holds')]}")
            records, processes = site.records(), site.processes()
            step()
            site.check_unchanged(records, processes)
            site.work()
        say(f"alerts so far: {[(it['rule'], it['state']) for it in site.items('alerts/history')]}")
        site.check_clients()
        site.held.lost_nothing()
    say("PASSED")


if __name__ == "__main__":
    main()
