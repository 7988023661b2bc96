"""An app's first month, with default flags and the guide's commands: it goes live on three hosts, and is then kept running."""

import contextlib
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
from world import check, equal, full_only, starts_first, wait_for

PATIENCE = 300
# The web server dies on SIGTERM with its open requests.
COMPOSE = """name: shop
services:
  web:
    build: .
    init: true
    environment: {GREETING: "${GREETING:-hello}"}
    healthcheck: {test: [CMD, wget, -qO/dev/null, "http://127.0.0.1/healthz"], interval: 3s}
    deploy: {replicas: %d}
    x-muster: {domains: {name: shop.test, port: 80}, placement: {spread: host}}
"""
DATABASE = "  db: {image: 'lab/web:v1', healthcheck: {interval: 5s}, x-muster: {placement: {host: h1}}}\n"
# The image's own health check asks 127.0.0.1 for /healthz, and passes with each of these commands.
ON_LOOPBACK = "exec httpd -f -p 127.0.0.1:80 -h /www"
ALWAYS_500 = r"""cd /www; rm index.html
cat >cgi-bin/index.cgi <<'END'
#!/bin/sh
printf 'HTTP/1.0 500 Error\r\n\r\nbroken'
END
chmod +x cgi-bin/index.cgi; exec httpd -f -h /www"""
# It is ready after 3 s. Docker must report its exit before the 10 s after which a release is proven.
EXITS_SOON = "httpd -h /www; sleep 5; exit 3"
# At each of its starts, the app notes whether the database answers.
ORDERED = """services:
  db:
    image: lab/web:v1
    restart: always
    command: [sh, -c, 'sleep 3; exec httpd -f -h /www']
    healthcheck: {start_period: 120s}
  app:
    image: lab/web:v1
    restart: always
    command: [sh, -c, 'echo "read:$$(wget -qO- http://db/)" >>/starts; exec httpd -f -h /www']
    healthcheck: {interval: 1s, retries: 120}
    depends_on: {db: {condition: service_healthy}}
"""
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


@starts_first
def test_journey_an_app_is_pushed_to_rolled_back_upgraded_and_failed_over(world):
    follow(
        world, App(world, 2, COMPOSE % 1),
        hosts_join_with_one_command,
        the_app_is_built_and_served_over_https,
        a_release_that_listens_on_loopback_never_gets_traffic,
        a_release_that_answers_500_never_gets_traffic,
        a_failing_rename_leaves_the_old_service_serving,
        a_rename_and_its_rollback_fail_no_request,
        the_app_moves_to_git,
        a_bad_commit_is_pushed_and_rolled_back,
        a_pushed_readme_keeps_the_rollback,
        a_new_variable_keeps_the_rollback,
        a_pushed_fix_ends_the_rollback,
        agents_are_upgraded_under_traffic,
        the_app_fails_over_from_a_dead_host,
        a_renamed_container_stays_the_replica,
        a_domain_on_a_wrong_port_is_refused,
        a_reboot_starts_the_database_before_its_app,
        a_firewall_that_is_switched_on_names_its_missing_rule,
    )


@full_only
def test_an_app_that_waits_for_its_database_starts_after_a_reboot_without_the_agent(world):
    cluster = Cluster(world, 1)
    cluster.plane.deployed("ordered", ORDERED)
    cluster.hosts[0].run("systemctl", "disable", AGENT)
    cluster.hosts[0].reboot()
    wait_for("the app", lambda: cluster.running("ordered", "app"), PATIENCE, pause=1)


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


def release(name, script="exec httpd -f -h /www", deadline="240s", **keys):
    options = {"deadline": deadline, "domains": {"name": NAME, "port": 80}}
    service = {"image": "lab/web:v1", "command": ["sh", "-c", script], "stop_grace_period": "0s", "x-muster": options, **keys}
    return json.dumps({"name": "shop", "services": {name: service}})


@contextlib.contextmanager
def no_failed_request(app):
    visitors = [app.visitor(host).start() for host in app.hosts]
    yield
    for visitor in visitors:
        visitor.until_more(10)
        equal(visitor.finish(), {"v1"}, f"answers from {visitor.host.name}")


def ends_on_the_old_release(app, compose, cause):
    old = app.one("shop", "web")[1]["Id"]
    with no_failed_request(app):
        code, said = app.plane.deploy("shop", compose, seconds=PATIENCE)
    check(code == 1 and cause in " ".join(said.split()), f"it ended with {code}: {said}")
    wait_for("only the old container", lambda: app.one("shop", "web")[1]["Id"] == old)


@full_only
def a_release_that_listens_on_loopback_never_gets_traffic(app):
    ends_on_the_old_release(app, release("web", ON_LOOPBACK, "30s"), "it listens on 127.0.0.1:80, but must listen on 0.0.0.0:80")


@full_only
def a_release_that_answers_500_never_gets_traffic(app):
    ends_on_the_old_release(app, release("web", ALWAYS_500, "30s"), "the probe of shop.test fails: port 80 answers with 500, against 200 before")


@full_only
def a_failing_rename_leaves_the_old_service_serving(app):
    ends_on_the_old_release(app, release("site", EXITS_SOON, healthcheck={"disable": True}, restart="on-failure:1"), "site: it exited")


@full_only
def a_rename_and_its_rollback_fail_no_request(app):
    with no_failed_request(app):
        app.plane.deployed("shop", release("site"))
        equal(list(app.plane.services("shop")), ["site"], "the services after the rename")
        app.muster("rollback", "shop", "--yes")
        equal(list(app.plane.services("shop")), ["web"], "the services after the rollback")
    app.deploy("v1")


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


@full_only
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


def answering(app):
    [domain] = app.plane.table("domains", "list")
    conditions = {condition["type"]: condition for condition in domain["conditions"]}
    # The server leaves it out while no ingress host counts as reachable, as after a slow reboot.
    check("Answering" in conditions, f"the domain has only {conditions}")
    return conditions["Answering"]


@full_only
def a_renamed_container_stays_the_replica(app):
    host, container = app.one("shop", "web")
    host.run("docker", "rename", container["Id"], "favourite")
    # The agent lists its containers again for this deployment.
    app.plane.deployed("ordered", ORDERED)
    equal(app.muster("exec", "shop/web", "--", "cat", "/www/index.html").strip(), "v3", "the output of exec")
    equal([found["Id"] for found in host.engine.containers(label=["muster.project=shop"])], [container["Id"]], "the containers")


@full_only
def a_domain_on_a_wrong_port_is_refused(app):
    wait_for("the replica's sockets", lambda: "listens on" in app.muster("services", "show", "ordered/db"), PATIENCE, pause=0.5)
    wait_for("a probe", lambda: answering(app)["status"] == "true", PATIENCE, pause=0.5)
    code, _, said = app.plane.tool("domains", "add", "db.test", "ordered/db", "--port", "3000")
    check(code != 0 and "port 3000 accepts no connections: it listens only on" in " ".join(said.split()), said)


@full_only
def a_reboot_starts_the_database_before_its_app(app):
    def starts():
        return app.inside("ordered", "app", "cat", "/starts").split()

    app.hosts[0].reboot()
    wait_for("the app's second start", lambda: len(starts()) > 1, PATIENCE, pause=0.5)
    equal(starts()[1:], ["read:v1"], "what the app got from its database after the reboot")


@full_only
def a_firewall_that_is_switched_on_names_its_missing_rule(app):
    app.hosts[0].run("ufw", "--force", "enable")
    wait_for("the missing rule", lambda: "sudo ufw allow 443/tcp" in answering(app)["message"], PATIENCE, pause=0.5)
    app.hosts[0].run("ufw", "allow", "443/tcp")
    wait_for("a domain that answers", lambda: answering(app)["status"] == "true", PATIENCE, pause=0.5)
    app.serves("v3")
