"""A control plane that speaks only the published wire format, for one host. The test decides what it sends."""

import base64
import collections
import contextlib
import hashlib
import json
import socket
import ssl
import threading

from strict_format import Json, Style, complete, faults
from strict_link import CONNECT_PATH, DEFLATE, JOIN_PATH, Peer, WebSocket, read_head
from world import World, check

JOIN_TOKEN, HOST_ID, EPOCH = "join-0123456789", "3f2b8c1e-host", "epoch-1"
MESH = {"index": 1, "address": "10.50.0.1/32", "listenPort": 51820, "hostSubnet": "10.128.0.0/16"}
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class StrictServer(Peer):
    """Serves on `listener` until the test ends. `files` are for the bearer of the host token."""

    def __init__(self, world: World, listener: socket.socket, tls: ssl.SSLContext, style: Style) -> None:
        super().__init__(style, is_agent=False)
        self.tls, self.token = tls, "host-token-1"
        self.files: dict[str, bytes] = {}
        self.refused_joins: list[list[str]] = []
        self.generation = 0
        self.state: Json | None = {}  # `None` withholds the first state of a connection
        self.data: dict[tuple[int, int], list[bytes]] = collections.defaultdict(list)
        self.state_lock = threading.Lock()
        listener.settimeout(0.2)
        world.later(listener.close)
        threading.Thread(target=self._accept, args=(listener,), daemon=True).start()

    def _accept(self, listener: socket.socket) -> None:
        while listener.fileno() >= 0:
            with contextlib.suppress(OSError):
                threading.Thread(target=self._handle, args=(listener.accept()[0],), daemon=True).start()

    def _handle(self, plain: socket.socket) -> None:
        with contextlib.suppress(OSError), self.tls.wrap_socket(plain, server_side=True) as connection:
            request, headers = read_head(connection)
            status, body = 404, b"{}"
            if request[:2] == ["POST", JOIN_PATH]:
                with connection.makefile("rb") as file:
                    status, answer = self._join(json.loads(file.read(int(headers["Content-Length"]))))
                body = json.dumps(answer).encode()
            elif headers["Authorization"] != f"Bearer {self.token}":
                status = 401
            elif request[:2] == ["GET", CONNECT_PATH]:
                self._upgrade(connection, {name.lower(): value for name, value in headers.items()})
                return
            elif request[1] in self.files:
                status, body = 200, self.files[request[1]]
            connection.sendall(f"HTTP/1.1 {status} -\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n".encode() + body)

    def _join(self, request: Json) -> tuple[int, Json]:
        if found := faults(request, "JoinRequest", "join"):
            self.refused_joins.append(found)
            return 400, {"error": "; ".join(found)}
        if request["token"] != JOIN_TOKEN:
            return 401, {"error": "invalid token"}
        self.joined = request
        return 200, complete({"hostId": HOST_ID, "hostToken": self.token, "mesh": MESH, "epoch": EPOCH}, "JoinResponse", self.style)

    def _upgrade(self, connection: ssl.SSLSocket, headers: dict[str, str]) -> None:
        if "sec-websocket-protocol" in headers or "x-5050-agent-version" not in headers:
            self.faults.append(f"the upgrade has the headers {sorted(headers)}")
        accept = base64.b64encode(hashlib.sha1((headers["sec-websocket-key"] + WEBSOCKET_GUID).encode()).digest()).decode()
        deflate = self.style.deflate and "permessage-deflate" in headers.get("sec-websocket-extensions", "")
        extension = f"Sec-WebSocket-Extensions: {DEFLATE}\r\n" if deflate else ""
        connection.sendall(f"HTTP/1.1 101 -\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: {accept}\r\n{extension}\r\n".encode())
        self.socket = WebSocket(connection, is_client=False, deflate=deflate, fragment_bytes=self.style.fragment_bytes)
        self.serve(self.socket)

    def on_message(self, message: Json) -> None:
        if message["t"] == "hello":
            hello = message["d"]
            check(hello["hostId"] == HOST_ID and all(hello[key] == self.joined[key] for key in ("machineId", "wgPublicKey")), "another machine")
            self.generation = max(self.generation, hello["applied"])
            self.send("hello_ack", {"hostId": HOST_ID, "serverVersion": "1.0.0", "protocolVersion": 1, "epoch": EPOCH})
            if self.state is not None:
                self.push(self.state)

    def on_data(self, kind: int, stream: int, data: bytes) -> None:
        self.data[kind, stream].append(data)

    def push(self, state: Json) -> int:
        """Sends a state, and returns its generation."""
        with self.state_lock:
            self.state, self.generation = state, self.generation + 1
            self.send("desired_state", {"generation": self.generation, "epoch": EPOCH, "mesh": {"self": MESH, "mtu": 1420}} | state)
            return self.generation

    def apply(self, state: Json) -> Json:
        """Sends a state, and waits for its `state_applied`."""
        return self.expect("state_applied", generation=self.push(state), epoch=EPOCH)

    def ask(self, kind: str, data: Json, answer: str) -> Json:
        """Sends a request, and waits for the message of type `answer` that refers to it."""
        request = f"request-{next(self.ids)}"
        self.send(kind, data, id=request)
        found: list[Json] = self.until(f"{answer} for {kind}", lambda: [it for it in self.received if (it["t"], it.get("ref")) == (answer, request)], 120)
        payload: Json = found[0]["d"]
        return payload
