"""`muster hosts upgrade` on hosts with systemd, with binaries signed by the real minisign."""

import json
import subprocess

from cluster import Cluster
from muster import binary
from plane import join_with
from world import FULL, check, equal, full_only, starts_first, wait_for

WEB = "services: {web: {image: 'lab/web:v1', ports: ['8080:80']}}"
INSTALLED = "/usr/local/bin/muster"


class Fleet(Cluster):
    """Hosts that trust the key `release`, with a service on h1 that a client keeps asking."""

    def __init__(self, world, hosts):
        super().__init__(world, hosts, joined=False)
        for key in ("release", "other"):
            self.minisign("-G", "-W", "-p", f"{key}.pub", "-s", f"{key}.key")
        for host in self.hosts:
            join_with(host, self.plane.must("hosts", "add", host.name, "--upgrade-key", "release.pub", "-o", "name").strip())
            self.plane.until_host(host.name, "online")
            if host is self.hosts[0]:
                self.plane.deployed("site", WEB)
        self.before = self.untouched()
        self.poller = self.poll(self.hosts[0], 8080)

    def minisign(self, *argv):
        subprocess.run(["minisign", *argv], cwd=self.world.folder, check=True, capture_output=True)

    def script(self, name, on_run, key="release"):
        """A signed binary that passes for an agent until it is run as one."""
        text = f'#!/bin/sh\ntouch /run/ran-{name}\ncase "$*" in "agent run"*) {on_run} ;; esac\nexec {INSTALLED} "$@"\n'
        (self.world.folder / name).write_text(text)
        self.minisign("-S", "-s", f"{key}.key", "-m", name)
        return name

    def upgrade(self, name, *flags):
        """The exit code, the errors and each host's entry."""
        arch = self.hosts[0].run("uname", "-m")[1].strip()
        code, out, err = self.plane.tool("hosts", "upgrade", "--binary", name, "--arch", arch, "--yes", "-o", "json", *flags, seconds=600)
        return code, err, json.loads(out)["hosts"] if out else []

    def fails(self, name, state, reason, *flags):
        """The first host ends in this state, and no other is touched."""
        code, err, hosts = self.upgrade(name, *flags)
        check(code == 1 and reason in err, f"{name} exited with {code}: {err}")
        equal([it["state"] for it in hosts], [state] + ["skipped"] * (len(self.hosts) - 1), f"the hosts after {name}")
        check(not self.hosts[0].path(INSTALLED + ".new").exists(), "the staged binary was left behind")

    def untouched(self):
        host, container = self.one("site", "web")
        return container["Id"], container["State"]["StartedAt"], host.unit_pid("muster-netd")

    def runs(self, host, file):
        """Whether this file is both the running agent and the installed binary."""
        script = f"cmp {file} /proc/{host.unit_pid('muster-agent')}/exe && cmp {file} {INSTALLED}"
        return host.run("sh", "-c", script, check=False, seconds=300)[0] == 0


@full_only
@starts_first
def test_req_5_req_6_h49_bad_agents_never_run_or_roll_back_and_a_good_one_stays(world):
    fleet = Fleet(world, 2)
    refuses_bad_signatures(fleet)
    rolls_back(fleet)
    upgrades_in_waves(fleet)
    equal(fleet.untouched(), fleet.before, "the container and netd")
    fleet.poller.unbroken()


def refuses_bad_signatures(fleet):
    host, folder = fleet.hosts[0], fleet.world.folder
    fleet.fails(fleet.script("foreign", "exit 0", key="other"), "failed", "does not trust the signing key")
    with (folder / fleet.script("tampered", "exit 0")).open("a") as file:
        file.write("# changed after signing\n")
    fleet.fails("tampered", "failed", "bad signature")
    host.run("muster", "agent", "upgrade-keys", "--remove", folder / "release.pub")
    fleet.fails(fleet.script("keyless", "exit 0"), "failed", "has no upgrade key")
    host.run("muster", "agent", "upgrade-keys", "--add", (folder / "release.pub").read_text().split()[-1])
    (folder / "tampered.minisig").write_text("not a signature\n")
    code, err, _ = fleet.upgrade("tampered")
    check(code == 2 and "not a minisign signature" in err, f"{code}: {err}")
    equal(list(host.path("/run/lab").parent.glob("ran-*")), [], "binaries that ran")


def rolls_back(fleet):
    host, folder = fleet.hosts[0], fleet.world.folder
    (folder / "broken").write_text("#!/bin/sh\nexit 1\n")
    fleet.minisign("-S", "-s", "release.key", "-m", "broken")
    fleet.fails("broken", "failed", "does not run")
    fleet.fails(fleet.script("crashes", "echo >> /run/starts; kill -SEGV $$"), "rolled_back", "crashed")
    fleet.fails(fleet.script("hangs", "trap '' TERM; sleep 4003"), "rolled_back", "did not connect within 10 s", "--connect-timeout", "10s")

    equal(host.path("/run/starts").read_text(), "\n", "starts of the crashing binary")
    check("sleep\x004003" not in host.run("sh", "-c", "cat /proc/[0-9]*/cmdline", check=False)[1], "the hung agent still runs")
    check(fleet.runs(host, binary()), "the old agent does not run")
    equal(fleet.plane.must("exec", "site/web", "echo", "back"), "back\n", "an exec through the old agent")


def upgrades_in_waves(fleet):
    plane, new = fleet.plane, fleet.world.folder / "new"
    # Another file that is as good, and faster to hash. The added byte is for a binary that was stripped already.
    subprocess.run(["strip", "-o", new, binary()], check=True)
    with new.open("ab") as file:
        file.write(b"\0")
    fleet.minisign("-S", "-s", "release.key", "-m", "new")
    number = plane.must("hosts", "upgrade", "--binary", "new", "--yes", "--no-wait", "-o", "name", seconds=600).strip()
    code, err, _ = fleet.upgrade("broken")
    check(code == 1 and "another upgrade is running" in err, f"{code}: {err}")
    wait_for("the upgrade", lambda: plane.api("GET", f"/api/v1/host-upgrades/{number}")["finished_at"], 900, pause=0.3)
    hosts = json.loads(plane.must("hosts", "upgrades", "show", number, "-o", "json"))["hosts"]
    equal([(it["state"], it["wave"], it["reason"]) for it in hosts], [("upgraded", 1, None), ("upgraded", 2, None)], "the hosts")
    check(all(fleet.runs(host, new) for host in fleet.hosts), "the new agent does not run everywhere")
    actions = {it["action"] for it in plane.api("GET", f"/api/v1/audit?object=host-upgrade/{number}")["items"]}
    equal(actions, {"host-upgrade.start", "host-upgrade.end"}, "the audit entries")
    if FULL:
        code, err, hosts = fleet.upgrade("new", "h2")
        equal((code, [it["state"] for it in hosts]), (0, ["unchanged"]), f"a second run ({err})")
        fleet.hosts[1].reboot()
        wait_for("the new agent after a reboot", lambda: fleet.runs(fleet.hosts[1], new), pause=0.5)


@full_only
def test_req_6_an_interrupted_or_frozen_trial_rolls_back(world):
    fleet = Fleet(world, 1)
    host, plane = fleet.hosts[0], fleet.plane
    arch = host.run("uname", "-m")[1].strip()

    def freeze():
        wait_for("the new agent to connect", lambda: "connected  since" in host.run("muster", "agent", "status")[1])
        host.run("sh", "-c", "kill -STOP $(cat /run/trial)")

    def restart_server_and_agent():
        plane.restart()
        host.kill_unit("muster-agent")

    faults = [("sleep 4004", restart_server_and_agent, "restarted"), ("true", freeze, "stopped responding"), ("sleep 4004", host.reboot, "restarted")]
    for count, (on_run, fault, reason) in enumerate(faults):
        host.path("/run/trial").unlink(missing_ok=True)
        name = fleet.script(f"trial{count}", f"echo $$ > /run/trial; {on_run}")
        number = plane.must("hosts", "upgrade", "--binary", name, "--arch", arch, "--yes", "--no-wait", "-o", "name").strip()
        wait_for("the trial", host.path("/run/trial").exists, 120)
        fault()
        path = f"/api/v1/host-upgrades/{number}"
        wait_for("the upgrade", lambda path=path: plane.api("GET", path)["finished_at"], 180, pause=0.3)
        [result] = plane.api("GET", path)["hosts"]
        check(result["state"] == "rolled_back" and reason in result["reason"], f"after {fault.__name__}: {result}")
        check(fleet.runs(host, binary()), "the old agent does not run")
