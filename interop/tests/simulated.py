"""A minimal OpAMP agent for what no real one does on demand: change servers with each poll, or turn unhealthy."""

import contextlib
import http.client
import socket
import ssl
import threading
import time
import uuid
from typing import Any

import tape
from muster import Muster
from world import check, equal, wait_for

# ReportsStatus, AcceptsRemoteConfig, ReportsHealth and ReportsRemoteConfig.
CAPABILITIES = 0x1 | 0x2 | 0x800 | 0x1000
APPLIED = 1


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def field(number: int, value: int | bytes) -> bytes:
    return varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + varint(len(value)) + value


class Agent:
    """Applies every configuration. `offers` has their hashes, and `full_state_requests` counts ReportFullState."""

    def __init__(self, name: str, token: str) -> None:
        self.name, self.token, self.uid = name, token, uuid.uuid4()
        self.sequence = self.full_state_requests = 0
        self.offers: list[bytes] = []
        self.state = {3: field(1, field(1, b"service.name") + field(2, field(1, name.encode()))), 5: field(1, 1)}
        self.unsent = dict(self.state)

    def next_message(self) -> bytes:
        parts, self.unsent = self.unsent, {}
        self.sequence += 1
        head = field(1, self.uid.bytes) + field(2, self.sequence) + field(4, CAPABILITIES)
        return head + b"".join(field(number, part) for number, part in parts.items())

    def receive(self, data: bytes) -> None:
        message = tape.message(data, tape.S2A)
        if message.get("flags", 0) & tape.REPORT_FULL_STATE:
            self.full_state_requests += 1
            self.unsent = dict(self.state)
        if "remote_config" in message:
            self.offers.append(tape.message(message["remote_config"], {2: "hash"})["hash"])
            self.state[7] = self.unsent[7] = field(1, self.offers[-1]) + field(2, APPLIED)

    def poll(self, server: Muster) -> int:
        """Sends the next message over HTTP and returns the status."""
        context = ssl.create_default_context(cafile=server.ca)
        with contextlib.closing(http.client.HTTPSConnection(server.opamp.netloc, timeout=60, context=context)) as link:
            headers = {"authorization": f"Bearer {self.token}", "content-type": "application/x-protobuf"}
            link.request("POST", server.opamp.path, self.next_message(), headers)
            response = link.getresponse()
            if response.status == 200:
                self.receive(response.read())
            return response.status


class WebSocketAgent(Agent):
    """Holds one connection and does not reconnect. `closed_at` is when it ended."""

    def __init__(self, name: str, token: str, server: Muster, uid: uuid.UUID | None = None) -> None:
        super().__init__(name, token)
        self.uid = uid or self.uid
        self.closed_at: float | None = None
        self.answered, self.lock = False, threading.Lock()
        tcp = socket.create_connection((server.opamp.hostname, server.opamp.port), 60)
        self.socket = ssl.create_default_context(cafile=server.ca).wrap_socket(tcp, server_hostname=server.opamp.hostname)
        self.socket.sendall(
            f"GET {server.opamp.path} HTTP/1.1\r\nHost: {server.opamp.netloc}\r\nAuthorization: Bearer {token}\r\nConnection: Upgrade\r\n"
            "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n".encode()
        )
        head = b""
        while not head.endswith(b"\r\n\r\n") and (byte := self.socket.recv(1)):
            head += byte
        equal(head[9:12], b"101", f"the upgrade of {name}")
        # One thread does all I/O, because a TLS socket is not thread-safe.
        self.socket.settimeout(0.1)
        threading.Thread(target=self.run, daemon=True).start()
        wait_for(f"the first answer to {name}", lambda: self.answered or self.closed_at)
        check(self.answered, f"the server closed the connection of {name} without an answer")

    def turn_unhealthy(self) -> None:
        with self.lock:
            self.state[5] = self.unsent[5] = field(3, b"out of memory") + field(4, b"StatusPermanentError")

    def send(self, opcode: int, payload: bytes) -> None:
        size = bytes([0x80 | len(payload)]) if len(payload) < 126 else b"\xfe" + len(payload).to_bytes(2, "big")
        self.socket.sendall(bytes([0x80 | opcode]) + size + bytes(4) + payload)

    def frame(self, reader: Any) -> tuple[int, bytes]:
        """Sends what is due until the next frame has arrived."""
        while True:
            with self.lock:
                if self.unsent:
                    self.send(2, b"\0" + self.next_message())
            start = reader.at
            try:
                return reader.frame()[1:]
            except tape.Incomplete:
                reader.at = start
            with contextlib.suppress(TimeoutError):
                data = self.socket.recv(65536)
                if not data:
                    return 8, b""
                reader.data += data

    def run(self) -> None:
        reader = tape.Reader(b"")
        with contextlib.suppress(OSError), self.socket:
            while (frame := self.frame(reader))[0] != 8:
                if frame[0] == 9:
                    self.send(10, frame[1])
                elif frame[0] == 2:
                    with self.lock:
                        self.receive(frame[1][1:])
                    self.answered = True
        self.closed_at = time.monotonic()
