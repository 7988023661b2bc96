"""The server's public certificate from pebble, and `muster uninstall` for each role."""

import json
import re
import shutil
import subprocess

import high_availability
import wire
from grounds import lab
from pebble import Authority
from plane import Plane, join_with, public_key_pin
from test_install import DPKG, RELEASE_URL, credentials, install, machine, overlay_usr, package, packages, says, serve
from world import BIN, ROOT, check, equal, full_only, starts_first, wait_for

NAME = "muster.test"
API, CONSOLE = f"https://{NAME}:5050", f"https://{NAME}:5443"
# What useradd, Docker and systemd write for themselves.
NOT_OURS = r"/etc/((passwd|group|g?shadow|subuid|subgid)-?|\.pwd\.lock)$|/var/(log|tmp|lib/(docker|containerd|systemd))/"
SIGN_IN = """
import { openBrowser, openPage, signIn } from './browser/chromium.mjs';
const browser = await openBrowser();
await signIn(await openPage(browser), { url: process.argv[1], user: 'admin', password: process.env.PASSWORD });
await browser.close();
"""


def unready():
    return None if shutil.which("pebble") else "pebble not installed; run tools/bootstrap lab"


def with_lab_dns(world, ground, *argv):
    """A command on the wire that resolves names as the hosts do."""
    file = world.folder / "resolv.conf"
    file.write_text(f"nameserver {wire.CLIENT}\n")
    return ground.client("unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', file, *argv)


def serial(world, ground, ca, address, port=5443):
    """Fetches the login page trusting only pebble's root, and returns the serial number of the certificate."""
    root = world.folder / "public-root.pem"
    root.write_text(ca.issuer("roots"))
    options = ["--noproxy", "*", "--max-time", "20", "--cacert", root, "--resolve", f"{NAME}:{port}:{address}", "-w", "%{certs}"]
    done = subprocess.run(ground.client("curl", "-fsS", *options, f"https://{NAME}:{port}/"), capture_output=True, text=True)
    check(done.returncode == 0 and "/assets/" in done.stdout, f"the login page: {done.stderr}")
    return re.search(r"Serial Number:(\S+)", done.stdout)[1]


def files(host):
    """Each file and link of the host's own, and each directory that is named after Muster."""
    ours = ["-name", "*muster*", "-o", "-name", "5050"]
    found = host.run("find", "/etc", "/var", "/usr/local", "/run/5050", "(", "!", "-type", "d", "-o", *ours, ")", check=False)[1]
    return {path for path in found.splitlines() if path.startswith("/") and not re.match(NOT_OURS, path)}


def acme_options(ca):
    return "--acme", "--acme-directory", ca.directory, "--acme-ca", ca.root, "--acme-email", "ops@example.com"


def log_in(host, output):
    """Returns the CLI with a context that pins the server's own CA."""
    def cli(*argv, **options):
        return host.run("muster", *argv, env={"MUSTER_CONFIG_DIR": "/run/cli", "no_proxy": "*"}, seconds=180, **options)[1]

    pin, password = re.search(r"CA +([0-9a-f]{64})", output)[1], credentials(cli("admin", "first-login"))[0]
    cli("login", API, "--password-stdin", "--fingerprint", pin, text=password)
    return cli


def join_own_machine(host, cli):
    join_with(host, "export no_proxy='*'; " + json.loads(cli("hosts", "add", host.name, "-o", "json"))["command"])
    wait_for("the host", lambda: '"online"' in cli("hosts", "list", "-o", "json"), 60, pause=0.3)


@full_only
@starts_first
def test_install_with_acme_leads_to_a_trusted_login_and_uninstall_leaves_only_the_data(world):
    host = machine(world, "20")
    ca = Authority(world, host.lab)
    ca.point(NAME, host.ip)
    before = files(host)
    serve(world, host, packages.get())
    first = install(host, "--release-url", RELEASE_URL, "--public-url", API, *acme_options(ca))
    says(first, f"console   {CONSOLE}", f"serving the public certificate at {CONSOLE}")
    serial(world, host.lab, ca, host.ip)
    # Chromium takes pebble's intermediate in place of a root in the system's store, and nothing else.
    settings = [f"MUSTER_FINGERPRINT={public_key_pin(ca.issuer('intermediates').encode())}", "BROWSER_TIMEOUT_MS=60000"]
    password, token = credentials(host.run("muster", "admin", "first-login")[1])
    node = ["env", *settings, f"PASSWORD={password}", "node", "--input-type=module", "-e", SIGN_IN, CONSOLE]
    browser = subprocess.run(with_lab_dns(world, host.lab, *node), cwd=ROOT / "console", capture_output=True, text=True, timeout=180)
    equal(browser.returncode, 0, f"the browser's sign-in, which printed {browser.stderr}")

    cli = log_in(host, first)
    says(cli("doctor"), "/var/lib/muster/muster.db is intact", f"public certificate: {CONSOLE} has a certificate")
    join_own_machine(host, cli)
    host.run("docker", "volume", "create", "precious")
    host.run("tar", "-cf", "/run/collector.tar.gz", "-I", "gzip -1", "--transform=s/.*/otelcol-contrib/", "/bin/true")
    script = f"export OPAMP_TOKEN={token} no_proxy='*'; sh muster-join.sh --supervisor"
    join_with(host, f"{script} --server wss://{NAME}:4320/v1/opamp --collector=file:///run/collector.tar.gz")
    cli("backup", "--to", "/run/backup.tar.gz")
    says(cli("admin", "reset-login"), "with its data in /var/lib/muster", "password  ")

    installed = files(host)
    says(cli("uninstall", "server", check=False), "/etc/systemd/system/muster.service", "Add --yes")
    says(cli("uninstall", "agent", "--dry-run"), "/etc/5050/agent.json", "Nothing was changed")
    equal({it for it in installed - files(host) if not it.startswith("/var/lib/")}, set(), "removed without confirmation")
    says(cli("uninstall", "server", "--yes"), "/usr/local/bin/muster, which muster-supervisor uses")
    says(cli("supervisor", "uninstall", "--yes"), "/usr/local/bin/muster, which muster-boot uses")
    says(cli("uninstall", "agent", "--yes"), "The host agent is uninstalled")
    after = files(host)
    equal(before - after, set(), "files that were there before")
    equal({it for it in after - before if not re.match(r"/var/lib/(muster|muster-supervisor|5050)(/|$)", it)}, set(), "files beside the data")
    check({"/var/lib/muster/muster.db", "/var/lib/muster/master.key"} <= after, "the data is kept")
    says(host.run("docker", "volume", "ls")[1], "precious")
    check("muster" not in host.run("sh", "-c", "nft list ruleset; ps -eo comm")[1], "no rule and no process is left")


@full_only
def test_install_acme_later_keeps_every_client_shares_port_80_with_the_ingress_and_renews(world):
    host = machine(world, "20")
    host.lab.load()
    ca = Authority(world, host.lab, lifetime=45)
    ca.point(NAME, host.ip)
    serve(world, host, packages.get())
    first = install(host, "--release-url", RELEASE_URL, "--public-url", API)
    says(first, "your browser will warn", f"--acme --public-url {API}")
    cli = log_in(host, first)
    join_own_machine(host, cli)
    flags = ["-url", f"wss://{NAME}:4320/v1/opamp", "-token", credentials(cli("admin", "first-login"))[1], "-name", "web"]
    agent = world.start("agent", with_lab_dns(world, host.lab, BIN / "goagent", *flags, "-ca", host.path("/var/lib/muster/ca.pem")))
    cli("ingress", "set", "--acme-directory", ca.directory, "--acme-ca", ca.root)
    ca.point("shop.test", host.ip)

    def deploy(version):
        build = f'{{dockerfile_inline: "FROM lab/web:v1\\nRUN echo {version} >/www/index.html"}}'
        host.run("mkdir", "-p", "/run/shop")
        service = f"build: {build}, volumes: ['data:/data'], stop_grace_period: 0s, x-muster: {{domains: [{{name: shop.test, port: 80}}]}}"
        host.path("/run/shop/compose.yaml").write_text(f"services: {{web: {{{service}}}}}\nvolumes: {{data: }}\n")
        cli("deploy", "-f", "/run/shop/compose.yaml", "-p", "shop", "--yes", "--wait")

    deploy("one")
    wait_for("the ingress", lambda: ":443 " in host.run("ss", "-ltn")[1], pause=0.3)

    says(install(host, "--release-url", RELEASE_URL, "--public-url", f"https://{NAME}", *acme_options(ca)), "cannot listen on 0.0.0.0:443")
    says(cli("doctor", check=False), f"FAILED    public certificate: https://{NAME} is not served")
    wait_for("the condition", lambda: "cannot listen on 0.0.0.0:443" in cli("status", check=False), 60, pause=0.5)
    connections = len(agent.of("connected"))
    host.run("sed", "-i", "/^MUSTER_ACME_URL=/d", "/etc/default/muster")
    host.run("systemctl", "restart", "muster")
    old = wait_for("the public certificate", lambda: serial(world, host.lab, ca, host.ip), 60, pause=0.5)
    wait_for("its renewal", lambda: serial(world, host.lab, ca, host.ip) != old, 90, pause=1)
    wait_for("the agent to connect again", lambda: len(agent.of("connected")) > connections, 60, pause=0.5)
    deploy("two")

    says(cli("uninstall", "agent", "--yes", check=False), "add --remove-containers")
    cli("agent", "uninstall", "--yes", "--remove-containers", "--delete-data")
    equal((host.run("docker", "ps", "-aq")[1], host.run("ls", "-A", "/var/lib/5050")[1]), ("", ""), "containers and the agent's data")
    says(host.run("docker", "volume", "ls")[1], "data")
    key = host.path("/var/lib/muster/master.key").read_bytes()
    saved = re.search(r"(\S+), the key that your backups need", cli("uninstall", "server", "--yes", "--delete-data"))[1]
    equal(host.path(saved).read_bytes(), key, "the key")
    equal({it for it in files(host) if "muster" in it}, {saved, saved.rpartition("/")[0]}, "what is left")
    equal(host.run("id", "muster", check=False)[0], 1, "exit code of id muster")


@full_only
def test_install_acme_says_why_an_order_fails_and_a_second_install_finds_the_data(world):
    host = machine(world)
    ca = Authority(world, host.lab)
    serve(world, host, packages.get())
    options = ("--release-url", RELEASE_URL, "--public-url", f"https://{NAME}", *acme_options(ca))
    says(install(host, "--release-url", RELEASE_URL, "--acme", fails=True), "--acme needs a DNS name")
    first = install(host, *options)
    says(first, f"DNS has no address for {NAME}", "the server keeps trying", f"API       {API}")
    says(host.run("muster", "doctor", check=False)[1], "FAILED    public certificate", "point the name at this server")
    ca.point(NAME, host.ip)
    cli = log_in(host, first)
    squatter = world.start("squatter", host.command("busybox", "httpd", "-f", "-p", "80", "-h", "/run/lab/none"))
    wait_for("the new cause", lambda: "free port 80" in cli("status", check=False), 120, pause=0.5)
    equal(ca.orders(), 0, "orders at the CA")
    squatter.stop()
    host.run("systemctl", "restart", "muster")
    old = wait_for("the public certificate", lambda: serial(world, host.lab, ca, host.ip, 443), 60, pause=0.5)
    wait_for("port 80 to be free again", lambda: ":80 " not in host.run("ss", "-ltn")[1], pause=0.3)

    cli("uninstall", "server", "--yes")
    check("first-login" not in install(host, *options), "the second install keeps the login")
    equal((serial(world, host.lab, ca, host.ip, 443), ca.orders()), (old, 1), "the certificate and the number of orders")
    cli("whoami")
    cli("backup", "--to", "/run/backup.tar.gz")


@full_only
def test_install_offers_acme_on_a_terminal(world):
    host = machine(world)
    serve(world, host, packages.get())
    command = f"sh /run/install.sh --release-url {RELEASE_URL} --public-url {API}"
    output = host.run("script", "-qec", command, "/dev/null", text="n\n", env={"no_proxy": "*"}, seconds=400)[1]
    says(output, "Get one, and accept the terms", "admin / ", "your browser will warn")
    check("\nMUSTER_ACME=" not in host.path("/etc/default/muster").read_text(), "the answer is respected")


@full_only
def test_install_from_the_deb_then_uninstall_keeps_the_packages_files(world):
    host = machine(world)
    overlay_usr(host)
    host.run(*DPKG, "--install", package("*.deb"))
    host.run("systemctl", "enable", "--now", "muster")
    wait_for("the server", lambda: "first-login" in host.log("muster"), pause=0.3)
    says(host.run("muster", "uninstall", "server", "--yes")[1], "/usr/bin/muster, which belongs to a package")
    equal((host.unit_pid("muster"), host.run("dpkg", "--verify", "muster")[1]), (None, ""), "the server, and changes to the package")


@full_only
def test_install_acme_in_a_cluster_a_follower_answers_the_challenge_and_all_serve_one_certificate(world):
    ground = lab(world, 1, "none")
    ca, addresses = Authority(world, ground), [f"198.18.0.{last}" for last in (241, 242, 243)]
    ca.point(NAME, addresses[1])
    unused = iter(addresses)

    class Server(Plane):
        def command(self, *argv):
            return with_lab_dns(world, ground, self.program, *argv)

    def make(flags, **options):
        address = next(unused)
        subprocess.run(ground.client("ip", "address", "add", f"{address}/32", "dev", "lo"), check=True)
        return Server(world, ground, [*flags, *acme_options(ca), "--acme-url", CONSOLE, "--acme-listen", f"{address}:5443"], **options)

    high_availability.Deployment(world, ip=wire.CLIENT, enter=ground.client(), make=make)
    served = wait_for("the certificate on each server", lambda: {serial(world, ground, ca, it) for it in addresses}, 120, pause=1)
    equal((len(served), ca.orders()), (1, 1), "certificates and orders")
