"""Our example agent on the opamp-go server, with the CAs, proxies and file server that offers point to."""

import base64
import contextlib
import http.server
import itertools
import json
import pathlib
import select
import socket
import socketserver
import ssl
import subprocess
import threading
from typing import Any

import peers
from world import World, check, equal, wait_for

Json = dict[str, Any]


def b64(data: bytes | str) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def bearer(token: str) -> Json:
    return {"headers": [{"key": "Authorization", "value": f"Bearer {token}"}]}


def run(folder: pathlib.Path, command: str) -> str:
    done = subprocess.run(command.split(), cwd=folder, capture_output=True, text=True, check=False)
    check(done.returncode == 0, f"{command}: {done.stderr}")
    return done.stdout


class Ca:
    """An OpenSSL CA. Certificates are named by serial number; number 1 is the server's."""

    NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"

    def __init__(self, world: World, name: str = "ca") -> None:
        self.folder = world.folder / name
        self.folder.mkdir()
        self.file, self.cert, self.key = (self.folder / file for file in ("ca.pem", "1.pem", "1.key"))
        run(self.folder, f"openssl req -x509 {self.NEW_KEY} -keyout ca.key -out ca.pem -days 2 -subj /CN={name}")
        (self.folder / "extensions").write_text("subjectAltName=IP:127.0.0.1,DNS:localhost\n")
        self.issue(1)
        self.server_flags = ("-cert", self.cert, "-key", self.key, "-client-ca", self.file)

    def sign(self, serial: int, csr: bytes) -> Json:
        (self.folder / "csr").write_bytes(csr)
        run(self.folder, f"openssl x509 -req -in csr -CA ca.pem -CAkey ca.key -set_serial {serial} -extfile extensions -out {serial}.pem")
        return {"cert": b64((self.folder / f"{serial}.pem").read_bytes()), "caCert": b64(self.file.read_bytes())}

    def issue(self, serial: int) -> Json:
        csr = run(self.folder, f"openssl req {self.NEW_KEY} -keyout {serial}.key -subj /CN=leaf")
        return {**self.sign(serial, csr.encode()), "privateKey": b64((self.folder / f"{serial}.key").read_bytes())}


class Session:
    """One agent and its first server. Observations come from the servers, not from the agent."""

    def __init__(self, world: World, scheme: str, *flags: object, ca: Ca | None = None) -> None:
        self.world, self.hashes = world, itertools.count()
        self.server = peers.GoServer(world, "-token", "old,new", *(ca.server_flags if ca else ()))
        self.arguments = (self.server.url(scheme), "--token", "old", "--state-dir", world.folder / "state", *flags)
        if ca:
            self.arguments += ("--ca", ca.file)
        self.first = self.start()

    def start(self) -> Json:
        """Starts the agent and returns its first report."""
        seen = len(self.server.messages())
        self.agent = peers.our_agent(self.world, *self.arguments)
        return wait_for("a first report", lambda: [e for e in self.server.child.of("message")[seen:] if "sequenceNum" not in e["message"]])[0]

    def restart(self) -> Json:
        self.agent.stop()
        return self.start()

    def send(self, **message: object) -> None:
        self.server.child.tell("send " + json.dumps(message))

    def received(self, field: str) -> list[Json]:
        return [message[field] for message in self.server.messages() if field in message]

    def offer(self, **settings: object) -> str:
        digest = b64(str(next(self.hashes)))
        self.send(connectionSettings={"hash": digest, **settings})
        return digest

    def outcome(self, digest: str, want: str) -> Json:
        """Waits for an offer's final status. Returns its error and the credentials that it arrived with."""

        def final(event: Json) -> bool:
            status = event["message"].get("connectionSettingsStatus", {})
            return status.get("lastConnectionSettingsHash") == digest and not status["status"].endswith("APPLYING")

        event = self.server.child.event("message", where=final)
        status = event["message"]["connectionSettingsStatus"]
        equal(status["status"], f"ConnectionSettingsStatuses_{want}", f"status ({status})")
        return {**event["peer"], "error": status.get("errorMessage", "")}

    def applies(self, moves_to: peers.GoServer | None = None, **opamp: object) -> Json:
        digest = self.offer(opamp={"heartbeatIntervalSeconds": 1, **opamp})
        self.server = moves_to or self.server
        return self.outcome(digest, "APPLIED")

    def rejects(self, reason: str, **opamp: object) -> Json:
        outcome = self.outcome(self.offer(opamp=opamp), "FAILED")
        check(reason in outcome["error"], f"{reason!r} in {outcome}")
        return outcome


def serve(world: World, handler: type[socketserver.BaseRequestHandler], ca: Ca | None = None) -> str:
    """Serves on loopback until the test ends; with a CA, over mutual TLS."""
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler)
    server.daemon_threads = True
    if ca:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca.file)
        context.load_cert_chain(ca.cert, ca.key)
        context.verify_mode, context.verify_flags = ssl.CERT_REQUIRED, ssl.VERIFY_DEFAULT
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    world.later(server.server_close)
    world.later(server.shutdown)
    return f"127.0.0.1:{server.server_address[1]}"


def proxy(world: World, upstream: peers.GoServer, ca: Ca | None = None) -> tuple[str, list[bytes]]:
    """A CONNECT and SOCKS5 proxy that relays only to `upstream`. Returns its address and the handshakes it saw."""
    handshakes: list[bytes] = []

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            client = self.request
            seen = client.recv(4096)
            if seen.startswith(b"\x05"):
                for reply in (b"\x05\x02", b"\x01\x00"):
                    client.sendall(reply)
                    seen += client.recv(4096)
                client.sendall(b"\x05\x00\x00\x01" + bytes(6))
            else:
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            handshakes.append(seen)
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", int(upstream.address.split(":")[1]))) as server:
                while (ready := select.select([client, server], [], [], 60)[0]) and (data := ready[0].recv(65536)):
                    (server if ready[0] is client else client).sendall(data)

    return serve(world, Handler, ca), handshakes


def file_server(world: World, folder: pathlib.Path) -> tuple[str, list[str]]:
    """Serves a folder to the bearer of the token "download". Returns its URL and the paths requested."""
    requested: list[str] = []

    class Handler(http.server.SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            requested.append(self.path)
            self.directory = str(folder)
            if self.headers["Authorization"] == "Bearer download":
                super().do_GET()
            else:
                self.send_error(403)

        def log_message(self, *_: Any, **__: Any) -> None:
            pass

    return f"http://{serve(world, Handler)}", requested
