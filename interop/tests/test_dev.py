"""The demo of `muster dev`: its bad rollout, its preview, the real Collector that it supervises, and daily commands on its app."""

import contextlib
import json
import os
import pty
import re
import signal
import subprocess
import termios

from muster import binary
from world import BIN, ROOT, check, descendants, equal, full_only, identity, wait_for


class Dev:
    """`muster dev` in a home of its own, with the real Collector in PATH."""

    def __init__(self, world):
        self.world, self.home = world, world.folder
        (self.home / "otelcol-contrib").symlink_to(BIN / "collector")
        path = f"{self.home}:{os.environ['PATH']}"
        self.env = {"HOME": str(self.home), "XDG_CONFIG_HOME": str(self.home / "config"), "PATH": path}
        # No such socket, so the host is a simulated one and never this machine.
        self.env["DOCKER_HOST"] = f"unix://{self.home}/none"
        self.start()

    def start(self):
        command = [binary(), "dev", "--listen", "127.0.0.1:0", "--opamp-listen", "127.0.0.1:0"]
        self.child = self.world.start("dev", command, cwd=self.home, env=self.env)
        self.child.line("Ctrl-C stops")

    def run(self, *words, code=0):
        ran = subprocess.run([binary(), *words], env=self.env, cwd=self.home, capture_output=True, text=True, timeout=200, check=False)
        equal(ran.returncode, code, f"the exit code of {words}, which printed {ran.stdout}{ran.stderr}")
        return ran.stdout + ran.stderr if code else ran.stdout

    def on_terminal(self, *words):
        """The lines that a command prints to a terminal of 80 columns."""
        reader, terminal = pty.openpty()
        termios.tcsetwinsize(terminal, (24, 80))
        printed = b""
        with subprocess.Popen([binary(), *words], env=self.env, stdout=terminal), contextlib.suppress(OSError):
            os.close(terminal)
            while chunk := os.read(reader, 4096):
                printed += chunk
        os.close(reader)
        return printed.decode().splitlines()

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
    check(f"agent {real[0]['instance_uid']} matches the demo's rollout but is not simulated" in said, said)
    equal(dev.json("configs", "show", "simulated-collector")["revision"], 1, "the latest revision")


def test_dev_simulated_preview_equals_that_of_a_real_collector(world):
    dev = Dev(world)
    dev.settled("simulated-collector", 36)
    dev.run("agents", "sample", "sim-eu-west-01", "--pipeline", "logs", "--yes")
    preview = ("configs", "preview", "simulated-collector", "--agent", "sim-eu-west-01", "-f")
    draft = dev.home / "collector.yaml"
    draft.write_text((ROOT / "crates/assembly/control-plane/src/dev/draft.yaml").read_text())
    live = dev.json(*preview, draft)
    (dev.home / "otelcol-contrib").unlink()
    simulated = dev.json(*preview, draft)
    equal(["simulated" in json.dumps(it.pop("limits")) for it in (live, simulated)], [False, True], "the labels")
    check("/health-foods" in json.dumps(live), live)
    equal(simulated, live, "the simulated diff")
    draft.write_text(draft.read_text().replace('IsMatch(body, "/health")', "Len(body) > 9"))
    check("otelcol-contrib" in dev.run(*preview, draft, code=1), "a function that is not simulated needs a Collector")


@full_only
def test_dev_daily_commands_work_as_people_guess_them(world):
    dev = Dev(world)

    def run(line):
        return dev.run(*line.split())

    run("deployments show 1 --wait")
    check("no project is given" in dev.run("restart", "--yes", code=2), "outside a project")
    (dev.home / "compose.yaml").write_text("name: demo-shop\nservices: {web: {image: unused}}")
    run("env set GREETING=a=b --yes")
    equal(run("env get GREETING"), "a=b\n", "the variable")
    run("restart web --yes")
    run("rollback --yes")
    equal(run("env demo-shop -o name"), "", "the variables after a rollback, which skips the restart")
    check("prices in EUR" in run("logs web"), "the log")
    for line, replicas in (("stop", 0), ("start demo-shop", 1), ("scale web 0", 0)):
        run(f"{line} --yes")
        equal(dev.json("status", "demo-shop/web")["wanted"], replicas, line)
    check(run("open").endswith("/projects/demo-shop\n"), "without a domain, the console opens")
    equal([dev.json(noun, "ls", "demo-shop")["items"] for noun in ("backups", "domains")], [[], []], "its backups and domains")

    for command, age in (("agent ls", ""), ("audit", "s ago"), ("history", "s ago")):
        lines = dev.on_terminal(*command.split())
        check(max(map(len, lines)) <= 80 and age in lines[1], lines)
    short = next(line for line in dev.on_terminal("agents") if "sim-eu-west-01" in line).split()[-1]
    equal((len(short) < 36, dev.json("agents", "show", short)["host"]), (True, "sim-eu-west-01"), "a short ID")
    check(re.search(r"T\d\d:\d\d:\d\dZ +[-\w]{36}$", run("agents ls"), re.MULTILINE), "a pipe gets times and whole IDs")

    (dev.home / "collector.yaml").write_text((ROOT / "crates/assembly/control-plane/src/dev/draft.yaml").read_text())
    run("configs apply simulated-collector -f collector.yaml")
    run("rollout set-revision simulated-collector 2 --soak 0s --telemetry-gate off --approval first --yes")
    wait_for("the first stage", lambda: run("approve -o name").startswith("rollout:"))
    run("approve simulated-collector --yes")
    wait_for("the rollout", lambda: dev.json("rollout", "status", "simulated-collector")["state"] == "done")
    run("rollback simulated-collector --yes")
    dev.settled("simulated-collector", 36)
