"""Our server with the strict agent of the published wire format, driven through the CLI and the API."""

import contextlib
import json
import os
import re
import signal
import socket
import sqlite3
import subprocess
import termios
import time

from client_harness import b64, run
from muster import Muster, binary
from strict_agent import CHUNK, CLOSED_PORT, FLOOD_MIB, FLOOD_PORT, StrictAgent
from strict_format import TO_AGENT, Style, complete, faults
from strict_link import TEXT
from world import check, equal, full_only, starts_first, wait_for

SHOP = """
services:
  web:
    image: nginx:VERSION
    environment: {GREETING: hello}
    ports: ["8080:80"]
    volumes: ["data:/data"]
    configs: [{source: page, target: /etc/page.txt}]
    healthcheck: {test: [CMD, "true"]}
    x-muster: {domains: shop.test}
  worker:
    image: busybox:1
    restart: always
configs: {page: {content: a page}}
volumes: {data: {}}
"""


class Operator:
    """A server with one strict agent that runs the shop."""

    def __init__(self, world, style):
        self.world, self.server = world, Muster(world, tls=True)
        self.api = self.server.api
        self.api("PATCH", "/api/v1/ingress", {"dns_check": False, "acme_directory": "https://127.0.0.1:9/directory"})
        self.env = {
            "MUSTER_URL": self.server.ready["console"], "MUSTER_TOKEN": self.server.token, "XDG_CONFIG_HOME": str(world.folder),
            "MUSTER_FINGERPRINT": self.api("GET", "/api/v1/overview")["ca_fingerprint"],
        }
        self.token = self.api("POST", "/api/v1/join-tokens", {"host_name": "strict"})["token"]
        self.agent = StrictAgent(world, self.server, "strict", style)
        self.agent.join(self.token)
        self.agent.connect()
        self.agent.until("a host in sync", lambda: self.agent.state["epoch"] and self.host()["in_sync"])

    def host(self):
        return self.api("GET", "/api/v1/hosts/strict")

    def start(self, *argv):
        return self.world.start(argv[0], [binary(), *argv], env=self.env, cwd=self.world.folder)

    def cli(self, *argv, code=0):
        child = self.start(*argv)
        child.process.stdin.close()
        self.agent.until(f"muster {' '.join(argv)}", lambda: not child.alive(), 120)
        child.stop()
        equal(child.process.returncode, code, f"the exit code of muster {' '.join(argv)}")
        return "\n".join(child.lines)

    def deploy(self, project, text, *flags, code=0):
        (self.world.folder / project).mkdir(exist_ok=True)
        (self.world.folder / project / "compose.yaml").write_text(text)
        return self.cli("deploy", "--file", f"{project}/compose.yaml", "--yes", *flags, code=code)

    def task(self, task, state):
        self.agent.until(f"a task that is {state}", lambda: self.api("GET", f"/api/v1/tasks/{task}")["state"] == state)

    @contextlib.contextmanager
    def tunnel(self, port):
        child = self.start("port-forward", "shop/web", f":{port}")
        local = int(re.findall(r"127\.0\.0\.1:(\d+)", child.line("Forwarding"))[0])
        with socket.create_connection(("127.0.0.1", local), 60) as connection:
            yield connection
        child.stop()


def deploys_and_updates(op):
    op.deploy("shop", SHOP.replace("VERSION", "1.27"))
    [web] = op.agent.replicas("web")
    equal((web["env"]["GREETING"], web["health"]["exec"], web["mounts"][0]["target"]), ("hello", ["true"], "/data"), "web")
    equal([(it["path"], it["content"]) for it in web["files"]], [("/etc/page.txt", b64("a page"))], "its files")
    equal(op.agent.replicas("worker")[0]["restart"]["policy"], "always", "the worker's restart policy")
    op.deploy("shop", SHOP.replace("VERSION", "1.28"))
    op.agent.until("only the new replica", lambda: ["1.28" in it["image"] for it in op.agent.replicas("web")] == [True])
    address, state = op.agent.replicas("web")[0]["ip"], op.agent.state
    equal(state["tcpProxies"], [{"hostPort": 8080, "upstreams": [f"{address}:80"]}], "the published port")
    check(any(address in (it["ips"] or []) for it in state["dns"]), f"no DNS record in {state['dns']}")
    equal([it["ips"] for it in state["ingress"]["upstreams"]], [[address]], "the upstreams")


def stores_a_certificate(op):
    op.agent.expect("desired_state", lambda it: [cert["domain"] for cert in it.get("ingress", {}).get("certificates") or []] == ["shop.test"])
    op.agent.until("a valid certificate", lambda: op.api("GET", "/api/v1/domains")["items"][0]["certificate_state"] == "valid")


def shows_reports(op):
    agent = op.agent
    [web] = agent.replicas("web")
    agent.send_metrics()
    agent.until("the metrics", lambda: op.host()["memory_available_bytes"] == 6 << 30)
    agent.send("event", {"replicaId": web["id"], "kind": "oom", "text": "an event", "at": agent.now()})
    agent.send("host_logs_tail", {"lines": agent.records({"serviceIds": [web["serviceId"]]}, "a line of the tail")})
    agent.until("the host's log", lambda: all(text in op.cli("hosts", "log", "strict") for text in ("an event", "a line of the tail")))


def reads_logs(op):
    check("a stored line" in op.cli("logs", "shop/web"), "no stored line")
    follower = op.start("logs", "shop/web", "--follow")
    follower.line("a live line")
    follower.stop()
    op.agent.expect("logs_unsubscribe")


def executes(op):
    equal(op.cli("exec", "shop/web", "exit", "7", code=7), "bye", "the output")
    session = op.start("exec", "shop/web", "cat")
    session.tell("an echo")
    session.line("an echo")
    session.kill()
    op.agent.expect("exec_close", streamId=op.agent.expect("exec_open", cmd=["cat"])["streamId"])

    master, terminal = os.openpty()
    op.world.later(lambda: [os.close(master), os.close(terminal)])
    termios.tcsetwinsize(terminal, (24, 80))
    command = [binary(), "exec", "shop/web", "sleep"]
    with subprocess.Popen(command, env=os.environ | op.env, stdin=terminal, stdout=terminal, stderr=terminal) as process:
        try:
            op.agent.expect("exec_open", cmd=["sleep"], tty=True, cols=80, rows=24)
            termios.tcsetwinsize(terminal, (50, 132))
            # The CLI may not have its signal handler yet.
            op.agent.until("a resize", lambda: process.send_signal(signal.SIGWINCH) or op.agent.payloads("exec_resize"))
            op.agent.expect("exec_resize", cols=132, rows=50)
        finally:
            process.kill()


def tunnels(op):
    with op.tunnel(80) as connection:
        connection.sendall(CHUNK)
        connection.shutdown(socket.SHUT_WR)
        check(connection.makefile("rb").read() == CHUNK, "the echo after a half-close differs")
    with op.tunnel(CLOSED_PORT) as connection, contextlib.suppress(ConnectionResetError):
        equal(connection.recv(1), b"", "the data of a refused connection")
    with op.tunnel(81) as connection:
        connection.sendall(b"x")
        equal(connection.recv(1), b"x", "the echo")
    op.agent.expect("tcp_close", streamId=op.agent.expect("tcp_open", lambda it: it["target"].endswith(":81"))["streamId"])


def runs_jobs(op):
    equal(op.cli("jobs", "run", "shop/worker", "--", "echo", "done").count("echo done"), 1, "copies of the output")
    check("exited with code 3" in op.cli("jobs", "run", "shop/worker", "--", "exit", "3", code=1), "no exit code")
    op.cli("jobs", "run", "shop/worker", "--detach", "--", "sleep")
    job = op.agent.expect("job", cmd=["sleep"])
    task = json.loads(op.cli("jobs", "history", "-o", "json"))["items"][0]["id"]
    op.cli("jobs", "cancel", task)
    op.agent.expect("job_cancel", jobId=job["jobId"])
    op.task(task, "cancelled")


def builds(op):
    folder = op.world.folder / "app"
    folder.mkdir()
    (folder / "Dockerfile").write_text("FROM busybox:1\n")
    check("step two" in op.deploy("app", "services: {built: {build: .}}"), "no build log")
    check("@sha256:" in op.agent.replicas("built")[0]["image"], "the image is not named by its digest")
    (folder / "hold").touch()
    deploy = op.start("deploy", "--file", "app/compose.yaml", "--yes")
    deploy.line("step two")
    task = json.loads(op.cli("builds", "list", "-o", "json"))["items"][0]["id"]
    op.cli("builds", "cancel", task)
    op.agent.expect("build_cancel", buildId=op.agent.payloads("build")[-1]["buildId"])
    op.task(task, "cancelled")


def rotates_the_token(op):
    agent, old = op.agent, op.agent.identity["hostToken"]
    with contextlib.closing(sqlite3.connect(op.server.data / "muster.db", timeout=30)) as database, database:
        database.execute("UPDATE host_token SET created_at = created_at - 31 * 86400000")
    agent.reconnect()
    check(agent.expect("token_rotate")["token"] != old, "the token is the same")
    generation = agent.state["generation"]
    agent.reconnect()
    agent.until("a session with the new token", lambda: len(agent.payloads("hello_ack")) == 3 and agent.state["generation"] > generation)


def drains(op):
    op.cli("hosts", "drain", "strict", "--stop", "--yes")
    op.agent.expect("maintenance", on=True)
    equal({status["state"] for status in list(op.agent.statuses.values())} - {"stopped"}, set(), "states after a drain")
    op.cli("hosts", "undrain", "strict")
    op.agent.until("the shop to run", lambda: all(it["ready"] == 1 for it in op.api("GET", "/api/v1/services")["items"]))


def upgrades(op):
    (op.world.folder / "agent").write_text("a binary")
    run(op.world.folder, "minisign -G -W -p release.pub -s release.key")
    run(op.world.folder, "minisign -S -s release.key -m agent")
    op.cli("hosts", "upgrade", "--binary", "agent", "--arch", "x86_64", "--yes")
    equal(op.host()["agent_version"], op.agent.expect("upgrade")["version"], "the host's version")


STEPS = (
    deploys_and_updates, stores_a_certificate, shows_reports, reads_logs, executes, tunnels, runs_jobs, builds, rotates_the_token, drains, upgrades,
)


def exchange_every_type(world, style):
    op = Operator(world, style)
    for step in STEPS:
        step(op)
    op.agent.assert_every_type_was_exchanged()


@starts_first
def test_wire_1_a_strict_agent_exchanges_every_message_type_with_our_server(world):
    exchange_every_type(world, Style())


@full_only
def test_wire_3_a_strict_agent_may_omit_zero_values_count_seconds_and_report_in_another_order(world):
    exchange_every_type(world, Style("omitted", 1, deflate=False, fragment_bytes=200, results_have_ref=False, statuses_first=False))


@full_only
def test_wire_3_a_strict_agent_may_send_empty_lists_and_count_nanoseconds(world):
    exchange_every_type(world, Style("empty", 10**9, fragment_bytes=200))


def test_wire_4_wire_5_our_server_refuses_a_second_machine_and_names_an_invalid_field(world):
    op = Operator(world, Style())
    clone = StrictAgent(world, op.server, "clone", Style())
    status, answer = clone.try_join(op.token)
    check(status == 409 and "duplicate_host" in str(answer), f"{status} {answer}")
    status, answer = clone.try_join(op.token, facts=complete(clone.facts, "Facts", Style()) | {"memBytes": "much"})
    check(status == 400 and "facts.memBytes" in str(answer), f"{status} {answer}")

    clone.identity = op.agent.identity
    clone.connect()
    equal(clone.until("a refusal", lambda: clone.closes), [(4001, "duplicate_host")], "the close frame")
    equal((op.agent.closes, op.host()["state"]), ([], "online"), "the first machine")

    op.agent.socket.send(TEXT, json.dumps({"t": "state_applied", "d": {"generation": "1", "epoch": ""}}).encode())
    wait_for("the field in the host's log", lambda: re.search("state_applied.*generation", op.cli("hosts", "log", "strict")))
    op.cli("hosts", "rm", "strict", "--yes")
    check(op.agent.until("a refusal", lambda: op.agent.closes)[0][1] in ("revoked", "unknown_host"), str(op.agent.closes))


def test_wire_16_the_first_state_follows_the_generation_that_the_host_applied(world):
    op = Operator(world, Style())
    for name, epoch in (("ahead", op.agent.state["epoch"]), ("foreign", "another")):
        agent = StrictAgent(world, op.server, name, Style())
        agent.join(op.api("POST", "/api/v1/join-tokens", {})["token"])
        agent.state = {"epoch": epoch, "generation": 100}
        agent.connect()
        state = agent.expect("desired_state")
        equal((state["generation"], state["epoch"], state["adopt"]), (101, agent.expect("hello_ack")["epoch"], True), f"the state of {name}")


@full_only
def test_wire_6_a_flooded_stream_is_complete_or_fails_and_the_host_stays_connected(world):
    op = Operator(world, Style())
    op.deploy("shop", "services: {web: {image: nginx}}")
    with op.tunnel(FLOOD_PORT) as connection:
        data = bytearray()
        while chunk := connection.recv(len(CHUNK)):
            data += chunk
            time.sleep(0.005)  # a reader that is slower than the sender
        check(data == CHUNK * (FLOOD_MIB * 32), f"a slow reader got {len(data)} bytes")

    # Nobody reads this output, so the server must stop reading or end the stream.
    command = [binary(), "exec", "--no-stdin", "shop/web", "yes", "128"]
    with subprocess.Popen(command, env=os.environ | op.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            closed = op.agent.expect("exec_close", streamId=op.agent.expect("exec_open", cmd=["yes", "128"])["streamId"])
            output, error = process.communicate(timeout=60)
        finally:
            process.kill()
    check(closed.get("error") and process.returncode != 0 and error, f"lost output went unreported: {closed} {process.returncode}")
    check(len(output) < 64 << 20 and (CHUNK * 2048).startswith(output), f"{len(output)} bytes were buffered, or they have a gap")
    equal(op.cli("exec", "shop/web", "exit", "0"), "bye", "the next session")
    equal(len(op.agent.payloads("hello_ack")), 1, "connections")


def test_the_strict_peers_refuse_unknown_missing_and_mistyped_fields(world):
    valid = complete({"streamId": 1, "cmd": ["sh"]}, TO_AGENT["exec_open"], Style())
    equal(faults(valid, TO_AGENT["exec_open"], "d"), [], "faults of a valid message")
    invalid = {name: value for name, value in valid.items() if name != "rows"} | {"env": {}, "cmd": [1], "tty": 0, "cols": 1.0}
    expected = ["d.env is unknown", "d.cmd[0] is not str: 1", "d.tty is not bool: 0", "d.cols is not int: 1.0", "d.rows is missing"]
    equal(faults(invalid, TO_AGENT["exec_open"], "d"), expected, "faults")
