"""`muster supervisor` in generic mode: the guide's nginx and rsyslog examples, and misbehaving programs."""

import re
import socket
import time
import urllib.request
import uuid

from client_harness import b64, bearer
from supervised import Supervised, fixed_port, script, start_supervisor
from test_client_telemetry import Sink
from world import ROOT, check, equal, full_only, identity, wait_for


def from_guide(world, title, ports):
    """Starts the example under this heading. Only paths, ports and the healthy window are replaced."""
    section = (ROOT / "docs/reference/supervisor-generic.md").read_text().partition(f"## {title}\n")[2].partition("\n## ")[0]
    for old, new in {"/etc/muster-supervisor": world.folder, "/var/lib/muster-supervisor": world.folder, **ports}.items():
        section = section.replace(old, str(new))
    settings, local, remote = re.findall(r"```\w+\n(.*?)```", section, re.S)[:3]
    agent = Supervised(world, start=False)
    (world.folder / f"{title}.conf").write_text(local)
    settings = re.sub(r"endpoint: .*", f"endpoint: {agent.server.url('ws')}", settings)
    agent.file.write_text(settings.replace("\nagent:\n", "\nagent:\n  config_apply_timeout: 3s\n"))
    agent.start({"OPAMP_TOKEN": "unused"})
    return agent, remote


def test_supervisor_reloads_nginx_and_rolls_back_a_bad_site(world):
    port = fixed_port()
    agent, site = from_guide(world, "nginx", {"8080": port, "8081": fixed_port()})

    def serves(text):
        wait_for(f"the page {text}", lambda: urllib.request.urlopen(f"http://127.0.0.1:{port}/").read().decode().strip() == text)

    agent.applies(site)
    serves("hello")
    started = agent.latest("health")["startTimeUnixNano"]
    agent.applies(site.replace("hello", "second"))
    serves("second")
    agent.fails(site.replace("location", "locaton"), 'unknown directive "locaton"')
    with socket.create_server(("127.0.0.1", 0)) as taken:
        agent.fails(site.replace(str(port), str(taken.getsockname()[1])), "Address already in use")
        agent.latest("effectiveConfig", lambda it: it["configMap"]["configMap"][""]["body"] == b64(site.replace("hello", "second")))
        serves("second")
    equal(agent.latest("health")["startTimeUnixNano"], started, "the start time after reloads")
    # The rollback replaces the worker, and one scan of the process table can miss both the old and the new one.
    wait_for("a watchdog, a master and a worker", lambda: len(agent.processes()) >= 3)
    agent.kill()


def test_supervisor_restarts_rsyslog_with_remote_rules(world):
    port = fixed_port()
    agent, rules = from_guide(world, "rsyslog", {"5514": port})
    agent.applies(rules)
    agent.fails(rules.replace("omfile", "omnothing"), "omnothing")
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(b"<11>Jan  1 00:00:00 web-1 shop: checkout failed\n")
    output = world.folder / "muster/errors.log"
    wait_for("the message", lambda: output.exists() and "checkout failed" in output.read_text())


def generic(world, body, **agent):
    executable = script(world.folder / "program", body)
    return Supervised(world, {"agent": {"mode": "generic", "executable": executable, "config_files": [], **agent}})


def test_v1_v23_v28_supervisor_restarts_a_crashing_program_with_backoff_and_its_environment(world):
    begun, starts = time.monotonic(), world.folder / "starts"
    agent = generic(world, f'echo >> {starts}; echo "region is $REGION"; exit 7', env={"REGION": "eu-1"})
    wait_for("three starts", lambda: starts.exists() and len(starts.read_text()) >= 3)
    check(time.monotonic() - begun >= 3, "the pauses of 1 s and 2 s were skipped")
    agent.latest("health", lambda it: "exited with code 7" in it.get("lastError", "") and "region is eu-1" in it["lastError"])
    agent.child.stop()
    # The program asks the supervisor to stop, and exits at the same moment.
    script(world.folder / "program", "kill -TERM $PPID; exit 7")
    equal(start_supervisor(world, agent.file).process.wait(60), 0, "exit code")


def test_health_5_health_8_supervisor_reports_a_start_time_only_while_the_program_runs(world):
    stop, begun = world.folder / "stop", time.time_ns()
    agent = generic(world, f"until test -e {stop}; do sleep 0.05; done; exit 7")
    running = agent.latest("health", lambda it: it.get("healthy") and "startTimeUnixNano" in it)
    stopped = time.time_ns()
    check(begun <= int(running["startTimeUnixNano"]) <= int(running["statusTimeUnixNano"]) <= stopped, f"while it runs: {running}")
    stop.touch()
    exited = wait_for("the exit", lambda: [it for it in agent.received("health") if "exited with code 7" in it.get("lastError", "")])[0]
    check("startTimeUnixNano" not in exited, f"a start time after the exit: {exited}")
    check(stopped <= int(exited["statusTimeUnixNano"]) <= time.time_ns(), f"the time of the exit: {exited}")


def test_v13_supervisor_ends_a_program_that_ignores_signals_and_its_children(world):
    ready = world.folder / "ready"
    agent = generic(world, f"trap '' TERM; sleep 600 & touch {ready}; wait", stop_grace_period="200ms")
    wait_for("the program", ready.exists)
    ready.unlink()
    # The next supervisor starts at once, and must wait for the orphan's end before it starts another.
    old = agent.processes()
    agent.child.kin.update(old)
    agent.child.process.kill()
    agent.start()
    wait_for("the second program", ready.exists)
    wait_for("the first one to be gone", lambda: all(identity(pid) != born for pid, born in old.items()), 1)
    second = agent.processes()
    agent.child.kin.update(second)
    agent.child.process.terminate()
    equal(agent.child.process.wait(60), 0, "exit code")
    check(all(identity(pid) != born for pid, born in second.items()), "processes are left after a stop")


@full_only
def test_supervisor_checks_and_reloads_by_command_and_exports_telemetry_for_a_program(world):
    sink, loaded = Sink(world, "sink"), world.folder / "loaded"
    executable = script(world.folder / "program", f'cp "$1/app.conf" {loaded}; while echo tick; do sleep 0.2; done')
    agent = Supervised(world, {"capabilities": {"reports_own_logs": True}, "agent": {
        "mode": "generic", "executable": executable, "args": ["{config_dir}"], "config_files": [], "remote_files": ["app.conf"],
        "reload": {"command": ["cp", "{config_dir}/app.conf", str(loaded)]}, "health": {"command": ["grep", "good", str(loaded)]},
        "startup_timeout": "10s", "own_metrics_interval": "200ms",
    }})
    agent.applies("good 1")
    agent.applies("good 2")
    destination = {"destinationEndpoint": sink.url, "headers": bearer("sink")}
    agent.send(connectionSettings={"hash": b64("1"), "ownMetrics": destination, "ownLogs": destination})
    uid = uuid.UUID(agent.server.child.of("message")[0]["uid"])
    check("tick" in str(sink.receive("Logs", uid)) and "supervisor.agent.starts" in str(sink.receive("Metrics", uid)), "telemetry")
    agent.fails("bad", "not healthy after 10s: the health check exited with code 1")
    wait_for("the rollback", lambda: loaded.read_text() == "good 2")
    agent.send(remoteConfig={"configHash": b64("escape"), "config": {"configMap": {"../escape": {"body": b64("x")}}}})
    wait_for("a refusal", lambda: any("not in agent.remote_files" in it.get("errorMessage", "") for it in agent.received("remoteConfigStatus")))
