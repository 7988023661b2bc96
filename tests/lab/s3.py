"""S3 servers on the loopback interface of the lab's wire, where only the control plane reaches them."""

import collections
import contextlib
import fcntl
import http.client
import http.server
import itertools
import json
import pathlib
import subprocess
import threading
import urllib.parse
from collections.abc import Callable
from typing import Any

import wire
from labs import Lab
from world import World, check, wait_for

KEY_ID, SECRET, BUCKET = "lab-key", "lab-secret/with+signs", "backups"


class Seaweed:
    """SeaweedFS, which checks signatures."""

    endpoint = "http://127.0.0.1:8333"

    def __init__(self, world: World, lab: Lab) -> None:
        self.lab, folder = lab, world.folder / "seaweed"
        folder.mkdir()
        # Its parts connect through sockets with fixed paths in /tmp, so only one can run at a time, in whatever namespace.
        lock = pathlib.Path("/tmp/muster-lab-seaweedfs.lock").open("w")
        world.later(lock.close)
        fcntl.flock(lock, fcntl.LOCK_EX)
        identity = {"name": "lab", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
        (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        self.child = world.start("seaweed", lab.client(
            "weed", "mini", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-webdav=false",
            "-admin.ui=false", f"-s3.config={folder}/s3.json", f"-s3.localSocket={folder}/s3.sock", f"-filer.localSocket={folder}/filer.sock",
            # The default, 33646, can be a client's port. SeaweedFS exits if its admin server does not start.
            "-admin.port.grpc=23647",
        ), cwd=folder)
        world.later(self.child.kill)

    def request(self, path: str, *options: str | pathlib.Path) -> str:
        signing = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY_ID}:{SECRET}", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        command = self.lab.client("curl", "-sS", "--fail-with-body", "--noproxy", "*", "--max-time", "60", *signing, *options, f"{self.endpoint}/{path}")
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        check(done.returncode == 0, f"{path}: {done.stderr} {done.stdout}")
        return done.stdout

    def wait(self) -> None:
        """Waits until the bucket takes objects."""
        wait_for("the bucket", lambda: BUCKET in self.request("") or self.request(BUCKET, "-X", "PUT") == "", 120, pause=0.5)
        wait_for("a first object", lambda: self.request(f"{BUCKET}/ready", "-X", "PUT", "--data", "x") == "", 120, pause=0.5)


def serve(world: World, lab: Lab, handle: Callable[[http.server.BaseHTTPRequestHandler, bytes], None], namespace: str = "", port: int = 0) -> str:
    """Starts an HTTP server that passes each request and its body to `handle`, and returns its URL."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def serve(self) -> None:
            handle(self, self.rfile.read(int(self.headers.get("content-length", 0))))

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

        def log_message(self, format: str, *args: Any) -> None:
            pass

    server = wire.inside(namespace or lab.wire.path, lambda: http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    world.later(server.server_close)
    world.later(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


class Unreliable:
    """A proxy for `Seaweed` that fails every tenth request: in turn with a 503, by dropping it, and by losing its response.

    An object is completed and downloaded in so few requests that the count would miss them. So the response to the first
    completion is lost too, and every download from the start breaks after three quarters.
    """

    def __init__(self, world: World, lab: Lab) -> None:
        self.lab, self.numbers, self.completions = lab, itertools.count(1), itertools.count(1)
        self.turns = itertools.cycle(("refused", "dropped", "lost"))
        self.faults: collections.Counter[str] = collections.Counter()
        self.uploaded = self.downloaded = 0
        self.ranges: list[int] = []  # Where the downloads of a range began.
        self.endpoint = serve(world, lab, self.handle)

    def handle(self, client: http.server.BaseHTTPRequestHandler, body: bytes) -> None:
        self.uploaded += len(body)
        if "range" in client.headers:
            self.ranges.append(int(client.headers["range"].removeprefix("bytes=").partition("-")[0]))
        fault = next(self.turns) if next(self.numbers) % 10 == 0 else ""
        if client.command == "POST" and "uploadId" in client.path and next(self.completions) == 1:
            fault = "lost"
        self.faults[fault] += 1
        if fault == "refused":
            client.send_error(503)
        elif fault != "dropped":
            upstream = http.client.HTTPConnection(Seaweed.endpoint.removeprefix("http://"), timeout=300)
            wire.inside(self.lab.wire.path, upstream.connect)
            with contextlib.closing(upstream), contextlib.suppress(ConnectionError):
                upstream.request(client.command, client.path, body, dict(client.headers))
                response = upstream.getresponse()
                if fault != "lost":
                    self.relay(response, client)

    def relay(self, response: http.client.HTTPResponse, client: http.server.BaseHTTPRequestHandler) -> None:
        client.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() != "transfer-encoding":
                client.send_header(name, value)
        client.end_headers()
        unsent = (response.length or 0) // 4 if "range" not in client.headers else 0
        while chunk := response.read(1 << 20):
            client.wfile.write(chunk)
            self.downloaded += len(chunk)
            if 0 < (response.length or 0) < unsent:
                self.faults["broken"] += 1
                return


class Faulty:
    """Stores objects in memory. `fault` is `down`, `loses` (accepts and forgets), `corrupts` or None."""

    def __init__(self, world: World, lab: Lab, port: int = 0) -> None:
        self.fault: str | None = None
        self.objects: dict[str, bytes] = {}
        self.endpoint = serve(world, lab, self.handle, port=port)

    def handle(self, client: http.server.BaseHTTPRequestHandler, body: bytes) -> None:
        status, body = self.answer(client.command, client.path, body)
        headers = {"etag": '"1"', "last-modified": client.date_time_string()}
        if status == 200 and "range" in client.headers:
            first, _, last = client.headers["range"].removeprefix("bytes=").partition("-")
            end = min(int(last) + 1, len(body)) if last else len(body)
            headers["content-range"] = f"bytes {first}-{end - 1}/{len(body)}"
            status, body = 206, body[int(first):end]
        client.send_response(status)
        for name, value in (headers | {"content-length": str(len(body))}).items():
            client.send_header(name, value)
        client.end_headers()
        client.wfile.write(body)

    def answer(self, method: str, path: str, body: bytes) -> tuple[int, bytes]:
        if self.fault == "down":
            return 503, b"<Error><Code>ServiceUnavailable</Code><Message>down</Message></Error>"
        if method in ("HEAD", "POST"):
            return 501, b""
        if method == "GET" and "list-type=2" in path:
            prefix = urllib.parse.parse_qs(path.partition("?")[2]).get("prefix", [""])[0]
            sizes = {name.removeprefix(f"/{BUCKET}/"): len(content) for name, content in self.objects.copy().items()}
            item = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            items = "".join(item.format(key, size) for key, size in sizes.items() if key.startswith(prefix))
            return 200, f"<ListBucketResult>{items}</ListBucketResult>".encode()
        if method == "GET":
            return (200, self.objects[path]) if path in self.objects else (404, b"")
        self.objects.pop(path, None)
        if method == "PUT" and self.fault != "loses":
            self.objects[path] = body[::-1] if self.fault == "corrupts" else body
        return 200, b""
