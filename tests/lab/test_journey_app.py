"""An app's first month, with default flags and the guide's commands: it goes live on three hosts, and is then kept running."""

import json
import socket
import subprocess

from cluster import Cluster
from journey import follow
from muster import binary
from pebble import Pebble, Visitor
from plane import AGENT, join_with
from released_sources import GIT_ADDRESS, GIT_TOKEN, commit, git, serve_repository
from test_ingress import NAME, lossless_load
from world import check, equal, wait_for

PATIENCE = 300
# The web server dies on SIGTERM with its open requests.
COMPOSE = """name: shop
services:
  web:
    build: .
    init: true
    environment: {GREETING: "${GREETING:-hello}"}
    healthcheck: {test: [CMD, wget, -qO/dev/null, "http://127.0.0.1/healthz"], interval: 2s}
    deploy: {replicas: %d}
    x-muster: {domains: {name: shop.test, port: 80}, placement: {spread: host}}
"""
DATABASE = "  db: {image: 'lab/web:v1', healthcheck: {interval: 5s}, x-muster: {placement: {host: h1}}}\n"
HEADER = r"printf 'content-type: text/plain\r\n\r\n'"
SOURCES = {
    "Dockerfile": "FROM lab/web:v1\nCOPY db greeting slow /www/cgi-bin/\nRUN chmod +x /www/cgi-bin/*\nCOPY index.html /www/\n",
    "db": f'#!/bin/sh\n{HEADER}; echo "$(hostname) read $(timeout 3 wget -qO- http://db/)"\n',
    "greeting": f'#!/bin/sh\n{HEADER}; echo "$GREETING"\n',
    # Outlasts the fixed drain delay.
    "slow": f"#!/bin/sh\nsleep 5; {HEADER}; echo done\n",
}


class App(Cluster):
    """A server, machines that have not joined, a CA, and the app's directory."""

    def __init__(self, world, hosts, compose):
        super().__init__(world, hosts, joined=False)
        self.compose, self.ca, self.repository = compose, Pebble(self), None
        # The first host orders the certificate, so another one gets the challenge.
        self.ca.point(NAME, self.hosts[1].ip)

    def muster(self, *argv, text=None):
        return self.plane.must(*argv, text=text, seconds=PATIENCE)

    def write(self, version):
        return self.plane.files("shop", self.compose, SOURCES | {"index.html": version})

    def deploy(self, version):
        self.muster("deploy", "-f", self.write(version), "--yes")

    def visitor(self, host):
        return Visitor(self, self.ca.trust, host, NAME)

    def serves(self, version):
        for host in self.hosts:
            self.visitor(host).until(version)

    def minisign(self, *argv):
        subprocess.run(["minisign", *argv], cwd=self.world.folder, check=True, capture_output=True)


def test_journey_an_app_goes_live_on_three_hosts(world):
    follow(
        world, App(world, 3, COMPOSE % 3 + DATABASE),
        hosts_join_with_one_command,
        the_plan_changes_nothing,
        the_app_is_built_and_served_over_https,
        replicas_reach_the_database_across_the_mesh,
        a_drain_and_a_rolling_update_lose_no_request,
        a_power_cut_fails_no_request_and_the_removed_host_leaves_the_routes,
        a_host_reboots_and_serves_without_the_server,
    )


def test_journey_an_app_is_pushed_to_rolled_back_upgraded_and_failed_over(world):
    follow(
        world, App(world, 2, COMPOSE % 1),
        hosts_join_with_one_command,
        the_app_is_built_and_served_over_https,
        the_app_moves_to_git,
        a_bad_commit_is_pushed_and_rolled_back,
        a_pushed_readme_keeps_the_rollback,
        a_new_variable_keeps_the_rollback,
        a_pushed_fix_ends_the_rollback,
        agents_are_upgraded_under_traffic,
        the_app_fails_over_from_a_dead_host,
    )


def hosts_join_with_one_command(app):
    app.minisign("-G", "-W", "-p", "minisign.pub", "-s", "minisign.key")
    for host in app.hosts:
        join_with(host, app.muster("hosts", "add", host.name, "--upgrade-key", "minisign.pub", "-o", "name").strip())
    for host in app.hosts:
        app.plane.until_host(host.name, "online")
    wait_for("the hosts' engines", lambda: all(it["engine"] for it in app.plane.hosts()), pause=0.3)


def the_plan_changes_nothing(app):
    plan = "".join(app.plane.tool("diff", "-f", app.write("v1"))[1:])
    check(all(it in plan for it in ("+ web", "+ db", NAME)), plan)
    equal([host.engine.containers(label=["muster.project=shop"]) for host in app.hosts], [[]] * 3, "containers")
    equal(app.plane.table("deployments", "list"), [], "deployments")


def the_app_is_built_and_served_over_https(app):
    app.deploy("v1")
    app.until_meshed()
    app.ca.until_domain(NAME, "valid", PATIENCE)
    app.serves("v1")


def reaches_three_replicas(app, host):
    visitor = app.visitor(host)

    def probe():
        answers = {visitor.ask("/cgi-bin/db") for _ in range(6)}
        equal(sum(it.endswith("read v1") for it in answers), 3, f"replicas behind {host.name} that reach the database: {answers}")
        return visitor

    return wait_for("all replicas", probe, PATIENCE, pause=0.5)


def replicas_reach_the_database_across_the_mesh(app):
    equal([host for host, _ in app.running("shop", "web")], app.hosts, "the replicas' hosts")
    for host in app.hosts:
        reaches_three_replicas(app, host)


def a_drain_and_a_rolling_update_lose_no_request(app):
    with lossless_load(app, app.ca):
        app.muster("hosts", "drain", "h3", "--yes")
        wait_for("an empty host", lambda: app.hosts[2] not in dict(app.running("shop", "web")), pause=0.3)
        app.muster("hosts", "undrain", "h3")
        app.deploy("v2")


def backends(host):
    """The replicas that a host's proxy uses."""
    with socket.socket(socket.AF_UNIX) as netd:
        netd.connect(str(host.path("/run/5050/netd.sock")))
        netd.sendall(b'"status"\n')
        return set(json.loads(netd.makefile().readline())["status"]["ingress"]["backends"])


def a_power_cut_fails_no_request_and_the_removed_host_leaves_the_routes(app):
    first, second, third = app.hosts
    replicas = dict(app.running("shop", "web"))
    [address] = (it["IPAddress"] for it in replicas[third]["NetworkSettings"]["Networks"].values())

    def leads_to_third():
        # A replica resolves its own service to the replicas' addresses; other services get stable ones, which the table translates.
        names = first.run("docker", "exec", replicas[first]["Id"], "nslookup", "-type=a", "web", check=False)[1].split()
        translated = first.run("nft", "list", "chain", "inet", "muster", "service_dnat")[1].split()
        return bool(backends(first) & set(replicas[third]["Labels"].values())), address in names, address in translated

    visitors = [reaches_three_replicas(app, host) for host in (first, second)]
    equal(leads_to_third(), (True, True, True), "routes, DNS and stable addresses before the power cut")
    # The load starts after the cut, because no proxy can retry a response that has begun.
    third.kill()
    for visitor in visitors:
        visitor.start()
    for visitor in visitors:
        visitor.until_more(50)
        equal(visitor.finish(), {"v2"}, "answers while a backend host is down")
    app.muster("hosts", "rm", "h3", "--force", "--yes")
    wait_for("the removed host to leave routes and DNS", lambda: not any(leads_to_third()), 30, pause=0.5)
    reaches_three_replicas(app, second)


def a_host_reboots_and_serves_without_the_server(app):
    app.plane.kill()
    app.hosts[1].reboot()
    reaches_three_replicas(app, app.hosts[1])
    equal(app.ca.orders(), 1, "certificate orders")


def until_deployed(app, head, state="synced"):
    def has_state():
        source = app.plane.api("GET", "/api/v1/sources/shop")
        equal((source["commit"], source["state"]), (head, state), f"the source {source}")
        return True

    wait_for("the commit to be deployed", has_state, PATIENCE, pause=0.5)


def answers_with(app, version, greeting):
    for visitor in map(app.visitor, app.hosts):
        equal((visitor.until(version).ask("/cgi-bin/greeting"), visitor.ask()), (greeting, version), "the variable and the version")


def the_app_moves_to_git(app):
    app.repository = serve_repository(app.plane)
    app.repository.mkdir()
    git(app.repository, "init", "--initial-branch=main", "--template=")
    head = commit(app.repository, SOURCES | {"compose.yaml": app.compose, "index.html": "v2"})
    app.muster("sources", "set", "shop", "http://{}:{}/.git".format(*GIT_ADDRESS), "--git-token-file", "-", "--poll", "5s", text=GIT_TOKEN)
    until_deployed(app, head)
    answers_with(app, "v2", "hello")


def a_bad_commit_is_pushed_and_rolled_back(app):
    until_deployed(app, commit(app.repository, {"index.html": "bad"}))
    answers_with(app, "bad", "hello")
    app.muster("services", "rollback", "shop/web", "--yes")
    answers_with(app, "v2", "hello")


def a_pushed_readme_keeps_the_rollback(app):
    visitor = app.visitor(app.hosts[0]).start()
    until_deployed(app, commit(app.repository, {"README.md": "The shop"}), "superseded")
    visitor.until_more(10)
    equal(visitor.finish(), {"v2"}, "answers during and after the push")


def a_new_variable_keeps_the_rollback(app):
    visitor = app.visitor(app.hosts[0]).start()
    app.muster("projects", "redeploy", "shop", "--set", "GREETING=welcome", "--yes")
    visitor.until_more(10)
    equal(visitor.finish(), {"v2"}, "answers during and after the change")
    answers_with(app, "v2", "welcome")


def a_pushed_fix_ends_the_rollback(app):
    until_deployed(app, commit(app.repository, {"index.html": "v3"}))
    answers_with(app, "v3", "welcome")


def agents_are_upgraded_under_traffic(app):
    new = app.world.folder / "muster"
    new.write_bytes(binary().read_bytes() + b"\0")
    app.minisign("-S", "-s", "minisign.key", "-m", new)
    started = app.one("shop", "web")[1]["State"]["StartedAt"]
    visitors = [app.visitor(host).start() for host in app.hosts]
    app.muster("hosts", "upgrade", "--binary", new, "--yes")
    equal([it.finish() for it in visitors], [{"v3"}] * 2, "answers during the upgrade")
    equal(app.one("shop", "web")[1]["State"]["StartedAt"], started, "the container's start")
    for host in app.hosts:
        host.run("cmp", new, f"/proc/{host.unit_pid(AGENT)}/exe")


def the_app_fails_over_from_a_dead_host(app):
    lost = app.host_of("shop", "web")
    lost.kill()
    app.hosts.remove(lost)
    app.plane.until_host(lost.name, "offline", PATIENCE)
    app.muster("hosts", "failover", lost.name)
    app.serves("v3")
