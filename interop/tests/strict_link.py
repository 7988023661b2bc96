"""A WebSocket over TLS, and on top of it one end of a connection in the published wire format that checks all it reads."""

import contextlib
import email.message
import http.client
import itertools
import json
import os
import select
import ssl
import struct
import threading
import zlib
from collections.abc import Callable
from typing import Any

from strict_format import STREAM_ENDS, TO_AGENT, TO_SERVER, Json, Style, complete, faults
from world import check, wait_for

TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10
EXEC, TCP = 1, 2
CONNECT_PATH, JOIN_PATH = "/api/agent/v1/connect", "/api/agent/v1/join"
DEFLATE = "permessage-deflate; client_no_context_takeover; server_no_context_takeover"
DEFLATE_TAIL = b"\0\0\xff\xff"


def read_head(connection: ssl.SSLSocket) -> tuple[list[str], email.message.Message]:
    """The words of an HTTP message's first line, and its headers. Unbuffered, because frames may follow at once."""
    with connection.makefile("rb", buffering=0) as file:
        return file.readline().decode().split(), http.client.parse_headers(file)  # type: ignore[arg-type]


def _masked(data: bytes, key: bytes) -> bytes:
    mask = (key * (len(data) // 4 + 1))[: len(data)]
    return (int.from_bytes(data) ^ int.from_bytes(mask)).to_bytes(len(data))


class WebSocket:
    """One thread may receive while others send."""

    def __init__(self, connection: ssl.SSLSocket, *, is_client: bool, deflate: bool = False, fragment_bytes: int = 1 << 24) -> None:
        self.connection, self.is_client, self.deflate, self.fragment_bytes = connection, is_client, deflate, fragment_bytes
        self.tls_lock, self.send_lock = threading.Lock(), threading.Lock()
        self.inflater = zlib.decompressobj(-15)
        connection.setblocking(False)

    @classmethod
    def connect(cls, connection: ssl.SSLSocket, headers: dict[str, str], style: Style) -> "WebSocket":
        request = {
            "Host": "{}:{}".format(*connection.getpeername()), "Connection": "Upgrade", "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==", **headers,
            **({"Sec-WebSocket-Extensions": DEFLATE} if style.deflate else {}),
        }
        lines = "".join(f"{name}: {value}\r\n" for name, value in request.items())
        connection.sendall(f"GET {CONNECT_PATH} HTTP/1.1\r\n{lines}\r\n".encode())
        status, response = read_head(connection)
        check(status[1:2] == ["101"], f"the upgrade was answered with {' '.join(status)}")
        check(response["Sec-WebSocket-Protocol"] == headers.get("Sec-WebSocket-Protocol"), "the server chose another subprotocol")
        return cls(connection, is_client=True, deflate="Sec-WebSocket-Extensions" in response, fragment_bytes=style.fragment_bytes)

    def _tls(self, operation: Callable[[Any], Any], argument: object) -> Any:
        """OpenSSL allows one thread at a time on a connection, so nobody blocks inside it."""
        while True:
            try:
                with self.tls_lock:
                    return operation(argument)
            except ssl.SSLWantReadError:
                self._wait(select.POLLIN)
            except ssl.SSLWantWriteError:
                self._wait(select.POLLOUT)

    def _wait(self, event: int) -> None:
        poll = select.poll()
        with contextlib.suppress(ValueError):  # closed meanwhile, which the next operation reports
            poll.register(self.connection, event)
            poll.poll(100)

    def _read(self, count: int) -> bytes:
        data = bytearray()
        while len(data) < count:
            if not (chunk := self._tls(self.connection.recv, count - len(data))):
                raise ConnectionResetError
            data += chunk
        return bytes(data)

    def send(self, opcode: int, data: bytes) -> None:
        if self.deflate and opcode == TEXT:
            deflater = zlib.compressobj(wbits=-15)
            opcode, data = opcode | 0x40, (deflater.compress(data) + deflater.flush(zlib.Z_SYNC_FLUSH)).removesuffix(DEFLATE_TAIL)
        step = 125 if opcode & CLOSE else self.fragment_bytes
        with self.send_lock:
            for start in range(0, len(data) or 1, step):
                self._send_frame((0 if start else opcode) | (0x80 if start + step >= len(data) else 0), data[start : start + step])

    def _send_frame(self, first: int, data: bytes) -> None:
        size, key = len(data), os.urandom(4) if self.is_client else b""
        short, long = (size, b"") if size < 126 else (126, size.to_bytes(2)) if size < 1 << 16 else (127, size.to_bytes(8))
        rest = bytes([first, short | (0x80 if key else 0)]) + long + key + (_masked(data, key) if key else data)
        while rest:
            rest = rest[self._tls(self.connection.send, rest) :]

    def receive(self) -> tuple[int, bytes]:
        """The next text, binary or close message. Answers pings."""
        head, message = 0, b""
        while True:
            first, second = self._read(2)
            size = second & 0x7F
            size = size if size < 126 else int.from_bytes(self._read(2 if size == 126 else 8))
            key = self._read(4 if second & 0x80 else 0)
            data = _masked(self._read(size), key) if key else self._read(size)
            if first & 0x0F == CLOSE:
                return CLOSE, data
            if first & 0x0F == PING:
                self.send(PONG, data)
            elif first & 0x0F != PONG:
                head, message = head or first, message + data
                if first & 0x80:
                    return head & 0x0F, self.inflater.decompress(message + DEFLATE_TAIL) if head & 0x40 else message

    def close(self) -> None:
        with self.tls_lock:
            self.connection.close()


class Peer:
    """One end of the protocol, across its connections. It keeps what it received, and every violation of the format."""

    def __init__(self, style: Style, *, is_agent: bool) -> None:
        self.style = style
        self.reads, self.writes = (TO_AGENT, TO_SERVER | STREAM_ENDS) if is_agent else (TO_SERVER | STREAM_ENDS, TO_AGENT)
        self.received: list[Json] = []
        self.sent: set[str] = set()
        self.faults: list[str] = []
        self.closes: list[tuple[int, str]] = []
        self.ids = itertools.count(1)
        self.socket: WebSocket

    def send(self, kind: str, data: Json, **envelope: str | None) -> None:
        message = {"t": kind, **{key: value for key, value in envelope.items() if value}, "d": complete(data, self.writes[kind], self.style)}
        self.sent.add(kind)
        self.socket.send(TEXT, json.dumps(message, sort_keys=self.style.empties == "omitted").encode())

    def send_data(self, kind: int, stream: int, data: bytes) -> None:
        self.socket.send(BINARY, struct.pack(">BQ", kind, stream) + data)

    def serve(self, socket: WebSocket) -> None:
        """Reads until the connection ends."""
        with contextlib.closing(socket), contextlib.suppress(OSError):
            while (frame := socket.receive())[0] != CLOSE:
                try:
                    self._dispatch(*frame)
                except (AssertionError, LookupError, TypeError, ValueError, struct.error) as error:
                    self.faults.append(f"{error!r} for {frame[1][:2000]!r}")
            self.closes.append((int.from_bytes(frame[1][:2]), frame[1][2:].decode()))

    def _dispatch(self, opcode: int, data: bytes) -> None:
        if opcode == BINARY:
            kind, stream = struct.unpack_from(">BQ", data)
            check(kind in (EXEC, TCP), "unknown kind of stream")
            self.on_data(kind, stream, data[9:])
            return
        message = json.loads(data)
        found = faults(message, "Envelope", "envelope") or faults(message.get("d"), self.reads[message["t"]], message["t"])
        check(not found, "; ".join(found))
        self.on_message(message)
        # Last, so that a test that waits for the message cannot overtake the answer to it.
        self.received.append(message)

    def on_message(self, message: Json) -> None:
        raise NotImplementedError

    def on_data(self, kind: int, stream: int, data: bytes) -> None:
        raise NotImplementedError

    def payloads(self, kind: str) -> list[Json]:
        return [message["d"] for message in list(self.received) if message["t"] == kind]

    def until(self, what: str, probe: Callable[[], Any], seconds: float = 60) -> Any:
        """Waits for a true value, but fails as soon as the format is violated."""
        found = wait_for(what, lambda: self.faults or probe(), seconds)
        check(not self.faults, f"while waiting for {what}: " + "\n".join(self.faults))
        return found

    def expect(self, kind: str, where: Callable[[Json], object] = lambda _: True, /, **values: object) -> Json:
        """The payload of the first message of this type that has these values."""
        def probe() -> list[Json]:
            found = [it for it in self.payloads(kind) if all(it.get(key) == value for key, value in values.items()) and where(it)]
            check(found, f"the last ones are {str(self.payloads(kind)[-3:])[:3000]}; closes: {self.closes}")
            return found

        first: Json = self.until(f"{kind} {values}", probe)[0]
        return first

    def assert_every_type_was_exchanged(self) -> None:
        missing = (TO_SERVER.keys() | TO_AGENT.keys()) - self.sent - {message["t"] for message in self.received}
        check(not missing and not self.faults, f"never exchanged: {sorted(missing)}; faults: {self.faults}")
