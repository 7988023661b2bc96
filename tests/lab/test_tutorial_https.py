"""The commands of docs/guide/tutorial-https.md, with a lab host and with pebble as the CA."""

import os
import pty
import re
import select
import ssl
import subprocess
import types

import grounds
import wire
from pebble import Pebble
from plane import Plane, join_with
from tutorial import Tutorial
from world import equal, full_only, wait_for

DOMAIN = "shop.example.com"
REPLACE = {"muster.example.com": wire.CLIENT, "nginx:1.29": "lab/web:v1", "/usr/share/nginx/html": "/www"}


class TutorialPlane(Plane):
    """The server that the page's first block starts."""

    def __init__(self, world, lab, page):
        self.page = page
        super().__init__(world, lab)

    def command(self, *argv):
        if argv[0] != "server":
            return super().command(*argv)
        self.page.env["MUSTER_READY_FILE"] = str(argv[argv.index("--ready-file") + 1])
        # Otherwise the ready file names the wildcard address.
        self.page.env["MUSTER_LISTEN"] = self.listen[1]
        return self.page.take("muster server")[0]


def answer_prompts(world, argv, answers):
    """Runs a command on a terminal and types each answer once its prompt appears."""
    terminal, device = pty.openpty()
    process = subprocess.Popen(["setsid", "--ctty", *argv], stdin=device, stdout=device, stderr=device)
    for closer in (lambda: os.close(terminal), lambda: os.close(device), process.wait, process.kill):
        world.later(closer)
    screen = bytearray()

    def read():
        if select.select([terminal], [], [], 0)[0]:
            screen.extend(os.read(terminal, 4096))
        return screen.decode(errors="replace")

    for prompt, answer in answers.items():
        wait_for(f"the prompt {prompt}", lambda prompt=prompt: prompt in read())
        os.write(terminal, f"{answer}\n".encode())
    equal(process.wait(60), 0, f"exit code after {read()}")


@full_only
def test_tutorial_an_app_from_nothing_to_https(world):
    lab = grounds.lab(world, 1)
    lab.load()
    [host] = lab.hosts()
    page = Tutorial(world, "tutorial-https.md", REPLACE, lab.client())
    plane = TutorialPlane(world, lab, page)
    ca = Pebble(types.SimpleNamespace(world=world, lab=lab, plane=plane))
    ca.point(DOMAIN, host.ip)
    [root] = ca.trust.get_ca_certs(binary_form=True)
    (page.home / "pebble.pem").write_text(ssl.DER_cert_to_PEM_cert(root))
    (page.home / ".curlrc").write_text("cacert pebble.pem\n" + "".join(f"resolve {DOMAIN}:{port}:{host.ip}\n" for port in (80, 443)))

    answer_prompts(world, page.take("muster login")[0], {"[y/N]": "y", "assword": plane.first["admin_password"]})
    [join_command] = re.findall(r"^.*curl .*$", page.run("muster hosts add"), re.MULTILINE)
    join_with(host, join_command)
    page.repeat("muster hosts list")
    page.run("muster deploy")
    page.repeat("muster domains list")
    page.repeat("curl")
    page.run("muster deploy")
    page.run("muster projects rm")
    page.finish()
    wait_for("the replicas to be removed", lambda: not host.engine.containers(label=["muster.project=shop"]))
