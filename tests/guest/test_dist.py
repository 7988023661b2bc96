"""The tarball and the .deb each install on a new guest, which then follows the first-app tutorial as both server and host."""

import os
import pathlib
import re

import grounds
import images
import test_guest
from guest import PATIENCE, Guest
from muster import binary
from pebble import Authority
from test_install import dist
from test_tutorial_https import DOMAIN, REPLACE
from tutorial import Tutorial, shows
from world import Shared, check, wait_for

unready = test_guest.unready
URL = f"https://{Guest.ip}:5050"
packages = Shared(lambda world: pathlib.Path(os.environ.get("MUSTER_DIST") or dist(world.folder, binary(), DIST_FORMATS="tarball deb")))


def guest_with(world, *patterns):
    guest = Guest(world, grounds.lab(world, 1, "none"))
    for pattern in patterns:
        [file] = packages.get().glob(pattern)
        guest.write(f"/root/release/{file.name}", file.read_bytes())
    guest.run("docker load", images.archive())
    return guest


def log_in(guest):
    def printed(pattern):
        return wait_for(pattern, lambda: re.search(pattern, guest.run("journalctl -u muster -o cat")), PATIENCE, pause=3)[1]

    fingerprint = printed(r"\b([0-9a-f]{64})\b")
    password = guest.run("muster admin first-login").split("admin / ")[1].split()[0]
    guest.run(f"muster login {URL} --password-stdin --fingerprint {fingerprint}", password.encode())


def use_pebble(world, guest):
    ca = Authority(world, guest.lab)
    ca.point(DOMAIN, guest.ip)
    guest.write("/root/acme.pem", pathlib.Path(ca.root).read_bytes())
    guest.write("/root/pebble.pem", ca.issuer("roots").encode())
    guest.write("/root/.curlrc", ("cacert /root/pebble.pem\n" + "".join(f"resolve {DOMAIN}:{port}:{guest.ip}\n" for port in (80, 443))).encode())
    guest.run(f"muster ingress set --acme-directory {ca.directory} --acme-ca /root/acme.pem")


def follow_tutorial(world, guest):
    page = Tutorial(world, "tutorial-https.md", REPLACE | {"muster.example.com": guest.ip})

    def run(command, repeats=False):
        argv, expected = page.take(command)

        def attempt():
            output = guest.run(f"set -e\n{argv[-1]}")
            check(shows(output, expected), f"{argv[-1]}printed:\n{output}")
            return output

        return wait_for(command, attempt, PATIENCE, pause=5) if repeats else attempt()

    # The package's unit runs the server.
    page.take("muster server")
    page.take("muster login")
    log_in(guest)
    guest.run(re.search(r"^.*curl .*$", run("muster hosts add"), re.M)[0])
    use_pebble(world, guest)
    run("muster hosts list", repeats=True)
    run("muster deploy")
    run("muster domains list", repeats=True)
    run("curl", repeats=True)
    run("muster deploy")
    run("muster projects rm")
    page.finish()


def test_the_tarball_installs_and_runs_the_tutorial(world):
    guest = guest_with(world, "install.sh", "SHA256SUMS", "*amd64.tar.gz")
    guest.run(f"sh release/install.sh --release-url file:///root/release --public-url {URL}")
    follow_tutorial(world, guest)


def test_the_deb_installs_and_runs_the_tutorial(world):
    guest = guest_with(world, "*amd64.deb")
    guest.run(f"dpkg --install release/*.deb && echo MUSTER_PUBLIC_URL={URL} >>/etc/default/muster && systemctl enable --now muster")
    follow_tutorial(world, guest)
