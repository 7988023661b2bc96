"""The demo of `muster dev`: its bad rollout, and the real Collector that it supervises."""

import json
import os
import signal
import subprocess

from muster import binary
from world import BIN, check, descendants, equal, full_only, identity, wait_for


class Dev:
    """`muster dev` in a home of its own, with the real Collector in PATH."""

    def __init__(self, world):
        self.world, self.home = world, world.folder
        (self.home / "otelcol-contrib").symlink_to(BIN / "collector")
        path = f"{self.home}:{os.environ['PATH']}"
        self.env = {"HOME": str(self.home), "XDG_CONFIG_HOME": str(self.home / "config"), "PATH": path}
        self.start()

    def start(self):
        command = [binary(), "dev", "--no-demo-host", "--listen", "127.0.0.1:0", "--opamp-listen", "127.0.0.1:0"]
        self.child = self.world.start("dev", command, cwd=self.home, env=self.env)
        self.child.line("Ctrl-C stops")

    def run(self, *words, code=0):
        ran = subprocess.run([binary(), *words], env=self.env, capture_output=True, text=True, timeout=200, check=False)
        equal(ran.returncode, code, f"the exit code of {words}, which printed {ran.stdout}{ran.stderr}")
        return ran.stdout + ran.stderr if code else ran.stdout

    def json(self, *words):
        return json.loads(self.run(*words, "-o", "json"))

    def agents(self, name):
        return self.json("agents", "list", "-l", f"service.name={name}")["items"]

    def settled(self, name, count):
        def probe():
            agents = self.agents(name)
            states = [(it["state"], it["config"]["state"], it["config"]["revision"]) for it in agents]
            equal(states, [("connected", "in sync", 1)] * count, f"{name}, {[it['config'].get('reason') for it in agents]}")
            return True
        wait_for(f"{name} on revision 1", probe)

    def bad_rollout(self):
        said = self.run("dev", "bad-rollout")
        for text in ("Revision 2 of", "is rolled back: telemetry: ", "4 agents had the bad revision; the other 32 never got it"):
            check(text in said, said)
        self.settled("simulated-collector", 36)


def test_dev_supervises_an_installed_collector_and_keeps_the_bad_revision_from_it(world):
    dev = Dev(world)
    dev.settled("local-collector", 1)
    uid = dev.agents("local-collector")[0]["instance_uid"]
    effective = wait_for("its effective configuration", lambda: dev.json("agents", "show", uid)["effective_config"])
    check("port: 8888" not in json.dumps(effective), "it takes the port of a Collector that runs as a service")

    # Retargeted to a real agent, the demo's assignment is left alone and a new one takes its place.
    old = dev.json("assignments", "list", "--config", "simulated-collector")["items"][0]["id"]
    dev.run("assignments", "set", old, "-l", "service.name=local-collector", "--yes")
    dev.bad_rollout()
    equal(dev.json("assignments", "show", old)["revision"], 1, "the revision of the retargeted assignment")
    equal(dev.json("agents", "show", uid)["config"]["config"], "local-collector", "the Collector's configuration")

    children = descendants(dev.child.pid)
    check(len(children) >= 2, f"the supervisor and its Collector: {children}")
    os.kill(dev.child.pid, signal.SIGKILL)
    wait_for("the children to exit", lambda: all(identity(pid) != born for pid, born in children.items()))


@full_only
def test_dev_repeats_the_bad_rollout_also_after_a_restart_in_the_middle(world):
    dev = Dev(world)
    dev.bad_rollout()
    dev.bad_rollout()
    follower = world.start("follower", [binary(), "dev", "bad-rollout"], env=dev.env)
    follower.line("Watch it at")
    equal(dev.child.stop(20), 0, "the exit code of muster dev")
    dev.start()
    dev.run("dev", "bad-rollout")
    dev.bad_rollout()
    dev.settled("local-collector", 1)


def test_dev_refuses_the_bad_rollout_if_a_real_agent_matches(world):
    dev = Dev(world)
    settings = json.loads((dev.home / "var/dev/local-collector/supervisor.yaml").read_text())
    settings["agent"]["description"]["identifying_attributes"]["service.name"] = "simulated-collector"
    settings["storage"]["directory"] = str(dev.home / "real")
    (dev.home / "real.yaml").write_text(json.dumps(settings))
    world.start("real", [binary(), "supervisor", "--config", dev.home / "real.yaml"])
    real = wait_for("the agent", lambda: [it for it in dev.agents("simulated-collector") if it["labels"] == {"demo": "local"}])
    dev.run("agents", "label", real[0]["instance_uid"], "demo=simulated", "--yes")
    said = dev.run("dev", "bad-rollout", code=1)
    check(f"agent {real[0]['instance_uid']} matches the demo's assignment but is not simulated" in said, said)
    equal(dev.json("configs", "show", "simulated-collector")["revision"], 1, "the latest revision")
