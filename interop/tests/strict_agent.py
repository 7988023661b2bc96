"""A host agent that speaks only the published wire format. Its containers are imaginary, and its traffic goes only to its server.

A command decides how a job or exec session behaves: `sleep` runs until it is ended, `cat` echoes, `yes N` floods N MiB, and
`exit N` fails. A build whose context has a file named `hold` runs until it is cancelled. TCP streams echo, except to `FLOOD_PORT`.
"""

import base64
import contextlib
import hashlib
import http.client
import io
import json
import os
import socket
import ssl
import tarfile
import threading
import time
import urllib.parse

from client_harness import Ca, run
from muster import Muster
from strict_format import Json, Style, complete, faults
from strict_link import EXEC, JOIN_PATH, TCP, Peer, WebSocket
from world import World, check, equal

FLOOD_PORT, CLOSED_PORT, FLOOD_MIB = 19, 9, 40
CHUNK = bytes(range(256)) * 128


class StrictAgent(Peer):
    def __init__(self, world: World, server: Muster, name: str, style: Style) -> None:
        super().__init__(style, is_agent=True)
        self.world, self.server, self.name = world, server, name
        self.machine = {"machineId": os.urandom(16).hex(), "wgPublicKey": base64.b64encode(os.urandom(32)).decode()}
        self.facts: Json = {
            "version": "1.0.0", "arch": "amd64", "os": "linux", "kernel": "6.1.0", "cpus": 4, "memBytes": 8 << 30, "docker": "27.3.1",
            "publicIp": "127.0.0.1", "dataDir": "/var/lib/5050", "disks": [{"mount": "/", "used": 10 << 30, "total": 100 << 30}], "wireguard": True,
        }
        self.identity: Json = {}
        self.state: Json = {"epoch": "", "generation": 0}
        self.statuses: dict[str, Json] = {}
        self.streams: dict[tuple[int, int], int] = {}  # bytes sent on each open stream
        self.contexts: list[list[str]] = []  # the file names of each build
        self.issued: set[str] = set()

    def now(self) -> int:
        return time.time_ns() * self.style.units_per_second // 10**9

    def http(self, method: str, url: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> tuple[http.client.HTTPResponse, bytes]:
        parts = urllib.parse.urlsplit(url)
        check(parts.port in (None, self.server.console.port), f"{url} is not on the server")
        with contextlib.closing(self.server.link()) as link:
            link.request(method, parts._replace(scheme="", netloc="").geturl(), body, headers or {})
            response = link.getresponse()
            return response, response.read()

    def download(self, url: str) -> bytes:
        check(url.startswith("https://"), f"{url} is not a URL")
        response, body = self.http("GET", url, headers={"Authorization": f"Bearer {self.identity['hostToken']}"})
        equal(response.status, 200, f"GET {url}")
        return body

    def try_join(self, token: str, **changes: object) -> tuple[int, Json]:
        request = complete({"token": token, "hostname": self.name, "facts": self.facts, **self.machine}, "JoinRequest", self.style)
        response, body = self.http("POST", JOIN_PATH, json.dumps(request | changes).encode(), {"Content-Type": "application/json"})
        return response.status, json.loads(body)

    def join(self, token: str) -> None:
        status, self.identity = self.try_join(token)
        equal((status, faults(self.identity, "JoinResponse", "join")), (200, []), f"the join ({self.identity})")
        mesh = self.identity["mesh"]
        check(1 <= mesh["index"] <= 127 and mesh["address"].endswith("/32"), f"the mesh address is {mesh}")

    def connect(self) -> None:
        address = (self.server.console.hostname, self.server.console.port)
        trust = ssl.create_default_context(cafile=self.server.ca)
        connection = trust.wrap_socket(socket.create_connection(address, 60), server_hostname=address[0])
        self.world.later(connection.close)
        headers = {"Authorization": f"Bearer {self.identity['hostToken']}", "X-5050-Agent-Version": self.facts["version"]}
        self.socket = WebSocket.connect(connection, headers, self.style)
        with contextlib.suppress(OSError):  # a refusal may come first
            self.send("hello", {
                "hostId": self.identity["hostId"], **self.machine, "facts": self.facts, "epoch": self.state["epoch"],
                "applied": self.state["generation"], "cached": bool(self.state["epoch"]), "replicas": list(self.statuses.values()),
            })
        self.reader = threading.Thread(target=self.serve, args=(self.socket,), daemon=True)
        self.reader.start()

    def reconnect(self) -> None:
        self.socket.close()
        if threading.current_thread() is not self.reader:
            self.reader.join()
        self.connect()

    def on_message(self, message: Json) -> None:
        getattr(self, f"on_{message['t']}")(message["d"], message.get("id"))

    def on_hello_ack(self, ack: Json, _: str | None) -> None:
        equal((ack["hostId"], ack["protocolVersion"]), (self.identity["hostId"], 1), "hello_ack")
        for status in list(self.statuses.values()):
            self.send("replica_status", status)
        self.send_metrics()

    def send_metrics(self) -> None:
        handshakes = {peer["hostId"]: time.time_ns() // 10**6 for peer in self.state.get("mesh", {}).get("peers") or []}
        host = {"cpuUsed": 0.5, "cpus": 4, "memUsed": 2 << 30, "memTotal": 8 << 30, "disks": self.facts["disks"], "load1": 0.25}
        containers = [{"replicaId": replica, "cpu": 0.125, "memBytes": 64 << 20, "rxBytes": 1000} for replica in list(self.statuses)]
        self.send("metrics", {"at": self.now(), "host": host | {"meshHandshakes": handshakes}, "containers": containers})

    def replicas(self, service: str | None = None) -> list[Json]:
        return [it for it in self.state.get("replicas") or [] if service in (None, it["serviceName"])]

    def report(self, replica: str, state: str, **more: object) -> None:
        self.statuses[replica] = self.statuses[replica] | {"state": state, "at": self.now(), **more}
        self.send("replica_status", self.statuses[replica])

    def on_desired_state(self, state: Json, _: str | None) -> None:
        check(state["epoch"] != self.state["epoch"] or state["generation"] > self.state["generation"], "the generation did not grow")
        self.state = state
        applied = {"generation": state["generation"], "epoch": state["epoch"]}
        steps = [self._reconcile, lambda: self.send("state_applied", applied)]
        for step in steps if self.style.statuses_first else reversed(steps):
            step()
        ingress = state.get("ingress", {})
        for route in ingress.get("routes") or []:
            if ingress["acmePrimary"] and route["tls"] == "acme" and route["domain"] not in self.issued:
                self._issue(route["domain"])

    def _reconcile(self) -> None:
        networks = {network["name"] for network in self.state["networks"] or []}
        volumes = {volume["name"] for volume in self.state["volumes"] or []}
        for replica in self.replicas():
            check(replica["network"] in networks, "a replica's network is not in the state")
            check(all(it["source"] in volumes for it in replica.get("mounts") or [] if it["kind"] == "volume"), "a volume is not in the state")
            name = replica["id"]
            status = self.statuses.setdefault(name, {"replicaId": name, "deploymentId": replica["deploymentId"], "state": "stopped"})
            if replica["desired"] == "stopped":
                self.report(name, "stopped")
            elif status["state"] == "stopped" and not self.state["host"]["maintenance"]:
                self.report(name, "pulling")
                self.report(name, "starting", containerId=hashlib.sha256(name.encode()).hexdigest(), startedAt=self.now())
                self.report(name, "healthy" if replica["port"] or replica["health"].get("exec") else "running")
        for name in () if self.state["adopt"] else self.statuses.keys() - {it["id"] for it in self.replicas()}:
            self.report(name, "removed")
            del self.statuses[name]

    def _issue(self, domain: str) -> None:
        self.issued.add(domain)
        self.send("cert_status", {"domains": {domain: {"status": "issuing"}}})
        names = f"-subj /CN={domain} -addext subjectAltName=DNS:{domain} -addext basicConstraints=CA:FALSE"
        pem = run(self.world.folder, f"openssl req -x509 {Ca.NEW_KEY} -keyout {domain}.key -days 90 {names}")
        key, end = (self.world.folder / f"{domain}.key").read_text(), self.now() + 90 * 86400 * self.style.units_per_second
        self.send("cert_issued", {"domain": domain, "certPem": pem, "keyPem": key, "notAfter": end})
        self.send("cert_status", {"domains": {domain: {"status": "active"}}})

    def on_token_rotate(self, request: Json, ref: str | None) -> None:
        self.identity["hostToken"] = request["token"]
        self.send("ack", {"ok": True}, ref=ref)

    def on_maintenance(self, request: Json, ref: str | None) -> None:
        for replica in request["order"] or []:
            self.report(replica, "stopped" if request["on"] else "healthy")
        self.send("ack", {"ok": True}, ref=ref)

    def on_upgrade(self, request: Json, ref: str | None) -> None:
        equal(hashlib.sha256(self.download(request["url"])).hexdigest(), request["sha256"], "the binary's hash")
        self.send("ack", {"ok": True}, ref=ref)
        self.facts["version"] = request["version"]
        self.reconnect()

    def _result(self, kind: str, result: Json, ref: str | None) -> None:
        self.send(kind, result | {"durationMs": 5}, ref=ref if self.style.results_have_ref else None)

    def on_build(self, build: Json, ref: str | None) -> None:
        with tarfile.open(fileobj=io.BytesIO(self.download(build["tarballUrl"]))) as context:
            names = [os.path.normpath(name) for name in context.getnames()]
        self.contexts.append(names)
        check(os.path.normpath(os.path.join(build["rootDir"], build.get("dockerfilePath", "Dockerfile"))) in names, f"no Dockerfile in {names}")
        self.send("build_log", {"buildId": build["buildId"], "lines": ["step one", "step two"]})
        if "hold" not in names:
            self._result("build_result", {"buildId": build["buildId"], "ok": True, "image": build["image"], "digest": self._push(build["image"])}, ref)

    def _push(self, image: str) -> str:
        """Pushes an image without layers, and returns its digest."""
        registry = self.state["host"]["registryPush"]
        check(image.startswith(registry["address"] + "/"), f"{image} is not in the registry")
        repository, _, tag = image.partition("/")[2].rpartition(":")
        login = {"Authorization": "Basic " + base64.b64encode(f"{registry['username']}:{registry['password']}".encode()).decode()}
        config = json.dumps({"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": []}}).encode()
        blob = {"mediaType": "application/vnd.oci.image.config.v1+json", "size": len(config), "digest": f"sha256:{hashlib.sha256(config).hexdigest()}"}
        media_type = "application/vnd.oci.image.manifest.v1+json"
        manifest = json.dumps({"schemaVersion": 2, "mediaType": media_type, "config": blob, "layers": []}).encode()
        response, body = self.http("POST", f"/v2/{repository}/blobs/uploads/", b"", login)
        equal(response.status, 202, f"starting an upload ({body!r})")
        upload = response.headers["Location"]
        for url, data in ((f"{upload}{'&' if '?' in upload else '?'}digest={blob['digest']}", config), (f"/v2/{repository}/manifests/{tag}", manifest)):
            response, body = self.http("PUT", url, data, login | {"Content-Type": media_type})
            equal(response.status, 201, f"PUT {url} ({body!r})")
        return f"sha256:{hashlib.sha256(manifest).hexdigest()}"

    def on_build_cancel(self, request: Json, _: str | None) -> None:
        self._result("build_result", request | {"diagnosis": "cancelled"}, None)

    def on_job(self, job: Json, ref: str | None) -> None:
        command = job["cmd"]
        self.send("job_log", {"jobId": job["jobId"], "lines": [" ".join(command)]})
        if command[0] != "sleep":
            code = int(command[1]) if command[0] == "exit" else 0
            self._result("job_result", {"jobId": job["jobId"], "exitCode": code, "output": " ".join(command) + "\n"}, ref)

    def on_job_cancel(self, request: Json, _: str | None) -> None:
        self._result("job_result", request | {"exitCode": 137, "error": "cancelled"}, None)

    def records(self, query: Json, text: str) -> list[Json]:
        replicas = [it for it in self.replicas() if it["serviceId"] in query["serviceIds"] and query.get("deploymentId") in (None, it["deploymentId"])]
        line = {"id": str(next(self.ids)), "ts": self.now(), "stream": "stdout", "level": "info", "msg": text}
        return [line | {"svc": it["serviceId"], "dep": it["deploymentId"], "rep": it["id"]} for it in replicas]

    def on_logs_query(self, query: Json, ref: str | None) -> None:
        check(ref and 0 <= query["limit"] <= 5000, "the query has no ID, or its limit is out of range")
        self.send("logs_result", {"lines": self.records(query, "a stored line")}, ref=ref)

    def on_logs_subscribe(self, request: Json, _: str | None) -> None:
        self.send("log_lines", {"subId": request["subId"], "lines": self.records(request["query"], "a live line")})

    def on_logs_unsubscribe(self, request: Json, _: str | None) -> None:
        check(request["subId"] in [it["subId"] for it in self.payloads("logs_subscribe")], "unknown subscription")

    def on_exec_open(self, request: Json, _: str | None) -> None:
        check(request["replicaId"] in self.statuses, "unknown replica")
        stream, (program, *arguments) = request["streamId"], request["cmd"]
        self.streams[EXEC, stream] = 0
        if program == "yes":
            threading.Thread(target=self._flood, args=(EXEC, stream, int(arguments[0])), daemon=True).start()
        elif program == "exit":
            self.send_data(EXEC, stream, b"bye\n")
            self.send("exec_exit", {"streamId": stream, "code": int(arguments[0])})

    def on_exec_resize(self, request: Json, _: str | None) -> None:
        self.send_data(EXEC, request["streamId"], f"{request['cols']}x{request['rows']}\n".encode())

    def on_exec_close(self, request: Json, _: str | None) -> None:
        self.streams.pop((EXEC, request["streamId"]), None)

    def on_tcp_open(self, request: Json, _: str | None) -> None:
        stream, (address, _, port) = request["streamId"], request["target"].rpartition(":")
        check(address in [it["ip"] for it in self.replicas()], "the target is no replica")
        if int(port) == CLOSED_PORT:
            self.send("tcp_close", {"streamId": stream, "error": "connection refused"})
            return
        self.streams[TCP, stream] = 0
        if int(port) == FLOOD_PORT:
            threading.Thread(target=self._flood, args=(TCP, stream, FLOOD_MIB), daemon=True).start()

    def on_tcp_close(self, request: Json, _: str | None) -> None:
        self.streams.pop((TCP, request["streamId"]), None)

    def on_data(self, kind: int, stream: int, data: bytes) -> None:
        if (kind, stream) in self.streams and (data or kind == TCP):
            self.send_data(kind, stream, data)

    def _flood(self, kind: int, stream: int, mebibytes: int) -> None:
        """Sends as fast as the socket allows, because the format has no message that would slow it down."""
        with contextlib.suppress(OSError, KeyError):
            while self.streams[kind, stream] < mebibytes << 20:
                self.send_data(kind, stream, CHUNK)
                self.streams[kind, stream] += len(CHUNK)
            if kind == EXEC:
                self.send("exec_exit", {"streamId": stream, "code": 0})
            else:
                self.send_data(TCP, stream, b"")
