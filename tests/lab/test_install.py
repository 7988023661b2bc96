"""Each way to install Muster serves the console and configures an agent, on a host that cannot see the checkout."""

import hashlib
import os
import pathlib
import platform
import re
import shutil
import struct
import subprocess
import time

from grounds import lab
from muster import binary
from plane import Plane
from world import BIN, FULL, ROOT, Shared, check, equal, full_only, wait_for

URL = "https://198.18.0.1:5050"
RELEASE_URL = "http://127.0.0.1:8000"
NATIVE = platform.machine()
FOREIGN = "aarch64" if NATIVE == "x86_64" else "x86_64"
# The man page would trigger a rebuild of the index of all man pages.
DPKG = ("dpkg", "--no-triggers")
DEBIAN_ARCH = {"x86_64": "amd64", "aarch64": "arm64"}


def run(*argv, **options):
    done = subprocess.run(argv, capture_output=True, text=True, **options)
    check(done.returncode == 0, f"{argv}: {done.stdout}{done.stderr}")
    return done.stdout


def dist(folder, *binaries, **settings):
    run(ROOT / "tools/dist", *binaries, folder, env={**os.environ, "DIST_COMPRESSION": "1", **settings})
    return folder


def make_packages(world):
    if FULL:
        return dist(world.folder, binary(), DIST_FORMATS="tarball deb image")
    return dist(world.folder, binary(), DIST_FORMATS="deb", DIST_COMPRESSION="0")


packages = Shared(make_packages)


def package(pattern):
    (file,) = packages.get().glob(pattern)
    return file


def machine(world, engine="none"):
    host = lab(world, 1, engine).host(1)
    host.run("mount", "-t", "tmpfs", "none", ROOT)
    return host


def overlay(host, *paths):
    """A lab host shares /usr with the machine, which a package manager must not change."""
    for path in paths:
        layer = host.folder / f"disk{path}"
        host.run("mkdir", "-p", layer / "upper", layer / "work")
        host.run("mount", "-t", "overlay", "-o", f"lowerdir={path},upperdir={layer}/upper,workdir={layer}/work", "overlay", path)


def overlay_usr(host):
    # The overlay of /usr/lib would hide the mounts below /usr/lib/systemd, which select the lab's units.
    host.run("cp", "-a", "/usr/lib/systemd/system", "/run/lab/system")
    overlay(host, "/usr/bin", "/usr/share", "/usr/lib")
    host.run("mount", "--bind", "/run/lab/system", "/usr/lib/systemd/system")
    host.run("mount", "--bind", "/run/lab/none", "/usr/lib/systemd/system-generators")


def fetch(host, path):
    code, body = host.run("curl", "-fksS", "--noproxy", "*", "--max-time", "20", URL + path, check=False)
    check(code == 0, f"{path}: {body}")
    return body


def credentials(first_login):
    """The password and the enrolment token in the output of `muster admin first-login`."""
    return re.search(r"admin / (\S+)", first_login)[1], re.search("mst_[0-9a-f]+", first_login)[0]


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

    password, token = credentials(cli(*printed("muster (admin first-login .*)").split()))
    check(password not in log() and token not in log(), "the log has a credential")
    cli("login", URL, "--password-stdin", "--fingerprint", printed(r"\b([0-9a-f]{64})\b"), text=password)
    ca = world.folder / "ca.pem"
    ca.write_text(host.run("cat", f"{data}/ca.pem")[1])
    flags = ["-url", f"wss://{host.ip}:4320/v1/opamp", "-token", token, "-ca", ca, "-name", "web"]
    world.start("agent", host.lab.client(BIN / "goagent", *flags))
    host.path("/run/lab/agent.json").write_text('{"level": "debug"}')
    cli("configs", "apply", "web", "--file", "/run/lab/agent.json")
    cli("assignments", "create", "web", "--selector", "service.name=web", "--yes")
    wait_for("the agent to apply it", lambda: '"in sync"' in cli("agents", "list", "-o", "json"), pause=0.3)
    return cli


def run_binary(world, host, *muster):
    server = world.start("server", host.command(*muster, "server", "--data-dir", "/var/muster", "--public-url", URL))
    serves_console_and_configures_an_agent(world, host, muster, lambda: "\n".join(server.lines), "/var/muster")


@full_only
def test_install_from_the_tarball(world):
    sums = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=packages.get(), capture_output=True, text=True)
    equal((sums.returncode, len(sums.stdout.splitlines())), (0, 4), "exit code and files checked")
    host = machine(world)
    host.run("tar", "-xf", package("*64.tar.gz"), "--strip-components=1", "-C", "/usr/local/bin")
    run_binary(world, host, "/usr/local/bin/muster")


def test_install_from_the_deb_then_upgrade_and_purge(world):
    deb, host = package("*.deb"), machine(world)
    overlay_usr(host)
    host.run(*DPKG, "--install", deb)
    equal(host.unit_pid("muster"), None, "the server before it is enabled")
    host.run("tee", "--append", "/etc/default/muster", text=f"MUSTER_PUBLIC_URL={URL}\n")
    host.run("systemctl", "enable", "--now", "muster")
    cli = serves_console_and_configures_an_agent(world, host, ["/usr/bin/muster"], lambda: host.log("muster"), "/var/lib/muster")

    before = host.unit_pid("muster")
    host.run(*DPKG, "--install", deb)
    check(host.unit_pid("muster") not in (None, before), "an upgrade restarts the server")
    wait_for("the restarted server", lambda: fetch(host, "/"), pause=0.3)
    check("web" in cli("configs", "list"), "an upgrade keeps the data")
    host.run(*DPKG, "--purge", "muster")
    equal(host.unit_pid("muster"), None, "the server after a purge")
    equal(host.run("stat", "-c", "%U", "/var/lib/muster/master.key")[1].strip(), "muster", "owner of the key that a purge keeps")


@full_only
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


@full_only
def test_install_the_tarball_of_the_other_architecture_under_qemu(world):
    check(os.environ.get("MUSTER_CROSS_BIN"), "MUSTER_CROSS_BIN is not set; `tools/test cross lab` sets it")
    folder, host = dist(world.folder / "dist", os.environ["MUSTER_CROSS_BIN"], DIST_FORMATS="tarball"), machine(world)
    (tarball,) = folder.glob(f"*{DEBIAN_ARCH[FOREIGN]}.tar.gz")
    host.run("tar", "-xf", tarball, "--strip-components=1", "-C", "/usr/local/bin")
    run_binary(world, host, shutil.which(f"qemu-{FOREIGN}-static") or f"qemu-{FOREIGN}", "/usr/local/bin/muster")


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


# ---- a whole release: both architectures, all formats and a signature ----


def stand_in(file, arch, version):
    """Writes a static executable for `arch` that prints `muster VERSION`, whatever its arguments."""
    text = f"muster {version}\n".encode()
    if arch == "aarch64":
        # mov x0, 1; adr x1, text; mov x2, len; mov x8, write; svc 0; mov x0, 0; mov x8, exit; svc 0
        words = (0xD2800020, 0x100000E1, 0xD2800002 | len(text) << 5, 0xD2800808, 0xD4000001, 0xD2800000, 0xD2800BA8, 0xD4000001)
        number, code = 183, struct.pack("<8I", *words)
    else:
        # mov eax, write; mov edi, eax; lea rsi, text; mov edx, len; syscall; mov eax, exit; xor edi, edi; syscall
        number, code = 62, bytes.fromhex(f"b801000000 89c7 488d3510000000 ba{len(text):02x}000000 0f05 b83c000000 31ff 0f05")
    base, start = 0x400000, 64 + 56
    size = start + len(code) + len(text)
    header = b"\x7fELF\2\1\1" + bytes(9) + struct.pack("<HHIQQQIHHHHHH", 2, number, 1, base + start, 64, 0, 0, 64, 56, 1, 0, 0, 0)
    segment = struct.pack("<IIQQQQQQ", 1, 5, 0, base, base, size, size, 0x10000)
    file.write_bytes(header + segment + code + text)
    file.chmod(0o755)
    return file


def new_key(file):
    """Writes a minisign secret key and returns the public key."""
    run("minisign", "-G", "-W", "-s", file, "-p", f"{file}.pub")
    return pathlib.Path(f"{file}.pub").read_text().split()[-1]


class Release:
    def __init__(self, world):
        self.version = run(binary(), "--version").split()[1]
        self.foreign = stand_in(world.folder / "foreign", FOREIGN, self.version)
        self.key_file = world.folder / "key"
        self.key = new_key(self.key_file)
        self.folder = dist(world.folder / "dist", self.foreign, binary(), DIST_URL=RELEASE_URL, DIST_SIGNING_KEY=str(self.key_file))

    def file(self, pattern):
        (file,) = self.folder.glob(pattern)
        return file


release = Shared(Release)


def serve(world, host, folder):
    """Serves a folder as RELEASE_URL on the host's loopback interface, and downloads its install.sh."""
    world.start("releases", host.command("busybox", "httpd", "-f", "-p", "127.0.0.1:8000", "-h", folder))
    download = ["curl", "-fsSL", "--noproxy", "*", "-o", "/run/install.sh", f"{RELEASE_URL}/install.sh"]
    wait_for("the release server", lambda: host.run(*download, check=False)[0] == 0)


def install(host, *options, fails=False):
    code, output = host.run("sh", "/run/install.sh", *options, env={"no_proxy": "*"}, check=False, seconds=400)
    equal(code, int(fails), f"exit code of install.sh, which printed {output}")
    return output


def says(output, *texts):
    for text in texts:
        check(text in output, f"{text!r} is not in: {output}")


def offers(host, foreign):
    """Checks that the server offers its own binary, and `foreign` (or nothing) for the other architecture."""
    script = wait_for("the join script", lambda: fetch(host, "/api/agent/v1/install.sh"), pause=0.3)
    files = {NATIVE: binary(), **({FOREIGN: foreign} if foreign else {})}
    hashes = {arch: hashlib.sha256(file.read_bytes()).hexdigest() for arch, file in files.items()}
    equal(dict(re.findall(r"(\w+)\) echo ([0-9a-f]{64})", script)), hashes, "binaries in the join script")
    if foreign:
        host.run("curl", "-fksS", "--noproxy", "*", "-o", "/run/offered", f"{URL}/api/agent/v1/binary/{FOREIGN}")
        equal(host.path("/run/offered").read_bytes(), foreign.read_bytes(), f"the download for {FOREIGN}")


@full_only
def test_install_sh_from_a_release_url_then_again_and_upgrade(world):
    made, host = release.get(), machine(world)
    started = time.monotonic()
    serve(world, host, made.folder)
    first = install(host)
    fetch(host, "/")
    print(f"install.sh: {time.monotonic() - started:.1f} s from the release URL to the login page")
    says(first, f"verified the signature of SHA256SUMS with the key {made.key}", f"console   {URL}")
    cli = serves_console_and_configures_an_agent(world, host, ["muster"], lambda: first, "/var/lib/muster")
    offers(host, made.foreign)
    says(host.run("man", "muster", env={"MANWIDTH": "200"})[1], "Deploy a Compose project", "--public-url <URL>")
    completion = "/usr/local/share/bash-completion/completions/muster"
    complete = f'. {completion}; COMP_WORDS=(muster depl) COMP_CWORD=1; _clap_complete_muster muster depl; echo "${{COMPREPLY[@]}}"'
    equal(host.run("bash", "-c", complete)[1].split(), ["deploy", "deployments"], "completions")

    host.run("tee", "--append", "/etc/default/muster", text="MUSTER_MAX_AGENTS=7\n")
    settings, before = host.path("/etc/default/muster").read_text(), host.unit_pid("muster")
    says(install(host, "--public-url", "https://other.example.org"), "already running", "https://other.example.org is ignored")
    equal(host.unit_pid("muster"), before, "the server after a second run")

    rebuilt = stand_in(world.folder / "rebuilt", FOREIGN, f"{made.version} (rebuilt)")
    for foreign in ([rebuilt], []):
        folder = dist(world.folder / "next", binary(), *foreign, DIST_FORMATS="tarball", DIST_SIGNING_KEY=str(made.key_file))
        check("first-login" not in install(host, f"--release-url=file://{folder}"), "an upgrade offers no password")
        offers(host, *foreign or [None])
    equal(host.path("/etc/default/muster").read_text(), settings, "settings after upgrades")
    check("web" in cli("configs", "list"), "an upgrade keeps the data")
    host.reboot()
    wait_for("the server after a reboot", lambda: fetch(host, "/"), pause=0.3)


@full_only
def test_install_sh_keeps_an_existing_unit_and_reports_a_failed_start(world):
    made, host = release.get(), machine(world)
    serve(world, host, made.folder)
    unit = (ROOT / "docs/operations/muster.service").read_text().replace("https://muster.example.org:5050", URL)
    file = host.path("/etc/systemd/system/muster.service")
    host.run("useradd", "--system", "muster")
    host.run("tee", "/etc/systemd/system/muster.service", text=unit.replace("/usr/local/bin", "/opt"))
    says(install(host, fails=True), "does not run /usr/local/bin/muster")

    host.run("tee", "/etc/systemd/system/muster.service", text=unit)
    host.run("systemctl", "daemon-reload")
    squatter = world.start("squatter", host.command("busybox", "httpd", "-f", "-p", "5050", "-h", "/run/lab/none"))
    wait_for("port 5050 to be taken", lambda: ":5050" in host.run("ss", "-ltn")[1])
    says(install(host, fails=True), "the server exited", "in use")
    # Otherwise systemd's own retry could be the first start, whose output install.sh would not see.
    host.run("systemctl", "stop", "muster")
    squatter.stop()
    wait_for("port 5050 to be free", lambda: ":5050" not in host.run("ss", "-ltn")[1])
    says(install(host), "muster admin first-login")
    equal(file.read_text(), unit, "the unit")
    offers(host, made.foreign)

    own = stand_in(world.folder / "own", FOREIGN, "0.0.1")
    host.run("install", own, f"/var/lib/muster/agents/muster-{FOREIGN}")
    host.run("systemctl", "restart", "muster")
    offers(host, own)
    wait_for("the warning about it", lambda: "which upgrades do not replace" in host.run("journalctl", "--output", "cat")[1], pause=0.3)


@full_only
def test_install_sh_installs_nothing_that_it_should_not(world):
    host, key, folder = machine(world), world.folder / "key", world.folder / "dist"
    new_key(key)

    def publish(version, arch=NATIVE):
        shutil.rmtree(folder, ignore_errors=True)
        dist(folder, stand_in(world.folder / "muster", arch, version), DIST_FORMATS="tarball", DIST_SIGNING_KEY=str(key))
        host.run("cp", folder / "install.sh", "/run/install.sh")

    def installed():
        return host.run("muster", "--version")[1].split()[1]

    def refuses(text, *options):
        says(install(host, *source, *options, fails=True), text)
        equal((installed(), os.listdir(host.path("/usr/local/bin"))), ("9.0.0", ["muster"]), "what is installed")

    source = ("--no-server", "--release-url", f"file://{folder}")
    for version in ("9.0.0-rc.1", "9.0.0"):
        publish(version)
        install(host, *source)
        equal(installed(), version, "the installed version")
    check(not host.path("/etc/systemd/system/muster.service").exists(), "--no-server writes no unit")
    says(install(host, fails=True), "has no release URL")
    refuses("unknown option --force", "--force")
    refuses("--public-url needs a value", "--public-url")
    refuses("invalid public URL", "--public-url", "muster.example.org")
    refuses("cannot download", "--release-url", f"file://{folder}/missing")
    publish("9.0.0-rc.2")
    refuses("Muster 9.0.0 is installed")
    publish("10.0.0", FOREIGN)
    refuses(f"lists no tarball for {DEBIAN_ARCH[NATIVE]}")

    publish("10.0.0")
    other_key = new_key(world.folder / "other")
    refuses("is not signed by the key", "--release-key", other_key)
    (tarball,) = folder.glob("*.tar.gz")
    tarball.write_bytes(tarball.read_bytes()[:-1])
    refuses("checksum mismatch")
    (folder / "SHA256SUMS").write_text(run("sha256sum", tarball.name, cwd=folder))
    refuses("is not signed by the key")
    (folder / "SHA256SUMS.minisig").unlink()
    refuses("cannot download")

    publish("10.0.0")
    host.run("mount", "--bind", "/dev/null", shutil.which("minisign"))
    refuses("is not signed by the key", "--release-key", other_key)
    says(install(host, *source), "verified the signature", "verified the checksum")
    host.run("mount", "--bind", "/dev/null", shutil.which("openssl"))
    refuses("install minisign or OpenSSL 3", "--release-key", other_key)
    says(install(host, *source), "that this script was released with")
    equal(installed(), "10.0.0", "the installed version")


@full_only
def test_install_from_the_rpm_then_upgrade_and_erase(world):
    made, host = release.get(), machine(world)
    overlay_usr(host)
    # Debian's RPM database is empty, so it satisfies no dependency.
    rpm, file = ("rpm", "--dbpath", "/var/lib/rpm", "--nodeps"), made.file(f"*.{NATIVE}.rpm")
    host.run(*rpm, "--install", file)
    equal(host.run(*rpm, "--verify", "muster")[1], "", "differences from the package")
    equal(host.unit_pid("muster"), None, "the server before it is enabled")
    host.run("tee", "--append", "/etc/default/muster", text=f"MUSTER_PUBLIC_URL={URL}\n")
    host.run("systemctl", "enable", "--now", "muster")
    cli = serves_console_and_configures_an_agent(world, host, ["/usr/bin/muster"], lambda: host.log("muster"), "/var/lib/muster")
    offers(host, made.foreign)
    host.run("cp", made.file("install.sh"), "/run/install.sh")
    says(install(host, fails=True), "upgrade it with the release's .deb or .rpm")

    before = host.unit_pid("muster")
    host.run(*rpm, "--upgrade", "--replacepkgs", file)
    check(host.unit_pid("muster") not in (None, before), "an upgrade restarts the server")
    wait_for("the restarted server", lambda: fetch(host, "/"), pause=0.3)
    check("web" in cli("configs", "list"), "an upgrade keeps the data")
    says(host.path("/etc/default/muster").read_text(), URL)
    host.run(*rpm, "--erase", "muster")
    equal(host.unit_pid("muster"), None, "the server after an erase")
    equal(host.run("stat", "-c", "%U", "/var/lib/muster/master.key")[1].strip(), "muster", "owner of the key that an erase keeps")


@full_only
def test_install_from_the_deb_or_the_image_offers_both_architectures(world):
    made, host, arch = release.get(), machine(world, "20"), DEBIAN_ARCH[NATIVE]
    image = host.run("docker", "load", "--quiet", "--input", made.file(f"*{arch}.image.tar.gz"))[1].split()[-1]
    host.run(
        "docker", "run", "--detach", "--name", "muster", "-p", "5050:5050", "-v", "muster:/var/lib/muster",
        "-e", f"MUSTER_PUBLIC_URL={URL}", image,
    )
    offers(host, made.foreign)
    host.run("docker", "rm", "--force", "muster")
    overlay_usr(host)
    host.run(*DPKG, "--install", made.file(f"*{arch}.deb"))
    host.run("tee", "--append", "/etc/default/muster", text=f"MUSTER_PUBLIC_URL={URL}\n")
    host.run("systemctl", "start", "muster")
    offers(host, made.foreign)


@full_only
def test_install_packages_are_signed_and_name_their_architecture(world):
    made = release.get()
    run("minisign", "-V", "-P", made.key, "-m", made.file("SHA256SUMS"))
    checked = {line.split(":")[0] for line in run("sha256sum", "--check", "SHA256SUMS", cwd=made.folder).splitlines()}
    equal(set(os.listdir(made.folder)) - checked, {"SHA256SUMS", "SHA256SUMS.minisig", "minisign.pub"}, "files without a checksum")
    for kernel, arch in DEBIAN_ARCH.items():
        equal(run("dpkg-deb", "--field", made.file(f"*{arch}.deb"), "Architecture").strip(), arch, "architecture of the .deb")
        query = ("rpm", "--dbpath", world.folder / "rpm", "--query", "--queryformat", "%{ARCH}", "--package")
        equal(run(*query, made.file(f"*.{kernel}.rpm")), kernel, "architecture of the .rpm")
        config = run("tar", "-xOf", made.file(f"*{arch}.image.tar.gz"), "--occurrence", "config.json")
        says(config, f'"architecture": "{arch}"')
    run("tar", "-xf", made.file(f"*{DEBIAN_ARCH[FOREIGN]}.tar.gz"), "--strip-components=1", "-C", world.folder)
    run("cmp", world.folder / "muster", made.foreign)
    run("cmp", world.folder / f"lib/muster/muster-{NATIVE}", binary())


@full_only
def test_install_packages_are_reproducible_and_of_one_version(world):
    native, foreign = (stand_in(world.folder / arch, arch, "9.0.0-rc.1") for arch in (NATIVE, FOREIGN))
    first, second = (dist(world.folder / name, native, foreign, SOURCE_DATE_EPOCH="1700000000") / "SHA256SUMS" for name in "ab")
    equal(second.read_text(), first.read_text(), "checksums of a second run")
    for other, text in ((stand_in(foreign, FOREIGN, "8.0.0"), "is version 8.0.0"), (native, "second binary"), ("/bin/true", "dynamic")):
        done = subprocess.run([ROOT / "tools/dist", native, other, world.folder / "c"], capture_output=True, text=True)
        equal((done.returncode, text in done.stderr), (1, True), f"exit code, and {text!r} in {done.stderr!r}")


@full_only
def test_install_release_workflow_passes_actionlint(world):
    equal(run("actionlint", ".github/workflows/release.yml", cwd=ROOT), "", "findings")
