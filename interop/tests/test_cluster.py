"""Three servers on PostgreSQL behind nginx, with OpAMP agents. tests/lab/test_cluster_hosts.py has the same for hosts."""

import contextlib
import http.client
import itertools
import json
import os
import random
import re
import signal
import socket
import ssl
import subprocess
import threading
import urllib.parse

import high_availability
import peers
from high_availability import CLUSTER, Deployment
from muster import binary
from simulated import CAPABILITIES, Agent, WebSocketAgent, field
from test_rollouts import Fleet, Operator
from world import check, equal, full_only, starts_first, stays, wait_for

unready = high_availability.missing
ECHO = "com.example.echo"
# Longer than a lease lasts.
OUTAGE = 10


def files(body):
    return [{"name": "agent.yaml", "body": body}]


def assign(server, name="edge", selector="", **options):
    """Creates a configuration and assigns it. Returns the assignment's path."""
    server.api("POST", "/api/v1/configs", {"name": name, "files": files(f"{name}: 1\n")})
    strategy = {"on_failure": "pause", **options.pop("strategy", {})}
    made = server.api("POST", "/api/v1/assignments", {"config": name, "selector": selector, "batch_percent": 100, "strategy": strategy, **options})
    return f"/api/v1/assignments/{made['id']}"


def until_rollout(server, path, state, stage=None):
    """Waits for a state, or with `stage` until that stage awaits approval."""
    def probe():
        one = server.api("GET", path)
        check(one["state"] == state and (not stage or (one["stage"]["number"], one["stage"]["phase"]) == (stage, "awaiting approval")), str(one))
        return one

    return wait_for(f"the rollout to be {state}", probe, 120, pause=0.2)


def until_connected(server, count):
    def probe():
        equal([agent["state"] for agent in server.agents()], ["connected"] * count, "the agents")
        return True

    wait_for(f"{count} connected agents", probe, 120, pause=0.2)


def go_agents(world, server, scheme, count, prefix=""):
    names = [f"{prefix}{scheme}-{number}" for number in range(count)]
    return [peers.go_agent(world, server.url(scheme), server.enrolment, name, ca=server.ca) for name in names]


def offers(agents):
    return [len(agent.of("remote_config")) for agent in agents]


@starts_first
def test_cluster_leader_killed_during_a_rollout_loses_and_repeats_nothing(world):
    cluster = Deployment(world)
    front, leader = cluster.front, cluster.until_members(cluster.servers)
    agents = go_agents(world, front, "ws", 6)
    until_connected(front, 6)
    # The count is null for a server that answers late.
    wait_for("agents on every server", lambda: [bool(it["connected_agents"]) for it in cluster.members(front).values()] == [True] * 3)
    agents += go_agents(world, front, "http", 6)
    peers.collector(world, front.url("ws"), front.enrolment, "collector", ca=front.ca)
    until_connected(front, 13)

    path = assign(front, selector="service.name!=collector", batch_percent=25, strategy={"soak_seconds": 1, "approval": "every"})
    until_rollout(front, path, "rolling", stage=1)
    wait_for("the first stage", lambda: sum(offers(agents)) == 3)
    front.api("POST", f"{path}/approve")
    cluster.kill_leader(leader)
    for stage in (2, 3):
        until_rollout(front, path, "rolling", stage)
        until_connected(front, 13)
        wait_for(f"stage {stage}", lambda stage=stage: sum(offers(agents)) >= 3 * stage)
        equal(sorted(offers(agents)), [0] * (12 - 3 * stage) + [1] * (3 * stage), f"offers to each agent after stage {stage}")
        front.api("POST", f"{path}/approve")
    until_rollout(front, path, "done")
    # Followers store their agents' states independently of the leader's decision.
    wait_for("12 agents to have applied it", lambda: front.api("GET", path)["progress"]["applied"] == 12, pause=0.2)
    wait_for("the last stage", lambda: all(offers(agents)))
    equal(offers(agents), [1] * 12, "offers to each agent")

    cluster.restart(leader)
    check(cluster.until_members(cluster.servers) is not leader, "the restarted server leads again")
    status = Operator(world, front).cli("cluster status")
    check(all(server.address in status for server in cluster.servers), status)


@full_only
@starts_first
def test_cluster_frozen_leader_writes_nothing_stale_and_rejoins_as_a_follower(world):
    cluster = Deployment(world)
    old = cluster.until_members(cluster.servers)
    epoch = cluster.members(old)[old.address]["epoch"]
    agents = [agent for server in cluster.servers for agent in go_agents(world, server, "ws", 1, server.label)]
    until_connected(old, 3)
    path = assign(old, batch_percent=10, strategy={"canary": f"service.name={agents[1].name}", "soak_seconds": 1, "approval": "first"})
    until_rollout(old, path, "rolling", stage=1)
    token = old.api("POST", "/api/v1/api-tokens", {"label": "script", "role": "admin"})
    equal(old.call("GET", "/api/v1/configs", token=token["token"])[0], 200, "the token before its revocation")
    # Both are valid in the old leader's memory, and invalid by the time that it reads them.
    requests = [(f"{path}/approve", None, old.token), ("/api/v1/configs", json.dumps({"name": "stale", "files": files("a: 1\n")}), token["token"])]
    links = [old.link() for _ in requests]
    for link in links:
        link.request("GET", "/healthz")
        link.getresponse().read()

    old.child.signal(signal.SIGSTOP)
    try:
        # The signal is asynchronous: until every thread has stopped, one could still serve a request.
        os.waitid(os.P_PID, old.child.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        for link, (target, body, bearer) in zip(links, requests, strict=True):
            link.request("POST", target, body, {"authorization": f"Bearer {bearer}", "content-type": "application/json"})
        new = cluster.until_members(cluster.without(old))
        new.api("DELETE", f"/api/v1/api-tokens/{token['id']}")
        aborted = new.api("POST", f"{path}/abort", {})["state"]
    finally:
        old.child.signal(signal.SIGCONT)
    for link, (target, _, _) in zip(links, requests, strict=True):
        with contextlib.closing(link), contextlib.suppress(OSError, http.client.HTTPException):
            status = link.getresponse().status
            check(status >= 400, f"the resumed leader answered {target} with {status}")

    check(cluster.until_members(cluster.servers) is new, "the resumed server became the leader")
    check(cluster.members(new)[old.address]["epoch"] > epoch and old.child.alive(), "the resumed server kept its epoch")
    until_connected(old, 3)
    equal([config["name"] for config in old.api("GET", "/api/v1/configs")["items"]], ["edge"], "configurations")
    equal(old.api("GET", path)["state"], aborted, "the rollout")
    equal([entry for entry in old.api("GET", "/api/v1/audit")["items"] if "approve" in entry["action"]], [], "approvals")
    equal([offers(agents)[index] for index in (0, 2)], [0, 0], "offers beyond the canary")


@full_only
@starts_first
def test_cluster_database_crash_loses_no_acknowledged_write_and_keeps_agents_connected(world):
    cluster = Deployment(world)
    front, before = cluster.front, cluster.members(cluster.front)
    agents = [WebSocketAgent(server.label, server.enrolment, server) for server in cluster.servers]
    acknowledged, refusals, finished = [], {}, threading.Event()

    def write(server):
        for number in itertools.count():
            name = f"{server.label}-{number}"
            status, _ = server.call("POST", "/api/v1/configs", {"name": name, "files": files("a: 1\n")}, server.token)
            if status < 300:
                acknowledged.append(name)
            else:
                refusals.setdefault(server.label, set()).add(status)
            if finished.wait(0.02 if status < 300 else 0.3):
                return

    world.later(finished.set)
    writers = [threading.Thread(target=write, args=(server,), daemon=True) for server in cluster.servers]
    for writer in writers:
        writer.start()
    wait_for("acknowledged writes", lambda: len(acknowledged) >= 30)
    cluster.postgres.crash()
    wait_for("every server to refuse a write", lambda: len(refusals) == 3)
    for server in cluster.servers:
        equal(server.call("GET", "/readyz")[0], 503, f"readiness of {server.label}")
    stays("the agents are connected", lambda: not any(agent.closed_at for agent in agents), OUTAGE)
    agents[1].turn_unhealthy()
    count = len(acknowledged)
    cluster.postgres.start()
    wait_for("writes through every server", lambda: len({name.partition("-")[0] for name in acknowledged[count:]}) == 3, 120)
    finished.set()
    for writer in writers:
        writer.join()
    equal(list(refusals.values()), [{503}] * 3, "statuses of refused writes")
    for name in acknowledged:
        front.api("GET", f"/api/v1/configs/{name}")

    front.until(agents[1].name, "the report from during the outage", lambda agent: agent["healthy"] is False, 60)
    assign(front)
    wait_for("an offer on each original connection", lambda: all(agent.offers for agent in agents))
    equal([member["epoch"] for member in cluster.members(front).values()], [member["epoch"] for member in before.values()], "epochs")


def follow_events(server):
    """The lines of a server's event stream, as they arrive."""
    link, lines = server.link(), []
    link.request("GET", "/api/v1/events", headers={"authorization": f"Bearer {server.token}"})
    response = link.getresponse()
    equal(response.status, 200, "the event stream")

    def read():
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(link):
            lines.extend(line.decode() for line in response)

    threading.Thread(target=read, daemon=True).start()
    return lines


@full_only
@starts_first
def test_cluster_commands_packages_and_events_work_through_any_server(world):
    cluster = Deployment(world)
    front, servers = cluster.front, cluster.servers
    # A rollout ends only after the leader has synced with every server. The first sync sends an event without agent IDs.
    until_rollout(front, assign(front, selector="tier=edge"), "done")
    streams = [follow_events(server) for server in servers]
    # Every server signs under the same root.
    anchor = world.folder / "anchor.pem"
    anchor.write_text(front.api("GET", "/api/v1/attestation")["trust_anchor"])
    features = ["--custom-capability", ECHO, "--trust-anchor", anchor, "--command-status"]
    go, ours = [], []
    for server, scheme in itertools.product(servers, ("ws", "http")):
        url, name = server.url(scheme), f"{server.label}-{scheme}"
        go.append(peers.go_agent(world, url, server.enrolment, f"go-{name}", "-packages", world.folder / f"go-{name}", ca=server.ca))
        ours.append(peers.our_agent(world, url, "--token", server.enrolment, "--ca", server.ca, *features, name=name))
    until_connected(front, 12)
    uids = [agent["instance_uid"] for agent in front.agents()]
    wait_for("every agent in every event stream", lambda: all(uid in "".join(lines) for uid in uids for lines in streams))

    content = random.Random(1).randbytes(700_000)
    (world.folder / "tool").write_bytes(content)
    operators = [Operator(world, server) for server in servers]
    operators[1].cli("packages upload tool 1.0 tool")
    operators[2].cli("packages rollout tool 1.0 --all --batch 100 --yes --wait --timeout 90s")
    equal([(world.folder / agent.name / "tool/current/tool").read_bytes() == content for agent in go], [True] * 6, "downloads")

    for number, agent in enumerate(ours):
        said = operators[(number // 2 + 1) % 3].cli(f"agents send {agent.name} {ECHO} ping --data hello-{number} --wait")
        check(f"hello-{number}" in said, said)
    for number, operator in enumerate(operators, 1):
        operator.server.api("POST", "/api/v1/labels", {"agents": [front.named(it.name)["instance_uid"] for it in go], "set": {"round": str(number)}})
        equal(operator.cli(f"agents restart --selector round={number} --batch 50 --yes").count("restarted "), 6, "restarted agents")
        wait_for("the agents' output", lambda number=number: all(len(agent.of("command")) >= number for agent in go))
        equal([len(agent.of("command")) for agent in go], [number] * 6, "restart commands")
    restart = front.api("POST", "/api/v1/restarts", {"agents": [front.named(it.name)["instance_uid"] for it in ours]})

    def results():
        agents = front.api("GET", f"/api/v1/restarts/{restart['id']}")["agents"]
        equal([(it["state"], it["reports_result"]) for it in agents], [("restarted", True)] * 6, "results")
        return True

    wait_for("the results that each server's agents report", results)

    # A label moves live sessions on every server into an assignment.
    servers[2].api("POST", "/api/v1/labels", {"selector": "round=3", "set": {"tier": "edge"}})
    wait_for("the labelled agents to be configured", lambda: all(offers(go)))

    poller = Agent("poller", front.enrolment)
    assign(front, "polled", "service.name=poller")
    for server in servers * 5:
        equal(poller.poll(server), 200, f"a poll of {server.label}")
    wait_for("the poller's offer", lambda: poller.poll(front) == 200 and poller.offers)
    equal((poller.full_state_requests, len(poller.offers)), (0, 1), "requests for the full state, and offers")


class PackageAgent(Agent):
    """`download` is the path and the Authorization header of the package that it was offered."""

    download = None

    def next_message(self):
        accepts_and_reports_packages = 0x8 | 0x10
        return super().next_message() + field(4, CAPABILITIES | accepts_and_reports_packages) + field(8, b"")

    def receive(self, data):
        super().receive(data)
        if found := re.search(rb"(/v1/opamp/packages/[0-9a-f]{64}).*(Bearer [0-9a-f]+)", data, re.S):
            self.download = found[1].decode(), found[2].decode()


@full_only
@starts_first
def test_cluster_download_waits_for_an_assignment_that_its_server_has_not_loaded(world):
    cluster = Deployment(world)
    front, server = cluster.front, cluster.servers[1]
    (world.folder / "tool").write_bytes(b"content")
    Operator(world, front).cli("packages upload tool 1.0 tool")
    assignment = {"config": "package/tool", "selector": "", "batch_percent": 100, "strategy": {"on_failure": "pause"}}
    first = front.api("POST", "/api/v1/assignments", assignment)["id"]
    agent = PackageAgent("poller", front.enrolment)
    path, credential = wait_for("a package offer", lambda: agent.poll(front) == 200 and agent.download)

    def request(authorization):
        link = http.client.HTTPSConnection(server.opamp.netloc, timeout=60, context=ssl.create_default_context(cafile=server.ca))
        world.later(link.close)
        link.request("GET", path, headers={"authorization": authorization})
        return link

    # The credential outlives the assignment, so the download can be made to arrive first.
    front.api("DELETE", f"/api/v1/assignments/{first}")
    wait_for("the unassigned version to be refused", lambda: request(credential).getresponse().status == 401)
    early, forged = request(credential), request("Bearer 00")
    equal(forged.getresponse().status, 401, "a wrong credential")
    front.api("POST", "/api/v1/assignments", assignment)
    response = early.getresponse()
    equal((response.status, response.read()), (200, b"content"), "the download")


@full_only
def test_cluster_late_failure_on_a_follower_rolls_back_and_sigterm_drains_gradually(world):
    cluster = Deployment(world, "--drain-timeout", "5s")
    front, leader = cluster.front, cluster.until_members(cluster.servers)
    follower, other = cluster.without(leader)
    # One agent's previous connection stays open and silent, as it does when the network drops it.
    left = WebSocketAgent("agent-0", front.enrolment, other)
    agents = [WebSocketAgent(f"agent-{number}", front.enrolment, follower, None if number else left.uid) for number in range(20)]
    wait_for("the previous server to end its session", lambda: left.closed_at, 20)
    until_connected(front, 20)
    path = assign(front)
    wait_for("the first revision", lambda: front.api("GET", path)["progress"]["applied"] == 20, pause=0.2)
    front.api("POST", "/api/v1/configs/edge/revisions", {"files": files("edge: 2\n")})
    other.api("POST", f"{path}/revision", {"revision": 2, "batch_percent": 10, "strategy": {"soak_seconds": 600, "on_failure": "rollback"}})
    wait_for("the first stage", lambda: front.api("GET", path)["progress"]["applied"] == 2, pause=0.2)
    first = [agent for agent in agents if len(agent.offers) == 2]
    first[0].turn_unhealthy()
    until_rollout(front, path, "rolled back")
    good, bad = first[0].offers[:2]
    equal([agent.offers for agent in agents], [[good, bad, good] if agent in first else [good] for agent in agents], "offers")

    follower.child.signal(signal.SIGTERM)
    wait_for("the drain", lambda: all(agent.closed_at for agent in agents))
    closed = sorted(agent.closed_at for agent in agents)
    check(closed[-1] - closed[0] > 1, f"all connections were closed within {closed[-1] - closed[0]:.2f} s")
    equal(follower.child.process.wait(60), 0, "the exit code")
    cluster.until_members([leader, other])
    for server in (leader, other):
        server.child.kill()


@full_only
@starts_first
def test_cluster_telemetry_gate_sees_collectors_on_followers(world):
    cluster = Deployment(world)
    cluster.balance(cluster.without(cluster.until_members(cluster.servers)))
    Fleet(world, {"OTEL_METRIC_EXPORT_INTERVAL": "1000"}, cluster.front).dead_endpoint_is_rolled_back("--soak 8s")


def cluster_port_answers(cluster, certificate):
    """Whether the first server's cluster port answers an HTTP request from a TLS client with this certificate and key."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if certificate:
        context.load_cert_chain(*certificate)
    with socket.create_connection((cluster.ip, CLUSTER + 1), 60) as tcp, contextlib.suppress(ssl.SSLError, ConnectionError):
        with context.wrap_socket(tcp) as tls:
            tls.sendall(b"GET /healthz HTTP/1.1\r\nHost: muster\r\n\r\n")
            return bool(tls.recv(1))
    return False


def requests_client_certificate(server):
    command = ["openssl", "s_client", "-msg", "-connect", urllib.parse.urlsplit(server.url("http")).netloc]
    return "CertificateRequest" in subprocess.run(command, input="", capture_output=True, text=True, timeout=60).stdout


def test_cluster_shares_revocations_approvals_certificates_and_the_login_throttle(world):
    cluster = Deployment(world)
    front, servers = cluster.front, cluster.servers
    # There is no client CA yet, but any server can create one and issue a certificate before the others know.
    equal([requests_client_certificate(server) for server in servers], [True] * 3, "servers that request a client certificate")
    token = servers[1].api("POST", "/api/v1/tokens", {"label": "leaked"})
    poller = Agent("poller", token["token"])
    for server in servers:
        wait_for(f"{server.label} to accept the token", lambda server=server: poller.poll(server) == 200)
    leaked = [WebSocketAgent(f"leaked-{server.label}", token["token"], server) for server in servers]
    kept = [WebSocketAgent(f"kept-{server.label}", front.enrolment, server) for server in servers]
    servers[2].api("DELETE", f"/api/v1/tokens/{token['id']}")
    wait_for("the token's sessions to end", lambda: all(agent.closed_at for agent in leaked))
    equal([poller.poll(server) for server in servers], [401] * 3, "polls with the revoked token")
    equal([agent.closed_at for agent in kept], [None] * 3, "sessions of another token")

    operator = Operator(world, servers[1])
    operator.cli("certificates policy --require-approval --issue certificate")
    assign(front)
    wait_for("every server to know the policy and the assignment", lambda: all(agent.offers for agent in kept))
    flags = ["--token", front.enrolment, "--ca", front.ca, "--connection-settings"]
    agents = [peers.our_agent(world, it.url("ws"), *flags, "--state-dir", world.folder / f"new{n}", name=f"new{n}") for n, it in enumerate([*servers, front])]
    wait_for("pending agents", lambda: front.api("GET", "/api/v1/trust")["pending"] == 4, pause=0.2)
    equal(offers(agents), [0] * 4, "offers to pending agents")
    operator.cli("certificates approve --all --yes")
    wait_for("client certificates", lambda: front.api("GET", "/api/v1/trust")["registered"] == 4, 90, pause=0.2)
    wait_for("offers to approved agents", lambda: all(offers(agents)))
    operator.cli("certificates revoke --all --yes")
    wait_for("revoked agents to be disconnected", lambda: not front.agents(state="connected"), pause=0.2)

    for certificate in (None, peers.certificate(world)[1:]):
        check(not cluster_port_answers(cluster, certificate), f"the cluster port answered a client with the certificate {certificate}")
    subprocess.run([binary(), "admin", "generate-key", world.folder / "other.key"], check=True, capture_output=True)
    listen = [f"--{name}={cluster.ip}:0" for name in ("listen", "opamp-listen", "cluster-listen")]
    flags = [flag.replace("master.key", "other.key") for flag in cluster.flags]
    stranger = world.start("stranger", front.command("server", "--data-dir", world.folder / "stranger", *listen, *flags),
                           env={"MUSTER_DATABASE_URL": cluster.postgres.url})
    stranger.line("other.key")
    check(stranger.process.wait(60) != 0, "a server with another key started")

    # An address gets one more attempt every six seconds, so a shared throttle refuses some of the next four.
    def log_in(server):
        return server.call("POST", "/api/v1/session", {"username": "admin", "password": "not the password"})[0]

    wait_for("the throttle", lambda: log_in(servers[1]) == 429, 120)
    statuses = [log_in(server) for server in (servers[0], servers[2]) * 2]
    check(429 in statuses, f"the other servers answered {statuses}")
