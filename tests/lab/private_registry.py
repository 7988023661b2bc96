"""A registry that needs a password and serves one image under a tag that can move."""

import base64
import gzip
import hashlib
import json
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import images
import wire
from world import World

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
TLS_HANDSHAKE = b"\x16"


class PrivateRegistry:
    """Listens on the loopback of a host, where engines accept plain HTTP."""

    def __init__(self, world: World, namespace: str, login: str) -> None:
        self.content: dict[str, bytes] = {"": b"{}"}
        self.login = login
        content, registry = self.content, self

        class Handler(BaseHTTPRequestHandler):
            def log_message(self, *_: object) -> None:
                pass

            def handle(self) -> None:
                # Engines try TLS first, and the containerd image store falls back only on an HTTP answer.
                if self.connection.recv(1, socket.MSG_PEEK) == TLS_HANDSHAKE:
                    self.connection.recv(1 << 16)
                    self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
                else:
                    super().handle()

            def do_GET(self) -> None:
                allowed = self.headers["authorization"] == "Basic " + base64.b64encode(registry.login.encode()).decode()
                body = content.get(self.path.rpartition("/")[2], b"") if allowed else b""
                self.send_response(200 if body else 404 if allowed else 401)
                self.send_header("www-authenticate", 'Basic realm="lab"')
                self.send_header("content-type", MANIFEST)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                if self.command == "GET":
                    self.wfile.write(body)

            def do_HEAD(self) -> None:
                self.do_GET()

        server = wire.inside(namespace, lambda: ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        self.address = f"127.0.0.1:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        world.later(server.server_close)
        world.later(server.shutdown)

    def _add(self, kind: str, data: bytes) -> dict[str, object]:
        digest = "sha256:" + hashlib.sha256(data).hexdigest()
        self.content[digest] = data
        return {"mediaType": f"application/vnd.oci.image.{kind}", "size": len(data), "digest": digest}

    def push(self, version: str, padding: int = 0) -> None:
        """Points `latest` at a web server that answers with this version, and that has `padding` more bytes of its own."""
        layers = [images._base(), images._web(version)]
        if padding:
            layers.append(images._layer({"padding": (version.encode() + bytes(padding), 0o644)}))
        config = self._add("config.v1+json", images._image(layers, Cmd=images.SERVE, Healthcheck=images.HEALTH)[1])
        blobs = [self._add("layer.v1.tar+gzip", gzip.compress(layer, 1, mtime=0)) for layer in layers]
        self.content["latest"] = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": blobs}).encode()
        self._add("manifest.v1+json", self.content["latest"])
