"""Our agent, on a real engine, with the strict server of the published wire format."""

import hashlib
import http.server
import io
import ssl
import tarfile
import threading
import urllib.parse
import uuid

import sockets
import wire
from client_harness import b64
from cluster import Cluster
from muster import binary
from pebble import ACME, Pebble, Visitor, self_signed
from plane import AGENT
from strict_format import Style
from strict_link import EXEC, TCP
from strict_server import JOIN_TOKEN, StrictServer
from world import check, equal, full_only, starts_first, wait_for

URL = f"https://{wire.CLIENT}:5051"
NETWORK = {"environmentId": "env-1", "name": "5050-env-1", "subnet": "10.128.1.0/24", "gateway": "10.128.1.1", "egress": "allowed"}
WEB = {
    "id": "r-web", "deploymentId": "d-1", "serviceId": "s-web", "environmentId": "env-1", "projectId": "p-1", "serviceName": "web",
    "image": "lab/web:v1", "cmd": ["sh", "-c", "echo started; exec httpd -f -p 80 -h /www"], "env": {"GREETING": "hello"}, "port": 80,
    "ip": "10.128.1.10", "network": NETWORK["name"], "aliases": ["web"], "restart": {"policy": "always"}, "desired": "running",
    "health": {"path": "/healthz", "intervalSec": 1, "timeoutSec": 5, "deadlineSec": 60}, "stopGraceSec": 1,
    "mounts": [{"kind": "volume", "source": "data", "target": "/data"}], "files": [{"path": "/etc/page", "content": b64("a page"), "mode": 0o444}],
}
ROUTE = {"domain": "shop.test", "upstreamName": "web", "port": 80, "tls": "acme", "serviceId": "s-web"}


class Registry(http.server.BaseHTTPRequestHandler):
    """Accepts pushes, and keeps only sizes and the digests of manifests."""

    def handle(self):
        # Engines try TLS first.
        if self.rfile.peek(1).startswith(b"\x16"):
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def respond(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        while self.headers["Transfer-Encoding"] and (size := int(self.rfile.readline(), 16)):
            body += self.rfile.read(size + 2)[:-2]
        path, _, query = self.path.partition("?")
        uploads, digest = self.server.uploads, urllib.parse.parse_qs(query).get("digest", [path.rpartition("/")[2]])[0]
        if self.command == "POST":
            path += uuid.uuid4().hex
        if self.command == "PUT" and "/manifests/" in path:
            digest = f"sha256:{hashlib.sha256(body).hexdigest()}"
            self.server.manifests.append(digest)
        size = uploads[path] = uploads.get(path, 0) + len(body)
        if self.command == "PUT":
            uploads[digest] = size
        found = 200 if path == "/v2/" or digest in uploads else 404
        self.send_response({"POST": 202, "PATCH": 202, "PUT": 201}.get(self.command, found))
        length = uploads.get(digest, 0) if self.command == "HEAD" else 0
        for name, value in {"Location": path, "Range": f"0-{max(size - 1, 0)}", "Docker-Content-Digest": digest, "Content-Length": length}.items():
            self.send_header(name, value)
        self.end_headers()

    do_GET = do_HEAD = do_POST = do_PATCH = do_PUT = respond

    def log_message(self, *_):
        pass


class Ground:
    """One host that joined the strict server, with an ACME CA and a registry."""

    def __init__(self, world, style):
        self.cluster = Cluster(world, 1, joined=False)
        self.host, self.pebble = self.cluster.hosts[0], Pebble(self.cluster)
        self.cluster.plane.stop()
        self.pebble.point(ROUTE["domain"], self.host.ip)
        self.host.run("sh", "-c", f"cat {world.folder}/pebble.crt >>/etc/ssl/certs/ca-certificates.crt; cp {binary()} /usr/local/bin/muster")
        self.registry = wire.inside(self.host.netns, lambda: http.server.ThreadingHTTPServer(("127.0.0.1", 5000), Registry))
        self.registry.manifests, self.registry.uploads = [], {}
        threading.Thread(target=self.registry.serve_forever, daemon=True).start()
        world.later(self.registry.server_close)
        world.later(self.registry.shutdown)

        cert, key = self_signed(world.folder, "strict", f"IP:{wire.CLIENT}")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cert, key)
        self.server = StrictServer(world, sockets.listen(self.cluster.lab.wire.path, 5051), tls, style)
        self.host.run("muster", "agent", "join", "--server", URL, "--ca-file", cert, "--token-stdin", "--start", text=JOIN_TOKEN, seconds=180)
        registry = {"address": "127.0.0.1:5000", "insecure": True}
        self.state = {
            "host": {"registryPull": registry, "registryPush": registry}, "networks": [NETWORK], "replicas": [WEB],
            "volumes": [{"name": "data", "serviceId": "s-web"}], "tcpProxies": [{"hostPort": 8080, "upstreams": [f"{WEB['ip']}:80"]}],
            "dns": [{"environmentId": "env-1", "name": "web.internal", "ips": [WEB["ip"]]}],
            "ingress": {
                "acmeEmail": "ops@example.com", "acmeCa": f"https://{wire.CLIENT}:{ACME}/dir", "acmePrimary": True, "routes": [ROUTE],
                "upstreams": [{"name": "web", "ips": [WEB["ip"]]}],
            },
        }

    def container(self):
        """The replica's container, inspected, or None."""
        found = self.host.engine.containers(label=["5050.replica=r-web"])
        return self.host.engine.inspect(found[0]["Id"]) if found else None

    def is_running(self):
        return bool((container := self.container()) and container["State"]["Running"])

    def execute(self, stream, *command):
        """The exit code and the output."""
        self.server.send("exec_open", {"streamId": stream, "replicaId": "r-web", "cmd": list(command)})
        return self.server.expect("exec_exit", streamId=stream)["code"], b"".join(self.server.data[EXEC, stream])

    def until_output(self, kind, stream, text):
        self.server.until(f"{text} on stream {stream}", lambda: text in b"".join(self.server.data[kind, stream]))


def reconciles(g):
    g.server.expect("state_applied")
    equal(g.server.apply(g.state).get("errors"), None, "errors")
    g.server.expect("replica_status", replicaId="r-web", deploymentId="d-1", state="healthy")
    container = g.container()
    labels = {name: container["Config"]["Labels"].get(f"5050.{name}") for name in ("deployment", "service", "environment", "epoch")}
    equal((container["Name"], list(labels.values())), ("/5050-r-web", ["d-1", "s-web", "env-1", "epoch-1"]), "the name and labels")
    script = "echo $GREETING; cat /etc/page; touch /data/x; timeout 20 wget -qO- http://web.internal/; exit 3"
    equal(g.execute(1, "sh", "-c", script), (3, b"hello\na pagev1\n"), "the environment, file, volume and DNS")
    poller = g.cluster.poll(g.host, 8080)
    wait_for("the published port", lambda: "v1" in poller.texts())
    poller.stop()


def issues_a_certificate(g):
    g.server.expect("cert_status", lambda it: it["domains"].get("shop.test", {}).get("status") == "active")
    g.state["ingress"]["certificates"] = [g.server.expect("cert_issued", domain="shop.test")]
    g.server.apply(g.state)
    Visitor(g.cluster, g.pebble.trust, g.host, "shop.test").until("v1")


def reads_logs(g):
    query = {"serviceIds": ["s-web"], "limit": 10}
    [line] = g.server.ask("logs_query", query, "logs_result")["lines"]
    equal([line[key] for key in ("svc", "dep", "rep", "stream", "msg")], ["s-web", "d-1", "r-web", "stdout", "started"], "the line")
    g.server.send("logs_subscribe", {"subId": "sub-1", "query": query})
    # More batches than a subscription of our own format may leave unacknowledged.
    for number in range(12):
        def arrived(number=number):
            g.host.run("docker", "exec", "5050-r-web", "sh", "-c", f"echo live-{number} >/proc/1/fd/1")
            return any(line["msg"] == f"live-{number}" for it in g.server.payloads("log_lines") for line in it["lines"] or [])

        g.server.until(f"live line {number}", arrived)
    g.server.send("logs_unsubscribe", {"subId": "sub-1"})


def streams(g):
    server, terminal = g.server, (1 << 40) + 1
    server.send("exec_open", {"streamId": terminal, "replicaId": "r-web", "cmd": ["sh"], "tty": True, "cols": 80, "rows": 24})
    server.send_data(EXEC, terminal, b"stty size\n")
    g.until_output(EXEC, terminal, b"24 80")
    server.send("exec_resize", {"streamId": terminal, "cols": 132, "rows": 50})
    server.send_data(EXEC, terminal, b"until stty size | grep 132; do sleep 0.1; done; sleep 4711\n")
    g.until_output(EXEC, terminal, b"50 132")
    server.send("exec_close", {"streamId": terminal})
    wait_for("the session's end", lambda: "4711" not in g.host.run("docker", "top", "5050-r-web")[1])
    equal(g.execute(2, "head", "-c", str(4 << 20), "/dev/zero"), (0, bytes(4 << 20)), "more output than a window")

    server.send("tcp_open", {"streamId": 3, "target": f"{WEB['ip']}:80"})
    for data in (b"GET / HTTP/1.0\r\n\r\n", b""):
        server.send_data(TCP, 3, data)
    g.until_output(TCP, 3, b"\r\n\r\nv1")
    server.until("a half-close", lambda: server.data[TCP, 3][-1] == b"")
    server.send("tcp_close", {"streamId": 3})
    # The second target is a port of the test's own server, and not of a replica.
    for stream, target in ((4, f"{WEB['ip']}:81"), (5, f"{wire.CLIENT}:5051")):
        server.send("tcp_open", {"streamId": stream, "target": target})
        check(server.expect("tcp_close", streamId=stream).get("error"), f"no error for {target}")


def runs_jobs(g):
    server = g.server
    job = {"kind": "pre_deploy", "image": "lab/busybox:1", "env": {"WHO": "job"}, "network": NETWORK["name"], "ip": "10.128.1.20", "timeoutSec": 60}
    result = server.ask("job", job | {"jobId": "j-1", "cmd": ["sh", "-c", "echo $WHO; exit 3"]}, "job_result")
    equal((result["jobId"], result["exitCode"], result["output"]), ("j-1", 3, "job\n"), f"the result ({result})")
    server.expect("job_log", jobId="j-1", lines=["job"])
    result = server.ask("job", {"jobId": "j-2", "kind": "exec", "replicaId": "r-web", "cmd": ["cat", "/etc/page"], "timeoutSec": 60}, "job_result")
    equal((result["exitCode"], result["output"].strip()), (0, "a page"), f"an exec job ({result})")
    server.send("job", job | {"jobId": "j-3", "kind": "cron", "cmd": ["sh", "-c", "trap exit TERM; echo up; sleep 600 & wait"]})
    server.expect("job_log", jobId="j-3")
    server.send("job_cancel", {"jobId": "j-3"})
    check(server.expect("job_result", jobId="j-3")["exitCode"], "a cancelled job succeeded")


def builds(g):
    def request(name, step, builder="dockerfile"):
        archive, text = io.BytesIO(), f"FROM lab/busybox:1\nRUN echo line-$((40+2)); {step}\n".encode()
        with tarfile.open(fileobj=archive, mode="w:gz") as tar:
            entry = tarfile.TarInfo("app/Dockerfile")
            entry.size = len(text)
            tar.addfile(entry, io.BytesIO(text))
        g.server.files[f"/{name}.tar.gz"] = archive.getvalue()
        return {
            "buildId": name, "serviceId": "s-web", "tarballUrl": f"{URL}/{name}.tar.gz", "rootDir": "app", "builder": builder,
            "image": f"127.0.0.1:5000/web:{name}", "timeoutSec": 120,
        }

    result = g.server.ask("build", request("b-1", "true"), "build_result")
    equal((result["ok"], [result.get("digest")]), (True, g.registry.manifests), f"the build ({result})")
    result = g.server.ask("build", request("b-2", "true", "railpack"), "build_result")
    check(not result["ok"] and "railpack" in result["diagnosis"].lower(), str(result))
    g.server.send("build", request("b-3", "sleep 600"))
    g.server.expect("build_log", lambda it: "line-42" in str(it["lines"]), buildId="b-3")
    g.server.send("build_cancel", {"buildId": "b-3"})
    g.server.expect("build_result", buildId="b-3", ok=False)


def reports(g):
    g.host.run("kill", "-KILL", str(g.container()["State"]["Pid"]))
    g.server.expect("event", replicaId="r-web", kind="restart")
    g.server.expect("metrics", lambda it: it["host"]["memTotal"] > 0)
    g.server.expect("host_logs_tail", lambda it: 0 < len(it["lines"]) <= 200)


def stops_for_maintenance(g):
    for on in (True, False):
        equal(g.server.ask("maintenance", {"on": on, "order": ["r-web"]}, "ack"), {"ok": True}, "the answer")
        wait_for(f"maintenance {on}", lambda on=on: g.is_running() != on)


def refuses_an_unsigned_upgrade(g):
    g.server.files["/agent"] = program = b"#!/bin/sh\ntouch /run/upgraded\n"
    g.server.send("upgrade", {"version": "9.0.0", "url": f"{URL}/agent", "sha256": hashlib.sha256(program).hexdigest()})
    check(g.server.expect("event", kind="upgrade.failed")["text"], "no reason")
    check(not g.host.path("/run/upgraded").exists(), "the binary ran")


def rotates_restarts_and_removes(g):
    server = g.server
    equal(server.ask("token_rotate", {"token": "host-token-2"}, "ack"), {"ok": True}, "the answer")
    server.token, server.state = "host-token-2", None
    g.host.run("systemctl", "restart", AGENT)
    hello = server.expect("hello", cached=True, applied=server.generation, epoch="epoch-1")
    equal([it["replicaId"] for it in hello["replicas"]], ["r-web"], "the replicas in hello")
    empty = {"host": g.state["host"], "networks": [NETWORK]}
    equal([it["replicaId"] for it in server.apply(empty | {"adopt": True})["unknown"]], ["r-web"], "unknown replicas")
    check(g.is_running(), "the replica was stopped under adopt")
    server.apply(empty)
    server.expect("replica_status", replicaId="r-web", state="removed")
    equal(g.container(), None, "the container")


STEPS = (
    reconciles, issues_a_certificate, reads_logs, streams, runs_jobs, builds, reports, stops_for_maintenance,
    refuses_an_unsigned_upgrade, rotates_restarts_and_removes,
)


def exchange_every_type(world, style):
    ground = Ground(world, style)
    for step in STEPS:
        step(ground)
    ground.server.assert_every_type_was_exchanged()
    check("join.join_token is unknown" in ground.server.refused_joins[0], "the agent did not try its own format first")


@starts_first
def test_wire_2_our_agent_exchanges_every_message_type_with_a_strict_server(world):
    exchange_every_type(world, Style())


@full_only
def test_wire_3_a_strict_server_may_omit_zero_values_and_fragment_its_messages(world):
    exchange_every_type(world, Style("omitted", deflate=False, fragment_bytes=200))


@full_only
def test_wire_6_our_agent_ends_a_flooded_stream_and_stays_connected(world):
    g = Ground(world, Style())
    reconciles(g)
    g.server.send("exec_open", {"streamId": 2, "replicaId": "r-web", "cmd": ["sleep", "600"]})
    for _ in range(1024):
        g.server.send_data(EXEC, 2, bytes(32 << 10))
    check(g.server.expect("exec_exit", streamId=2)["code"], "the session succeeded")
    equal((g.execute(3, "true")[0], len(g.server.payloads("hello"))), (0, 1), "the next session, and the connections")
