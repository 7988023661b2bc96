"""A registry that needs a password and serves one image under a tag that can move."""

import base64
import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import images
import wire
from world import World

MANIFEST = "application/vnd.oci.image.manifest.v1+json"


class PrivateRegistry:
    """Listens on the loopback of a host, where engines accept plain HTTP."""

    def __init__(self, world: World, namespace: str, login: str) -> None:
        self.content: dict[str, bytes] = {"": b"{}"}
        content, expected = self.content, "Basic " + base64.b64encode(login.encode()).decode()

        class Handler(BaseHTTPRequestHandler):
            def log_message(self, *_: object) -> None:
                pass

            def do_GET(self) -> None:
                allowed = self.headers["authorization"] == expected
                body = content.get(self.path.rpartition("/")[2], b"") if allowed else b""
                self.send_response(200 if body else 404 if allowed else 401)
                self.send_header("www-authenticate", 'Basic realm="lab"')
                self.send_header("content-type", MANIFEST)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        server = wire.inside(namespace, lambda: ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        self.address = f"127.0.0.1:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        world.later(server.server_close)
        world.later(server.shutdown)

    def _add(self, kind: str, data: bytes) -> dict[str, object]:
        digest = "sha256:" + hashlib.sha256(data).hexdigest()
        self.content[digest] = data
        return {"mediaType": f"application/vnd.oci.image.{kind}", "size": len(data), "digest": digest}

    def push(self, version: str) -> None:
        """Points `latest` at a web server that answers with this version."""
        layers = [images._base(), images._web(version)]
        config = self._add("config.v1+json", images._image(layers, Cmd=images.SERVE, Healthcheck=images.HEALTH)[1])
        blobs = [self._add("layer.v1.tar", layer) for layer in layers]
        self.content["latest"] = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": blobs}).encode()
        self._add("manifest.v1+json", self.content["latest"])
