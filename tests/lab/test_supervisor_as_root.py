"""What `muster supervisor` does as root: dropping privileges, the install command, and the guide's global service."""

import hashlib
import pathlib
import re
import shutil
import subprocess

import go_images
from client_harness import b64, bearer, file_server, run
from cluster import Cluster
from grounds import lab
from muster import binary
from plane import Plane, join_with
from supervised import Supervised, script
from world import BIN, ROOT, check, equal, full_only, wait_for


def ids(pid):
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return {name: set(re.search(rf"^{name}:(.*)", status, re.M)[1].split()) for name in ("Uid", "Gid", "Groups", "CapEff")}


def test_sec_3_sec_4_sec_21_sec_22_supervisor_and_downloaded_code_run_unprivileged(world):
    world.folder.chmod(0o755)
    run(world.folder, "minisign -G -W -p key.pub -s key")
    script(world.folder / "upgrade", "exec sleep 601")
    run(world.folder, "minisign -S -s key -m upgrade")
    agent = Supervised(world, {"capabilities": {"accepts_packages": True}, "agent": {
        "mode": "generic", "executable": script(world.folder / "program", "exec sleep 600"), "config_files": [],
        "package": {"public_keys": [(world.folder / "key.pub").read_text()]},
    }}, start=False)
    agent.file.chmod(0o600)
    agent.child = world.start("supervisor", [binary(), "supervisor", "--config", agent.file])
    agent.latest("health", lambda it: it.get("healthy"))
    file = {"downloadUrl": f"{file_server(world, world.folder)[0]}/upgrade", "headers": bearer("download"),
            "contentHash": b64(hashlib.sha256((world.folder / "upgrade").read_bytes()).digest()),
            "signature": b64((world.folder / "upgrade.minisig").read_bytes())}
    agent.send(packagesAvailable={"allPackagesHash": b64("2"), "packages": {"": {"version": "2", "hash": b64("2"), "file": file}}})
    agent.latest("packageStatuses", lambda it: it.get("packages", {}).get("", {}).get("agentHasVersion") == "2")
    check(any(b"601" in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes() for pid in agent.processes()), "the upgrade runs")
    for pid in (agent.child.pid, *agent.processes()):
        equal(ids(pid), {"Uid": {"65534"}, "Gid": {"65534"}, "Groups": {"65534"}, "CapEff": {"0" * 16}}, f"identity of {pid}")
    agent.child.stop()

    shutil.rmtree(agent.storage / "muster")
    (agent.storage / "persistent_state.yaml").write_text("instance_id: 01890a5d-ac96-774b-bcce-b302099a8057\n")
    refused = subprocess.run([binary(), "supervisor", "--config", agent.file], capture_output=True, text=True, timeout=60)
    check("refusing to run downloaded packages as root" in refused.stderr, f"a takeover from root: {refused.stderr}")


def test_supervisor_resolves_its_server_without_the_machines_nss_modules(world):
    generic = {"mode": "generic", "executable": script(world.folder / "program", "exec sleep 600"), "config_files": []}
    agent = Supervised(world, {"agent": generic}, start=False)
    agent.file.write_text(agent.file.read_text().replace("//127.0.0.1:", "//localhost:"))
    check("//localhost:" in agent.file.read_text(), "the endpoint has a host name")
    nsswitch = world.folder / "nsswitch.conf"
    nsswitch.write_text("hosts: missing\n")
    isolated = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/nsswitch.conf && exec "$@"', nsswitch]
    agent.child = world.start("supervisor", [*isolated, binary(), "supervisor", "--config", agent.file, "--user", "0"])
    agent.latest("health", lambda it: it.get("healthy"))


def configured(plane, count):
    """Assigns a pipeline, and returns the agents once this many run it."""
    body = "{receivers: {nop: }, exporters: {nop: }, service: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}}"
    plane.api("POST", "/api/v1/configs", {"name": "edge", "files": [{"name": "a.yaml", "body": body}]})
    plane.api("POST", "/api/v1/assignments", {"config": "edge", "selector": "service.name", "batch_percent": 100})
    wait_for("agents in sync", lambda: sum(bool(it["healthy"]) and it["config"]["state"] == "in sync" for it in plane.agents()) == count, 120, 0.3)
    return plane.agents()


def test_supervisor_install_command_starts_a_unit_that_survives_a_kill_and_a_second_install(world):
    ground = lab(world, 1, "none")
    plane, (host,) = Plane(world, ground), ground.hosts()
    host.run("install", BIN / "collector", "/usr/local/bin/otelcol-contrib")
    command = f"export OPAMP_TOKEN={plane.enrolment} && " + plane.api("GET", "/api/v1/supervisor/install")["command"]
    check("Started muster-supervisor.service" in join_with(host, command), "the install's output")
    (agent,) = configured(plane, 1)
    pid = host.unit_pid("muster-supervisor")
    equal(host.run("stat", "-c", "%U", f"/proc/{pid}/stat")[1].strip(), "muster-supervisor", "user")
    readable = host.run("sh", "-c", "cat /etc/muster-supervisor/supervisor.yaml /etc/systemd/system/muster-supervisor.service")[1]
    check(plane.enrolment not in readable, "the token is only in the environment file")
    equal(host.run("stat", "-c", "%a %U", "/etc/muster-supervisor/environment")[1].strip(), "600 root", "the environment file")

    def starts():
        return host.run("journalctl", "-u", "muster-supervisor")[1].count("Everything is ready")

    before = wait_for("the Collector's output in the journal", starts)
    host.kill_unit("muster-supervisor")
    wait_for("the Collector to run again", lambda: starts() > before, pause=0.3)
    host.run("sh", "-c", "echo BACKEND_KEY=key >> /etc/muster-supervisor/environment")
    check("Kept /etc/muster-supervisor/supervisor.yaml" in join_with(host, command), "a second install keeps the file")
    check("BACKEND_KEY=key" in host.run("cat", "/etc/muster-supervisor/environment")[1], "a second install keeps added variables")
    equal([it["instance_uid"] for it in plane.agents()], [agent["instance_uid"]], "agents")

    other = plane.api("POST", "/api/v1/tokens", {"label": "other"})["token"]
    code, said = host.run("sh", "-c", "cd /run/join && " + command.replace(plane.enrolment, other), check=False, seconds=300)
    check(code != 0 and "keeps its previous token" in said, f"an install with another token: {said}")
    wait_for("the agent to connect again", lambda: [it["state"] for it in plane.agents()] == ["connected"], 120, 0.3)
    equal(host.run("systemctl", "show", "-P", "OOMPolicy", "muster-supervisor")[1].strip(), "continue", "OOMPolicy")


def test_a_stop_after_an_oom_kill_is_a_crash_and_the_next_revision_applies(world):
    """As systemd stops a unit without OOMPolicy. A directory stands in for the unit's cgroup."""
    agent = Supervised(world, start=False)
    group = re.search(r"^0::/(.*)", pathlib.Path("/proc/self/cgroup").read_text(), re.M)
    events = world.folder / "cgroup" / (group[1] if group else "") / "memory.events"
    events.parent.mkdir(parents=True)
    events.write_text("oom_kill 0\n")
    isolated = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /sys/fs/cgroup && exec "$@"', world.folder / "cgroup"]
    agent.child = world.start("supervisor", [*isolated, binary(), "supervisor", "--config", agent.file, "--user", "0"])
    agent.latest("health")
    agent.applies(agent.pipeline.config("hungry"))
    events.write_text("oom_kill 1\n")
    agent.child.stop()
    agent.start()
    wait_for("the cause", lambda: any(not it.get("healthy") and "out of memory" in it.get("lastError", "") for it in agent.received("health")))
    equal(agent.received("agentDisconnect"), [], "goodbyes")
    agent.applies(agent.pipeline.config("modest"))
    agent.pipeline.delivers("modest")


@full_only
def test_supervisor_runs_on_every_host_as_the_guides_global_service(world):
    ground = Cluster(world, 2)
    plane = ground.plane
    (text,) = re.findall(r"```yaml\n(name: telemetry\n.*?)```", (ROOT / "docs/guide/supervisor.md").read_text(), re.S)
    go_images.load(world, ground.hosts, "collector")
    for host in plane.lab.hosts():
        host.run(binary(), "agent", "host-access", "allow")
    text = re.sub(r"image: .*", "image: lab/otelcol:1", text).replace("wss://muster.example.com:4320/v1/opamp", plane.url("ws"))
    file = plane.files("telemetry", text, {"ca.pem": pathlib.Path(plane.ca).read_text(), ".env": f"OPAMP_TOKEN={plane.enrolment}\n"})
    deploy = ("deploy", "-f", file, "--yes", "--allow-host-access")
    wait_for("host access", lambda: plane.tool(*deploy, "--dry-run")[0] == 0, 30)
    plane.must(*deploy)
    configured(plane, 2)
    for host in plane.lab.hosts():
        equal(len(plane.agents(selector=f"host.name={host.name}")), 1, f"agents on {host.name}")
