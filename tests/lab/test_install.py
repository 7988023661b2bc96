"""Each way to install Muster serves the console and configures an agent, on a host that cannot see the checkout."""

import os
import pathlib
import platform
import re
import subprocess

from grounds import lab
from muster import binary
from plane import Plane
from world import BIN, ROOT, Shared, check, equal, full_only, wait_for

URL = "https://198.18.0.1:5050"


def make_packages(world):
    done = subprocess.run(
        [ROOT / "tools/dist", binary(), world.folder], env={**os.environ, "DIST_COMPRESSION": "1"}, capture_output=True, text=True,
    )
    check(done.returncode == 0, done.stderr)
    return world.folder


packages = Shared(make_packages)


def package(pattern):
    (file,) = packages.get().glob(pattern)
    return file


def machine(world, engine="none"):
    host = lab(world, 1, engine).host(1)
    host.run("mount", "-t", "tmpfs", "none", ROOT)
    return host


def fetch(host, path):
    code, body = host.run("curl", "-fksS", "--noproxy", "*", "--max-time", "20", URL + path, check=False)
    check(code == 0, f"{path}: {body}")
    return body


def serves_console_and_configures_an_agent(world, host, muster, log, data):
    """Uses only the installed CLI (`muster`) and what the server printed (`log`). Returns a function that runs the CLI."""
    def printed(pattern):
        return wait_for(f"{pattern} in the server's log", lambda: re.search(pattern, log()), pause=0.3)[1]

    def cli(*argv, text=None):
        return host.run(*muster, *argv, text=text, env={"MUSTER_CONFIG_DIR": "/run/cli"})[1]

    page = wait_for("the console", lambda: fetch(host, "/"), pause=0.3)
    assets = re.findall(r'"(/assets/[^"]+)"', page)
    check(any(asset.endswith(".js") for asset in assets), f"the page loads no script: {page}")
    for asset in assets:
        check(fetch(host, asset), f"{asset} is empty")

    cli("login", URL, "--password-stdin", "--fingerprint", printed(r"\b([0-9a-f]{64})\b"), text=printed(r"admin / (\S+)"))
    ca = world.folder / "ca.pem"
    ca.write_text(host.run("cat", f"{data}/ca.pem")[1])
    flags = ["-url", f"wss://{host.ip}:4320/v1/opamp", "-token", printed(r"(mst_[0-9a-f]+)"), "-ca", ca, "-name", "web"]
    world.start("agent", host.lab.client(BIN / "goagent", *flags))
    host.path("/run/lab/agent.json").write_text('{"level": "debug"}')
    cli("configs", "apply", "web", "--file", "/run/lab/agent.json")
    cli("assignments", "create", "web", "--selector", "service.name=web", "--yes")
    wait_for("the agent to apply it", lambda: '"in sync"' in cli("agents", "list", "-o", "json"), pause=0.3)
    return cli


def run_binary(world, host, muster):
    server = world.start("server", host.command(muster, "server", "--data-dir", "/var/muster", "--public-url", URL))
    serves_console_and_configures_an_agent(world, host, [muster], lambda: "\n".join(server.lines), "/var/muster")


def test_install_from_the_tarball(world):
    sums = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=packages.get(), capture_output=True, text=True)
    equal((sums.returncode, len(sums.stdout.splitlines())), (0, 3), "exit code and files checked")
    host = machine(world)
    host.run("tar", "-xf", package("*64.tar.gz"), "--strip-components=1", "-C", "/usr/local/bin")
    run_binary(world, host, "/usr/local/bin/muster")


def test_install_from_the_deb_then_upgrade_and_purge(world):
    deb, host = package("*.deb"), machine(world)
    # A lab host shares /usr with the machine, which dpkg must not change.
    for path in ("/usr/bin", "/usr/share"):
        layer = host.folder / f"disk{path}"
        host.run("mkdir", "-p", layer / "upper", layer / "work")
        host.run("mount", "-t", "overlay", "-o", f"lowerdir={path},upperdir={layer}/upper,workdir={layer}/work", "overlay", path)
    host.run("dpkg", "--install", deb)
    equal(host.unit_pid("muster"), None, "the server before it is enabled")
    host.run("tee", "--append", "/etc/default/muster", text=f"MUSTER_PUBLIC_URL={URL}\n")
    host.run("systemctl", "enable", "--now", "muster")
    cli = serves_console_and_configures_an_agent(world, host, ["/usr/bin/muster"], lambda: host.log("muster"), "/var/lib/muster")

    before = host.unit_pid("muster")
    host.run("dpkg", "--install", deb)
    check(host.unit_pid("muster") not in (None, before), "an upgrade restarts the server")
    wait_for("the restarted server", lambda: fetch(host, "/"), pause=0.3)
    check("web" in cli("configs", "list"), "an upgrade keeps the data")
    host.run("dpkg", "--purge", "muster")
    equal(host.unit_pid("muster"), None, "the server after a purge")
    equal(host.run("stat", "-c", "%U", "/var/lib/muster/master.key")[1].strip(), "muster", "owner of the key that a purge keeps")


def test_install_from_the_container_image(world):
    archive, host = package("*.image.tar.gz"), machine(world, "20")
    image = host.run("docker", "load", "--quiet", "--input", archive)[1].split()[-1]
    host.run(
        "docker", "run", "--detach", "--name", "muster", "-p", "5050:5050", "-p", "4320:4320", "-v", "muster:/var/lib/muster",
        "-v", "/run/lab:/run/lab:ro", "-e", f"MUSTER_PUBLIC_URL={URL}", image,
    )
    serves_console_and_configures_an_agent(
        world, host, ["docker", "exec", "-i", "muster", "muster"], lambda: host.run("docker", "logs", "muster")[1],
        "/var/lib/docker/volumes/muster/_data",
    )


@full_only
def test_install_with_cargo(world):
    check(os.environ.get("MUSTER_INSTALLED_BIN"), "MUSTER_INSTALLED_BIN is not set; `tools/test install lab` sets it")
    host = lab(world, 1, "none").host(1)
    host.run("install", "-D", os.environ["MUSTER_INSTALLED_BIN"], "/var/bare/muster")
    host.run("mount", "-t", "tmpfs", "none", ROOT)
    host.run("chroot", "/var/bare", "/muster", "--version")  # Only a static binary runs there.
    run_binary(world, host, "/var/bare/muster")


def test_install_script_keeps_the_old_binary_when_the_new_one_cannot_run(world):
    ground = lab(world, 1, "none")
    host, plane = ground.host(1), Plane(world, ground)
    needs_another_libc = pathlib.Path("/bin/true").read_bytes().replace(b"/ld-linux", b"/ld-other")
    (plane.data / "agents").mkdir(exist_ok=True)
    host.run("tee", "/usr/local/bin/muster", text="old")
    for number, content in enumerate((needs_another_libc, b"")):
        (plane.data / f"agents/muster-{platform.machine()}").write_bytes(content)
        plane.restart()
        code, output = host.run("sh", "-c", f"cd /run && {plane.join_command(f'host-{number}')}", check=False)
        check(code == 69 and "does not run on this machine" in output, f"exit code {code}: {output}")
        equal([(f.name, f.read_text()) for f in host.path("/usr/local/bin").iterdir()], [("muster", "old")], "installed files")
