"""Both ends of OpAMP's message attestation, written from the text of the specification. OpenSSL does the cryptography, and
nothing is shared with Muster's crates."""

import base64
import contextlib
import dataclasses
import datetime
import hashlib
import http.client
import itertools
import pathlib
import re
import socket
import socketserver
import ssl
import tempfile
import urllib.parse
from collections.abc import Callable, Iterator

from client_harness import Ca, run, serve
from strict_link import BINARY, WebSocket, read_head
from world import World, check, equal

Fields = dict[int, int | bytes]

# Field numbers of SignedServerToAgent and TrustChainResponse, and capability bits.
PAYLOAD, SIGNATURE, TRUST_CHAIN = 14, 15, 16
CHAIN, CHAIN_ERROR, FIRST_USE_ANCHOR = 1, 2, 3
OFFERS_SIGNATURES, REQUIRES_SIGNATURES, ACCEPTS_FIRST_USE = 0x80, 0x20000, 0x40000

# How OpenSSL makes each key, and the digest that the specification pairs with it.
KEYS = {
    "p256": ("ec -pkeyopt ec_paramgen_curve:P-256", "-digest sha256"),
    "p384": ("ec -pkeyopt ec_paramgen_curve:P-384", "-digest sha384"),
    "rsa": ("rsa:2048", "-digest sha256"),
    "ed25519": ("ed25519", ""),
}
CA_CONFIG = "[ca]\ndefault_ca=one\n[one]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\npolicy=any\n[any]\ncommonName=supplied\n"
CA_EXTENSIONS = "basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign\n"
PROTOBUF = "application/x-protobuf"


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def encode(fields: Fields) -> bytes:
    return b"".join(
        varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + varint(len(value)) + value
        for number, value in fields.items()
    )


def read_varint(first: int, rest: Iterator[int]) -> int:
    return first if first < 0x80 else first & 0x7F | read_varint(next(rest), rest) << 7


def decode(data: int | bytes) -> Fields:
    """The messages that are read here have only varints and length-delimited fields."""
    assert isinstance(data, bytes)
    fields: Fields = {}
    stream = iter(data)
    for first in stream:
        number, wire_type = divmod(read_varint(first, stream), 8)
        check(wire_type in (0, 2), f"field {number} has wire type {wire_type}")
        value = read_varint(next(stream), stream)
        fields[number] = bytes(itertools.islice(stream, value)) if wire_type else value
    return fields


def blob(fields: Fields, number: int) -> bytes:
    value = fields.get(number, b"")
    assert isinstance(value, bytes)
    return value


def bits(fields: Fields, number: int) -> int:
    value = fields.get(number, 0)
    assert isinstance(value, int)
    return value


@dataclasses.dataclass
class Signer:
    """A leaf's key, and its chain from the intermediate down."""

    key: pathlib.Path
    chain: bytes
    digest: str

    def sign(self, payload: bytes) -> bytes:
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.key.parent))
        (folder / "payload").write_bytes(payload)
        run(folder, f"openssl pkeyutl -sign -rawin {self.digest} -inkey ../{self.key.name} -in payload -out signature")
        return (folder / "signature").read_bytes()

    def envelope(self, message: Fields) -> Fields:
        payload = encode(message)
        return {PAYLOAD: payload, SIGNATURE: self.sign(payload), TRUST_CHAIN: encode({CHAIN: self.chain})}


class Root:
    """An operator's root, with one intermediate."""

    def __init__(self, world: World, name: str = "root") -> None:
        self.folder = world.folder / name
        self.folder.mkdir()
        self.anchor = self.folder / "root.pem"
        self.leaves = itertools.count()
        (self.folder / "config").write_text(CA_CONFIG)
        (self.folder / "index").touch()
        run(self.folder, f"openssl req -x509 -newkey {KEYS['p256'][0]} -nodes -keyout root.key -out root.pem -days 400 -subj /CN={name}")
        self.intermediate = self._issue("intermediate", "root", "p256", CA_EXTENSIONS, (-1, 300))

    def _issue(self, name: str, issuer: str, key: str, extensions: str, days: tuple[int, int]) -> bytes:
        start, end = (f"{datetime.datetime.now(datetime.UTC) + datetime.timedelta(day):%Y%m%d%H%M%SZ}" for day in days)
        (self.folder / "extensions").write_text(extensions)
        run(self.folder, f"openssl req -newkey {KEYS[key][0]} -nodes -keyout {name}.key -out csr -subj /CN={name}")
        run(self.folder, f"openssl ca -batch -notext -config config -cert {issuer}.pem -keyfile {issuer}.key -in csr -out {name}.pem"
                         f" -extfile extensions -startdate {start} -enddate {end}")
        return (self.folder / f"{name}.pem").read_bytes()

    def signer(self, key: str = "p256", names: str = "IP:127.0.0.1", usage: str = "codeSigning", days: tuple[int, int] = (-1, 90)) -> Signer:
        name = f"leaf{next(self.leaves)}"
        extensions = f"keyUsage=critical,digitalSignature\nsubjectAltName={names}\n" + (f"extendedKeyUsage={usage}\n" if usage else "")
        leaf = self._issue(name, "intermediate", key, extensions, days)
        return Signer(self.folder / f"{name}.key", self.intermediate + leaf, KEYS[key][1])


class Verifier:
    """The checks of one agent on one connection. Without an anchor, it takes the one that the server offers."""

    def __init__(self, world: World, uid: bytes, anchor: bytes = b"", host: str = "-verify_ip 127.0.0.1") -> None:
        self.folder = world.folder / f"verifier-{uid.hex()}"
        self.folder.mkdir(exist_ok=True)
        self.uid = uid
        self.anchor = anchor
        self.host = host
        self.chain = b""
        self.digest = ""

    def open(self, data: bytes) -> Fields:
        """The ServerToAgent inside a message, which is unsigned only if it is a heartbeat response."""
        envelope = decode(data)
        if envelope == {1: self.uid}:
            return envelope
        check(envelope.keys() <= {PAYLOAD, SIGNATURE, TRUST_CHAIN}, f"not an envelope: fields {sorted(envelope)}")
        if TRUST_CHAIN in envelope:
            self._pin(decode(envelope[TRUST_CHAIN]))
        check(self.chain, "the first signed message has no chain")
        (self.folder / "payload").write_bytes(blob(envelope, PAYLOAD))
        (self.folder / "signature").write_bytes(blob(envelope, SIGNATURE))
        run(self.folder, f"openssl pkeyutl -verify -rawin {self.digest} -certin -inkey leaf.pem -in payload -sigfile signature")
        message = decode(envelope[PAYLOAD])
        equal(message[1], self.uid, "the instance UID of a signed message")
        return message

    def _pin(self, response: Fields) -> None:
        equal(blob(response, CHAIN_ERROR), b"", "the error of the trust chain")
        check(not self.anchor or FIRST_USE_ANCHOR not in response, "an anchor was sent to an agent that did not ask for one")
        self.anchor = self.anchor or blob(response, FIRST_USE_ANCHOR)
        self.chain = blob(response, CHAIN)
        certificates = re.findall(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", self.chain, re.DOTALL)
        check(self.anchor.split() not in [it.split() for it in certificates], "the chain includes the root")
        for name, content in {"anchor.pem": self.anchor, "chain.pem": self.chain, "leaf.pem": certificates[-1]}.items():
            (self.folder / name).write_bytes(content)
        run(self.folder, f"openssl verify -no-CApath -no-CAstore -CAfile anchor.pem -untrusted chain.pem {self.host} leaf.pem")
        check("Server Authentication" not in run(self.folder, "openssl x509 -in anchor.pem -noout -text"), "the anchor is meant for TLS")
        leaf = run(self.folder, "openssl x509 -in leaf.pem -noout -text")
        check("Code Signing" in leaf, f"the leaf is not meant for signing: {leaf}")
        self.digest = "" if "ED25519 Public-Key" in leaf else "-digest sha384" if "P-384" in leaf else "-digest sha256"


class AgentLink:
    """An agent's connection to a server, by WebSocket or by HTTP, as the URL says."""

    def __init__(self, world: World, url: str, ca: str, token: str) -> None:
        self.url = urllib.parse.urlsplit(url)
        self.headers = {"Authorization": f"Bearer {token}"}
        self.http = http.client.HTTPSConnection(self.url.netloc, timeout=60, context=ssl.create_default_context(cafile=ca))
        world.later(self.http.close)
        self.socket = self._upgrade() if self.url.scheme == "wss" else None

    def _upgrade(self) -> WebSocket:
        self.http.connect()
        connection = self.http.sock
        assert isinstance(connection, ssl.SSLSocket)
        headers = {"Host": self.url.netloc, "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
                   "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==", **self.headers}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        connection.sendall(f"GET {self.url.path} HTTP/1.1\r\n{lines}\r\n".encode())
        equal(read_head(connection)[0][1], "101", "the status of the upgrade")
        return WebSocket(connection, is_client=True)

    def exchange(self, message: Fields) -> bytes:
        """Sends an AgentToServer, and returns the server's next message."""
        if self.socket:
            self.socket.send(BINARY, b"\0" + encode(message))
            opcode, data = self.socket.receive()
            equal((opcode, data[:1]), (BINARY, b"\0"), "the frame and its header")
            return data[1:]
        self.http.request("POST", self.url.path, encode(message), {"Content-Type": PROTOBUF, **self.headers})
        response = self.http.getresponse()
        equal(response.status, 200, "the status of a poll")
        return response.read()


class SigningServer:
    """A server for both transports. `answer` gets each agent's instance UID, and returns the message for the wire."""

    def __init__(self, world: World, answer: Callable[[bytes], Fields]) -> None:
        self.answer = answer
        self.reports: list[Fields] = []
        self.closed_sockets = 0
        ca = Ca(world)
        self.agent_flags = ("--ca", ca.file, "--cert", ca.cert, "--key", ca.key)
        server = self

        class Handler(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                with contextlib.suppress(OSError):
                    server._serve(self.request)

        self.address = serve(world, Handler, ca)

    def _respond(self, report: bytes) -> bytes:
        self.reports.append(decode(report))
        return encode(self.answer(blob(self.reports[-1], 1)))

    def _serve(self, connection: socket.socket) -> None:
        assert isinstance(connection, ssl.SSLSocket)
        while (head := read_head(connection))[0]:
            if key := head[1]["Sec-WebSocket-Key"]:
                return self._serve_socket(connection, key)
            report = b""
            while len(report) < int(head[1]["Content-Length"]) and (chunk := connection.recv(65536)):
                report += chunk
            body = self._respond(report)
            connection.sendall(f"HTTP/1.1 200 OK\r\nContent-Type: {PROTOBUF}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
        return None

    def _serve_socket(self, connection: ssl.SSLSocket, key: str) -> None:
        accept = base64.b64encode(hashlib.sha1(f"{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11".encode()).digest()).decode()
        connection.sendall(f"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: {accept}\r\n\r\n".encode())
        link = WebSocket(connection, is_client=False)
        try:
            while (frame := link.receive())[0] == BINARY:
                link.send(BINARY, b"\0" + self._respond(frame[1][1:]))
        finally:
            self.closed_sockets += 1
