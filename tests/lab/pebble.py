"""The pebble ACME CA and its name server on the lab's wire, and an HTTPS client that trusts what it issues."""

import base64
import collections
import http.client
import json
import pathlib
import ssl
import subprocess
import threading

import sockets
import wire
from cluster import Cluster, Json
from labs import Lab
from machines import Host
from witness import paced
from world import World, check, equal, wait_for

ACME, MANAGEMENT, DNS_MANAGEMENT = 14000, 15000, 8055


def self_signed(folder: pathlib.Path, name: str, alt_name: str) -> tuple[str, str]:
    """Paths of a new certificate and its key."""
    cert, key = str(folder / f"{name}.crt"), str(folder / f"{name}.key")
    command = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-subj",
        f"/CN={name}",
    ]
    extensions = [
        "-addext",
        f"subjectAltName={alt_name}",
        "-addext",
        "basicConstraints=CA:FALSE",
    ]
    subprocess.run(
        [*command, *extensions, "-out", cert, "-keyout", key],
        check=True,
        capture_output=True,
    )
    return cert, key


class Authority:
    """An ACME CA at `directory`, whose URL `root` vouches for. Its certificates are valid for `lifetime` seconds. Without `name_server`, the test runs one."""

    def __init__(self, world: World, lab: Lab, lifetime: int = 86400, *, name_server: bool = True) -> None:
        self.client = client = lab.client
        cert, key = self_signed(world.folder, "pebble", f"IP:{wire.CLIENT}")
        config = world.folder / "pebble.json"
        listen = {
            "listenAddress": f"{wire.CLIENT}:{ACME}",
            "managementListenAddress": f"{wire.CLIENT}:{MANAGEMENT}",
        }
        settings = {
            "certificate": cert,
            "privateKey": key,
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": lifetime,
        }
        config.write_text(json.dumps({"pebble": listen | settings}))
        unused = [
            f"-{flag}="
            for flag in ("http01", "https01", "tlsalpn01", "defaultIPv4", "defaultIPv6")
        ]
        if name_server:
            world.start("dns", client("pebble-challtestsrv", f"-dns01={wire.CLIENT}:53", *unused))
        no_chance = [
            "PEBBLE_VA_NOSLEEP=1",
            "PEBBLE_WFE_NONCEREJECT=0",
            "PEBBLE_AUTHZREUSE=0",
        ]
        self.child = world.start(
            "pebble",
            client(
                "env",
                *no_chance,
                "pebble",
                f"-config={config}",
                f"-dnsserver={wire.CLIENT}:53",
            ),
        )
        self.root, self.directory = cert, f"https://{wire.CLIENT}:{ACME}/dir"
        self.trust = ssl.create_default_context(cadata=self.issuer("roots"))

    def issuer(self, kind: str) -> str:
        """The certificate of its `roots` or `intermediates`, in PEM."""
        return self._curl("--cacert", self.root, f"https://{wire.CLIENT}:{MANAGEMENT}/{kind}/0")

    def _curl(self, *argv: str) -> str:
        command = self.client(
            "curl",
            "-fsS",
            "--noproxy",
            "*",
            "--retry",
            "60",
            "--retry-delay",
            "1",
            "--retry-connrefused",
            *argv,
        )
        return subprocess.run(
            command, check=True, capture_output=True, text=True
        ).stdout

    def point(self, name: str, address: str) -> None:
        for action in ("clear-a", "add-a"):
            self._curl(
                "-d",
                json.dumps({"host": name, "addresses": [address]}),
                f"http://{wire.CLIENT}:{DNS_MANAGEMENT}/{action}",
            )

    def orders(self) -> int:
        return sum("Added order" in line for line in self.child.lines)


class Pebble(Authority):
    """Becomes the cluster's CA."""

    def __init__(self, cluster: Cluster, lifetime: int = 86400, *, name_server: bool = True) -> None:
        super().__init__(cluster.world, cluster.lab, lifetime, name_server=name_server)
        self.cluster = cluster
        cluster.plane.must("ingress", "set", "--acme-directory", self.directory, "--acme-ca", self.root, "--acme-email", "ops@example.com")

    def until_domain(self, name: str, state: str, seconds: int = 90) -> Json:
        def probe() -> Json:
            domain: Json = next(
                it
                for it in self.cluster.plane.api("GET", "/api/v1/domains")["items"]
                if it["name"] == name
            )
            check(domain["certificate_state"] == state, str(domain))
            return domain

        found: Json = wait_for(
            f"certificate of {name} to be {state}", probe, seconds, pause=0.2
        )
        return found


class Visitor:
    """Requests a domain from one ingress host over a verified keep-alive connection. It never retries."""

    def __init__(
        self, cluster: Cluster, trust: ssl.SSLContext, host: Host, name: str
    ) -> None:
        self.cluster, self.trust, self.host, self.name = cluster, trust, host, name
        self.connection = http.client.HTTPConnection(name)
        self.certificate: bytes | None = None
        self.answers: collections.Counter[str] = collections.Counter()
        self.stopping = threading.Event()
        self.thread: threading.Thread | None = None

    def ask(self, path: str = "/", method: str = "GET", login: str = "") -> str:
        """The body of a successful response, or else what went wrong. `login` is USER:PASSWORD."""
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        try:
            if self.connection.sock is None:
                [tcp] = sockets.make(self.cluster.lab.wire.path)
                tcp.connect((self.host.ip, 443))
                self.connection.sock = tls = self.trust.wrap_socket(
                    tcp, server_hostname=self.name
                )
                self.certificate = tls.getpeercert(binary_form=True)
            self.connection.request(method, path, headers=headers)
            response = self.connection.getresponse()
            body = response.read().decode().strip()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return f"failed: {error!r}"
        return body if response.status == http.HTTPStatus.OK else f"failed: {body}"

    def until(self, body: str) -> "Visitor":
        def probe() -> bool:
            equal(self.ask(), body, f"https://{self.name} on {self.host.name}")
            return True

        wait_for("the page", probe, 90, pause=0.2)
        return self

    def start(self, path: str = "/", method: str = "GET") -> "Visitor":
        def load() -> None:
            while not self.stopping.wait(paced(0.02)):
                self.answers[self.ask(path, method)] += 1

        self.cluster.world.later(self.stopping.set)
        self.thread = threading.Thread(target=load, daemon=True)
        self.thread.start()
        return self

    def until_more(self, count: int) -> None:
        goal = self.answers.copy().total() + count
        wait_for(
            f"{count} more responses", lambda: self.answers.copy().total() >= goal, 90
        )

    def finish(self) -> set[str]:
        """Stops the load and returns the distinct answers."""
        self.stopping.set()
        if self.thread:
            self.thread.join()
        return set(self.answers)
