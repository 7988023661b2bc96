"""One host that also has unmanaged containers: a project from joining to leaving, and releases under constant requests."""

import itertools
import json
import re
import stat
import sys

import projects
import resolver as resolvers
from grounds import OneHost, on_each_engine
from journey import follow
from test_one_host import refusal
from test_one_host_deploys import PORT, refused, unchecked
from world import check, equal, full_only, wait_for


@on_each_engine
def test_journey_a_host_runs_a_project_from_joining_to_leaving(world, engine):
    follow(
        world, OneHost(world, engine, hosts=2),
        the_host_has_an_identity_and_reports_its_engine,
        a_revoked_join_token_is_refused,
        the_deployment_does_not_take_an_unmanaged_volume,
        the_project_runs_as_its_file_says,
        logs_stream_as_they_are_made,
        names_resolve_only_in_their_project,
        containers_know_the_names_of_the_hosts_resolver,
        unmanaged_objects_are_untouched,
        removal_deletes_volumes_only_on_request,
        a_host_that_leaves_keeps_only_its_volumes,
        unmanaged_objects_are_untouched,
    )


@on_each_engine
def test_journey_a_host_keeps_serving_through_bad_and_good_releases(world, engine):
    follow(
        world, OneHost(world, engine),
        the_first_release_serves,
        a_misspelt_key_is_refused,
        a_taken_port_is_refused_by_its_number,
        a_release_that_never_gets_healthy_is_rolled_back,
        a_release_without_a_health_check_that_exits_after_six_seconds_is_rolled_back,
        updates_have_no_gap_and_leave_nothing_behind,
        a_secret_in_the_last_output_is_masked,
        after_a_token_rotation_an_apps_error_is_found_and_reaches_the_server,
        unmanaged_objects_are_untouched,
    )


def unmanaged_objects_are_untouched(ground):
    ground.foreign.untouched()


def the_host_has_an_identity_and_reports_its_engine(ground):
    host = ground.host
    identity = host.path("/etc/5050/agent.json")
    equal(stat.S_IMODE(identity.stat().st_mode), 0o600, "mode of the identity")
    check("mst_join_" not in identity.read_text(), "the join token is not kept")
    wait_for("the host to report its engine", lambda: ground.plane.host(host.name)["engine"], 20)
    seen = ground.plane.until_host(host.name, "online")
    equal(seen["machine_id"], host.path("/etc/machine-id").read_text().strip(), "machine-id")
    equal(seen["engine"], host.engine.call("GET", "/version")["Version"], "the engine's version")
    equal(seen["problems"], [], "what is wrong with it")


def a_revoked_join_token_is_refused(ground):
    command = ground.plane.join_command("late")
    ground.plane.revoke_join_tokens("late")
    refused = refusal(ground.hosts[1], command)
    check("token" in refused, f"it says why: {refused}")
    equal(ground.plane.host("late"), None, "the host")


def the_deployment_does_not_take_an_unmanaged_volume(ground):
    host = ground.host
    host.engine.call("POST", "/volumes/create", {"Name": "muster-shop-data"})
    host.run("docker", "run", "--rm", "-v", "muster-shop-data:/d", "lab/busybox:1", "sh", "-c", "echo theirs >/d/id")
    code, said = ground.plane.deploy("shop", projects.shop(), projects.SHOP_FILES)
    check(code == 0, f"a volume of a name like ours is in nobody's way: {said}")
    used = [mount.get("Name", "") for mount in ground.one("shop", "db")["Mounts"]]
    check(any(name.startswith("muster-shop-data-") for name in used), f"ours has a name of its own: {used}")
    check("muster-shop-data" not in used, f"theirs is not mounted: {used}")
    _, kept = host.run("docker", "run", "--rm", "-v", "muster-shop-data:/d", "lab/busybox:1", "cat", "/d/id")
    equal(kept, "theirs\n", "what is on it")


def the_project_runs_as_its_file_says(ground):
    wait_for("the shop's page", lambda: ground.page(projects.WEB_PORT), 30)
    web, worker, db = (ground.one("shop", service) for service in ("web", "worker", "db"))
    equal((web["State"]["Health"]["Status"], db["State"]["Health"]["Status"]), ("healthy", "healthy"), "health")
    check(db["State"]["StartedAt"] < web["State"]["StartedAt"], "the database was started first")
    equal(len(web["NetworkSettings"]["Networks"]), 2, "networks of web")
    equal(len(db["NetworkSettings"]["Networks"]), 1, "networks of db")
    equal(ground.inside("shop", "worker", "cat", "/run/secrets/db_password"), projects.PASSWORD, "the secret")
    everything = json.dumps([web, worker, db])
    check(projects.PASSWORD not in everything, "the secret shows nowhere in the engine")
    equal(worker["HostConfig"]["Memory"], 64 << 20, "limit of memory")
    equal(worker["HostConfig"]["PidsLimit"], 64, "limit of processes")
    policies = [c["HostConfig"]["RestartPolicy"]["Name"] for c in (web, worker, db)]
    equal(policies, ["unless-stopped", "on-failure", "unless-stopped"], "restart policies; only the worker can complete")
    for container in (web, worker, db):
        check(container["Config"]["Labels"].get("muster.host", "").startswith("hst_"), "the label of its host")
    # The volume outlives its container.
    number = ground.inside("shop", "web", "wget", "-q", "-O", "-", "http://db:5432/id")
    ground.host.engine.call("DELETE", f"/containers/{db['Id']}", force="1")
    wait_for("another database", lambda: ground.ours("shop", "db") and ground.one("shop", "db")["Id"] != db["Id"], 40)
    same = ("shop", "web", "wget", "-q", "-O", "-", "http://db:5432/id")
    wait_for("its id", lambda: ground.inside(*same, check_code=False)[0] == 0, 30)
    equal(ground.inside(*same), number, "what is on the volume")
    healthy = {"web": "healthy", "worker": "running", "db": "healthy"}

    def states():
        return {name: service["state"] for name, service in ground.plane.services("shop").items()}

    wait_for("the control plane to say so", lambda: states() == healthy, 30)


def logs_stream_as_they_are_made(ground):
    follower = ground.plane.follow("shop", "worker")
    follower.line("order")

    def numbers():
        return [int(n) for line in list(follower.lines) for n in re.findall(r"order (\d+) with 13 letters", line)]

    last = int(re.search(r"order (\d+)", ground.plane.must("logs", "shop/worker", "--tail", "1"))[1])
    wait_for("thirty new lines", lambda: last + 30 in numbers(), 60)
    got = numbers()
    equal(got, list(range(got[0], got[0] + len(got))), "lines, none twice and none missing")
    follower.stop()
    # Another one begins with the last lines, not with the first.
    late = ground.plane.follow("shop", "worker", "--tail", "2")
    first = re.search(r"order (\d+) with", late.line("order"))
    check(int(first[1]) >= got[-1] - 1, f"it begins with order {first[1]} after {got[-1]}")
    late.stop()


def names_resolve_only_in_their_project(ground):
    ground.plane.deployed("page", projects.page())
    address = next(iter(ground.one("shop", "db")["NetworkSettings"]["Networks"].values()))["IPAddress"]

    def asked(project, name):
        return ground.inside(project, "web", "nslookup", name, check_code=False)

    for name in ("db", "db.shop.internal", "db-1.shop.internal"):
        ground.leads_to("shop", "web", name, "db")
    for name in ("db", "db.shop.internal"):
        code, said = asked("page", name)
        check(code != 0 and address not in said, f"{name} in page is {said}")
    code, said = asked("shop", "nobody.shop.internal")
    check(code != 0 and "NXDOMAIN" in said, f"a name that is not: {said}")
    # No packet gets there either, whatever the name.
    code, said = ground.inside("page", "web", "timeout", "3", "wget", "-q", "-O", "-", f"http://{address}:5432/id", check_code=False)
    check(code != 0, f"page reaches the database of shop: {said}")
    # Nor to what listens on the host itself.
    gateway = next(iter(ground.one("page", "web")["NetworkSettings"]["Networks"].values()))["Gateway"]
    ground.world.start("listener", ground.host.command("busybox", "httpd", "-f", "-p", "9999", "-h", "/etc/docker"))
    wait_for("the listener", lambda: ground.host.run("curl", "-sf", "http://127.0.0.1:9999/daemon.json", check=False)[0] == 0)
    for target in (gateway, ground.host.ip):
        fetch = ("timeout", "3", "wget", "-q", "-O", "-", f"http://{target}:9999/daemon.json")
        code, said = ground.inside("page", "web", *fetch, check_code=False)
        check(code != 0, f"page reaches a service of its host at {target}: {said}")


def containers_know_the_names_of_the_hosts_resolver(ground):
    resolver = ground.world.start("resolver", ground.lab.client(sys.executable, resolvers.__file__))
    resolver.line("ready")
    said = ground.inside("page", "web", "nslookup", resolvers.NAME)
    check(resolvers.ADDRESS in said, f"{resolvers.NAME} is {said}")
    ground.inside("page", "web", "nslookup", "nobody.page.internal", check_code=False)
    asked = [line for line in resolver.lines if "internal" in line]
    equal(asked, [], "names of ours that were asked outside")


def removal_deletes_volumes_only_on_request(ground):
    ground.plane.must("projects", "rm", "page", "--yes")

    def ours():
        return [v["Name"] for v in ground.host.engine.volumes() if "muster.volume" in (v["Labels"] or {})]

    equal(len(ours()), 1, "volumes of the shop")
    said = ground.plane.must("projects", "rm", "shop", "--yes")
    check("volumes kept: data" in said, f"it says what stays: {said}")
    equal((ground.ours("shop", running=False), len(ours())), ([], 1), "containers and volumes that are left")
    said = ground.plane.must("projects", "rm", "shop", "--volumes", "--yes")
    check(" removed" in said, f"it says so: {said}")
    equal(len(ours()), 1, "volumes in the trash")
    ground.plane.must("trash", "purge", "--all", "--yes")
    wait_for("the volume to be deleted", lambda: ours() == [], 30)
    equal(ground.plane.table("projects", "list"), [], "projects")


def a_host_that_leaves_keeps_only_its_volumes(ground):
    ground.shop()
    host = ground.host
    said = host.run("muster", "agent", "leave", "--yes", "--remove-containers")[1]
    check("no longer a host" in said and "Remaining volumes" in said, f"it says what it did: {said}")
    equal(ground.ours("shop", running=False), [], "containers")
    equal([n["Name"] for n in host.engine.networks() if "muster.network" in (n["Labels"] or {})], [], "networks")
    check("table inet muster" not in host.run("nft", "list", "tables")[1], "no rules are left")
    check("/run/5050" not in host.run("cat", "/proc/mounts")[1], "no file system is left")
    code, said = host.run("muster", "agent", "status", check=False)
    check(code != 0 and "has not joined yet" in said, f"it is none: {said}")


def the_first_release_serves(ground):
    ground.plane.deployed("page", projects.page())
    wait_for("the page", lambda: ground.page(PORT) == "v1", 20)


def a_misspelt_key_is_refused(ground):
    refused(ground, ground.poll(PORT), projects.page("v2", extra="    netwroks: [front]\n"), "netwroks")


def a_taken_port_is_refused_by_its_number(ground):
    ground.world.start("squatter", ground.host.command("busybox", "httpd", "-f", "-p", "8090", "-h", "/etc/docker"))
    wait_for("the squatter", lambda: ground.host.run("curl", "-s", "http://127.0.0.1:8090/", check=False)[0] == 0)
    refused(ground, ground.poll(PORT), projects.page("v2", port=8090), "8090")


def a_release_that_never_gets_healthy_is_rolled_back(ground):
    refused(ground, ground.poll(PORT), projects.page("sick", extra="    x-muster: {deadline: 15s}\n"), "unhealthy", "not become healthy", "not ready")


@full_only
def a_release_without_a_health_check_that_exits_after_six_seconds_is_rolled_back(ground):
    refused(ground, ground.poll(PORT), unchecked("v2", "sleep 6; exit 3"), "exited with code 3")


def updates_have_no_gap_and_leave_nothing_behind(ground):
    poller = ground.poll(PORT)
    for version in ("v2", "v1", "v2"):
        ground.plane.deployed("page", projects.page(version))
        wait_for(version, lambda version=version: ground.page(PORT) == version, 10)
    wait_for("one container", lambda: len(ground.ours("page", running=False)) == 1, 20)
    poller.unbroken(least=50)
    # Once a release is gone it does not come back.
    changes = [a for a, b in itertools.pairwise(poller.texts()) if a != b]
    check(len(changes) >= 3, f"what was served changed {len(changes)} times")


def a_secret_in_the_last_output_is_masked(ground):
    text = """\
name: leaky
services:
  web:
    image: lab/busybox:1
    command: ["sh", "-c", "echo the password is $$(cat /run/secrets/pw); echo INFO user admin logged in; exit 3"]
    secrets: [pw]
    stop_grace_period: 1s
secrets:
  pw: {file: ./pw.txt}
"""
    code, said = ground.plane.deploy("leaky", text, {"pw.txt": projects.PASSWORD})
    check(code == 1 and "the password is ***" in said, f"it says the last words: {said}")
    check(projects.PASSWORD not in said, f"the secret shows: {said}")
    told = [line for line in ground.plane.child.lines if "INFO user admin logged in" in line and "address" not in line]
    equal(told, [], "lines that a container put into the server's log")


def after_a_token_rotation_an_apps_error_is_found_and_reaches_the_server(ground):
    plane, host = ground.plane, ground.host.name
    plane.must("hosts", "rotate-token", host)
    text = """\
name: noisy
services:
  web:
    image: lab/busybox:1
    command: ["sh", "-c", "echo ERROR cannot log in with $$DB_PASSWORD; seq 300; exec sleep 9999"]
    environment: {DB_PASSWORD: swordfish}
    healthcheck: {test: ["CMD", "true"], interval: 1s}
    stop_grace_period: 1s
"""
    code, said = plane.deploy("noisy", text)
    equal(code, 0, said)
    follower = plane.follow("noisy", "web", "--contains", "error")
    follower.line("ERROR cannot log in")
    follower.stop()
    wait_for("the app's error on the server", lambda: "ERROR cannot log in with ***" in plane.must("hosts", "log", host), 60)
