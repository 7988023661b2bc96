"""Unusual ways for a machine to become a host; test_journey_host.py has the usual one. What goes wrong with it is in
test_one_host_faults.py. In each test things of somebody else are on the host, and are untouched at the end."""

import os
import pathlib
import re
import shlex
import subprocess

import plane as planes
import projects
import wire
from grounds import ENGINES, OneHost, lab
from machines import Broken
from muster import binary
from world import check, equal, full_only, stays, wait_for

NEEDS = ("agent run", "deploy", "logs")


def unready():
    """Why these tests cannot run with this binary, or None."""
    lacking = planes.lacks(*NEEDS)
    return lacking and f"this muster has no command `{lacking}`"


@full_only
def test_join_3_join_7_a_used_join_token_makes_no_second_host(world):
    ground = OneHost(world, hosts=2)
    other = ground.hosts[1]
    command = ground.plane.join_command("twice")
    before = len(ground.plane.hosts())
    planes.join_with(other, command)
    equal(len(ground.plane.hosts()), before + 1, "hosts after the first use")
    # A running agent would write its identity again.
    other.run("systemctl", "stop", planes.AGENT)
    other.run("sh", "-c", "rm -rf /etc/5050; tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id")
    refused = refusal(other, command)
    check("duplicate_host" in refused or "token" in refused, f"it says why: {refused}")
    equal(len(ground.plane.hosts()), before + 1, "hosts after the second")
    equal(ground.plane.host(ground.host.name)["state"], "online", "the first host")
    ground.foreign.untouched()


def refusal(host, command):
    """What the join command said when it failed."""
    try:
        said = planes.join_with(host, command)
    except Broken as refused:
        return str(refused)
    return check(False, f"it joined: {said}")


@full_only
def test_connect_7_a_copied_identity_is_refused_as_duplicate_host_and_the_first_stays(world):
    ground = OneHost(world, hosts=2)
    first, second = ground.hosts
    ground.plane.deployed("page", projects.page())
    wait_for("the page", lambda: ground.page(projects.ADMIN_PORT) == "v1", 20)
    poller = ground.poll(projects.ADMIN_PORT)
    second.run("sh", "-c", "mkdir -p /etc/5050; cat >/etc/5050/agent.json; chmod 600 /etc/5050/agent.json", text=first.path("/etc/5050/agent.json").read_text())
    second.run("cp", first.path("/usr/local/bin/muster"), "/usr/local/bin/muster")
    for unit in first.path("/etc/systemd/system").glob("muster-*.service"):
        second.unit(unit.stem, unit.read_text())
    wait_for("the refusal", lambda: "duplicate_host" in second.log(planes.AGENT), 60)
    stays("the first one is online", lambda: ground.plane.host(first.name)["state"] == "online", 5)
    equal(ground.ours("page", host=second), [], "containers on the copy")
    poller.unbroken()
    ground.foreign.untouched()


@full_only
def test_a_newcomer_sees_the_machine_itself_as_a_host(world):
    ground = lab(world, 1, ENGINES[-1])
    ground.load()
    host = ground.host(1)
    host.run("install", binary(), "/usr/local/bin/muster")
    place = {"HOME": "/var/lib/newcomer"}
    host.run("mkdir", "-p", "/var/lib/newcomer")
    start = lambda: world.start("dev", host.command("muster", "dev", "--data-dir", "/var/lib/newcomer/dev", "--listen", "127.0.0.1:0", env=place))
    tool = lambda *argv: host.run("muster", *argv, env=place, check=False)

    def interrupt():
        host.run("pkill", "-INT", "-f", "^muster dev")
        equal(dev.process.wait(20), 0, "the exit code after Ctrl-C")

    dev = start()
    dev.line("this machine, with the engine at /var/run/docker.sock")
    dev.line("Ctrl-C stops")
    wait_for("the host", lambda: "online" in tool("hosts", "list")[1], 30)
    file = projects.page()
    host.run("sh", "-c", "cat >/var/lib/newcomer/compose.yaml", text=file)
    code, said = tool("deploy", "--file", "/var/lib/newcomer/compose.yaml", "--yes")
    check(code == 0, f"deploying ended with {code}: {said}")
    page = lambda: host.run("curl", "-s", f"http://127.0.0.1:{projects.ADMIN_PORT}/", check=False)[1].strip()
    wait_for("the page", lambda: page() == "v1", 20)
    interrupt()
    equal(page(), "v1", "the page without the control plane")
    dev = start()
    dev.line("Ctrl-C stops")
    wait_for("the same host", lambda: "online" in tool("hosts", "list")[1], 30)
    code, said = tool("projects", "rm", "page", "--yes")
    check(code == 0, f"removing ended with {code}: {said}")
    interrupt()
    check("table inet muster" not in host.run("nft", "list", "tables")[1], "no rules are left")
    check("netd" not in host.run("ps", "-e", "-o", "args")[1], "no program is left")


def test_the_agent_runs_where_there_is_nothing_but_itself(world):
    ground = lab(world, 1, ENGINES[-1])
    host, plane = ground.host(1), planes.Plane(world, ground)
    token = re.search(r"mst_join_[0-9a-f]+", plane.join_command("bare"))[0]
    # Beside the program there is what says which machine this is, the engine, and what the kernel offers: no libc, no shell, no file.
    for file in ("/etc/machine-id", "/run/docker.sock", "/dev/random", "/dev/urandom"):
        inside = f"/run/bare{file}"
        host.run("sh", "-c", f"mkdir -p $(dirname {inside}) && touch {inside} && mount --bind {file} {inside}")
    host.run("sh", "-c", "mkdir /run/bare/proc && mount -t proc proc /run/bare/proc")
    host.run("install", binary(), "/run/bare/muster")
    bare = ("chroot", "/run/bare", "/muster", "agent")
    where = {"MUSTER_SERVER": plane.console.geturl(), "MUSTER_CA_PEM": pathlib.Path(plane.ca).read_text(), "MUSTER_AGENT_DOCKER": "/run/docker.sock"}
    host.run(*bare, "join", "--token-stdin", text=token, env=where)
    world.start("bare", host.command(*bare, "run", env=where))
    plane.until_host("bare", "online")
    version = host.engine.call("GET", "/version")["Version"]
    wait_for("the engine's version", lambda: plane.host("bare")["engine"] == version, 20)


@full_only
def test_a_machine_without_systemd_and_with_folders_of_its_own_runs_by_the_commands_that_joining_prints(world):
    ground = lab(world, 1, ENGINES[-1])
    host, plane = ground.host(1), planes.Plane(world, ground)
    places = "--identity '/var/my host/agent.json' --data-dir /var/data --run-dir /run/own"
    # systemd runs there; the command is pasted where it is not to be seen.
    pasted = shlex.quote(f"mount -t tmpfs none /run/systemd && {plane.join_command(host.name)} {places}")
    said = planes.join_with(host, f"unshare --mount sh -c {pasted}")
    printed = {verb: re.search(f"^ +(/.* agent {verb} .*)$", said, re.MULTILINE)[1] for verb in ("run", "boot")}
    equal(plane.host(host.name)["state"], "joining", "a host whose agent nobody started")
    world.start("agent", host.command("sh", "-c", f"exec {printed['run']}"))
    plane.until_host(host.name, "online")
    wait_for("netd", lambda: host.path("/run/own/netd.sock").exists())
    wait_for("its copy of the state", lambda: host.path("/var/data/state.cache").exists())
    usual = [host.path(file) for file in ("/etc/5050/agent.json", "/var/lib/5050/state.cache", "/run/5050/netd.sock")]
    check(not any(file.exists() for file in usual), "only its own folders are used")
    code, said = host.run("sh", "-c", f"{printed['run'].replace(' agent run ', ' agent status ')}", check=False)
    check(code == 0 and "connected" in said, f"its status: {said}")
    code, said = host.run("sh", "-c", printed["boot"], check=False)
    check(code == 0, f"boot ended with {code}: {said}")
    # Nobody but the agent starts netd here, and it does so at once.
    ground.load()
    plane.deployed("page", projects.page())
    page = lambda: host.run("curl", "-s", "-m", "1", f"http://127.0.0.1:{projects.ADMIN_PORT}/", check=False)[1].strip()
    wait_for("the page", lambda: page() == "v1", 20)
    netd = lambda: host.run("pgrep", "-f", "agent netd", check=False)[1].split()
    for _ in range(2):
        before = netd()
        host.run("pkill", "-9", "-f", "agent netd")
        wait_for("another netd, and the page", lambda: page() == "v1" and netd() not in ([], before), 4)


def intercept(world, ground, files):
    """Somebody with a certificate of his own, who answers in the place of the control plane with these files."""
    folder = world.folder / "interceptor"
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2", "-subj", "/CN=false",
         "-addext", f"subjectAltName=IP:{wire.CLIENT}", "-keyout", folder / "key.pem", "-out", folder / "cert.pem"],
        check=True, capture_output=True,
    )
    server = ("openssl", "s_server", "-accept", f"{wire.CLIENT}:5050", "-key", "key.pem", "-cert", "cert.pem", "-WWW", "-quiet")
    child = world.start("interceptor", ground.client(*server), cwd=folder)
    fetch = ("curl", "-sk", "--max-time", "2", f"https://{wire.CLIENT}:5050/{next(iter(files))}")
    wait_for("the interceptor", lambda: ground.host(1).run(*fetch, check=False)[1].strip() == files[next(iter(files))].strip())
    return child


def test_join_10_an_interceptor_without_the_key_gets_nothing_run(world):
    ground = lab(world, 1, "none")
    host, plane = ground.host(1), planes.Plane(world, ground)
    command = plane.join_command(host.name)
    script, binary = "api/agent/v1/install.sh", f"api/agent/v1/binary/{os.uname().machine}"
    true_script = host.run("curl", "-sk", f"{plane.console.geturl()}/{script}")[1]
    evil = "#!/bin/sh\ntouch /usr/local/bin/owned\n"
    plane.stop()
    for kind, files in {"script": {script: evil, binary: evil}, "binary": {script: true_script, binary: evil}}.items():
        child = intercept(world, ground, files)
        refusal(host, command)
        check(not host.path("/usr/local/bin/owned").exists(), f"the {kind} of an interceptor was run")
        check(not host.path("/usr/local/bin/muster").exists(), f"the {kind} of an interceptor was taken")
        check(not host.path("/etc/5050/agent.json").exists(), "an identity was made")
        child.stop()
    # The same command is good once the control plane itself answers.
    plane.start()
    planes.join_with(host, command)
    check(host.path("/etc/5050/agent.json").exists(), "an identity")
