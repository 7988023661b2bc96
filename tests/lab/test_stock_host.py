"""What people do to a machine behind Muster's back: restart Docker, prune volumes, and add a firewall."""

import re

import journey
from cluster import Cluster
from plane import join
from world import check, equal, full_only, wait_for

SERVER = "[sh, -c, 'trap \"exit 0\" TERM; while :; do sleep 1; done']"
SHOP = f"""
services:
  db: {{image: 'lab/busybox:1', command: {SERVER}, restart: 'on-failure:3', volumes: ['data:/data']}}
  manual: {{image: 'lab/busybox:1', command: {SERVER}, restart: 'no'}}
  job: {{image: 'lab/busybox:1', command: ['true'], restart: on-failure}}
  hungry: {{image: 'lab/busybox:1', command: {SERVER}, restart: always, mem_limit: 32m, memswap_limit: 32m}}
volumes: {{data: }}
"""


def service(ground, name):
    return ground.plane.services("shop")[name]


def kills(ground):
    texts = [it["message"] for it in service(ground, "hungry")["conditions"] if it["reason"] == "out_of_memory"]
    return [at for text in texts if "32 MiB" in text for at in re.findall(r"\d\d:\d\d:\d\dZ", text)]


def deploy(ground):
    join(ground.plane, ground.hosts[0])
    ground.plane.deployed("shop", SHOP)


def a_killed_child_process_is_reported_with_its_time_and_the_limit(ground):
    equal(ground.attempt("shop", "hungry", "dd", "if=/dev/zero", "of=/dev/null", "bs=200M", "count=1")[0], 137, "dd's exit code")
    wait_for("the kill on the service", lambda: kills(ground), 120, 0.3)


def a_plan_names_a_database_file_in_the_container_and_logs_have_every_line(ground):
    ground.inside("shop", "hungry", "sh", "-c", "dd if=/dev/zero of=/app.sqlite bs=4096 count=2; seq 2000 >/proc/1/fd/1")
    lines = [str(number) for number in range(1, 2001)]
    for flags, expected in ((("--since", "1h"), lines), (("-n", "5000"), lines), (("-n", "700"), lines[-700:])):
        wait_for(f"the lines of {flags}", lambda flags=flags, expected=expected: re.findall(r"\d+$", ground.plane.must("logs", "shop/hungry", *flags), re.M) == expected, 120, 1)
    wait_for("the file in the plan", lambda: "/app.sqlite is in no volume" in str(ground.plane.api("POST", "/api/v1/services/shop/hungry/restart/plan", {})), 180, 1)


def a_restart_of_docker_finishes_nothing_and_repeats_no_job(ground):
    host, before = ground.hosts[0], kills(ground)
    (job,) = host.engine.containers(label=["muster.service_name=job"])
    ran = host.engine.inspect(job["Id"])["State"]["StartedAt"]
    host.run("systemctl", "restart", "docker")
    expected = {"db": "running", "manual": "failed", "job": "completed", "hungry": "running"}
    wait_for(f"the states {expected}", lambda: {name: it["state"] for name, it in ground.plane.services("shop").items()} == expected, 120, 0.3)
    wait_for("db to run", lambda: ground.running("shop", "db"), 120, 0.3)
    equal(host.engine.inspect(job["Id"])["State"]["StartedAt"], ran, "the job's last start")
    equal(kills(ground)[0], before[0], "the first kill")


def a_pruned_volume_returns_empty_only_after_a_plan_named_it(ground):
    host, plane = ground.hosts[0], ground.plane

    def prune():
        host.engine.call("POST", "/v1.41/volumes/prune")
        equal(host.engine.volumes(), [], "the volumes")

    def is_missing():
        return "does not have volume shop/data" in str(plane.api("GET", "/api/v1/volumes"))

    host.run("systemctl", "stop", "muster-agent")
    host.run("docker", "rm", "--force", ground.one("shop", "db")[1]["Id"])
    prune()
    host.run("systemctl", "start", "muster-agent")
    wait_for("the refusal", lambda: "removed outside Muster" in str(service(ground, "db")) and is_missing(), 120, 0.3)
    equal(host.engine.volumes(), [], "the volumes")
    check("! db (`data`) starts on a new, empty volume" in plane.deployed("shop", SHOP), "the plan names the loss")

    plane.must("services", "stop", "shop/db", "--yes", "--wait")
    wait_for("no container", lambda: not host.engine.containers(label=["muster.service_name=db"]), 120, 0.3)
    prune()
    wait_for("the loss to be noticed", is_missing, 120, 0.3)
    code, out, err = plane.tool("services", "start", "shop/db", "--yes", "--wait")
    check(code == 0 and "! db (`data`) starts on a new, empty volume" in out + err, out + err)


NOTES = """
services:
  db: {image: 'lab/busybox:1', command: [sleep, '9999'], init: true, healthcheck: {test: [CMD, 'true'], interval: 1s}, volumes: ['data:/data', /more]}
volumes: {data: {external: true, name: notes}}
"""


@full_only
def a_volume_of_the_same_name_is_not_taken_for_the_data(ground):
    host, plane = ground.hosts[0], ground.plane
    host.run("docker", "volume", "create", "notes")
    plane.deployed("notes", NOTES)
    container = ground.one("notes", "db")[1]
    for mount in (it for it in container["Mounts"] if it["Type"] == "volume"):
        wait_for("the stamp", lambda mount=mount: "muster.dat_" in host.run("ls", f"{mount['Source']}/..")[1], 120, 0.3)
    # The host reports its proofs before this ends, and then caches the state that expects them.
    plane.must("services", "restart", "notes/db", "--yes", "--wait")
    container = ground.one("notes", "db")[1]
    host.run("systemctl", "stop", "muster-agent")
    host.run("docker", "rm", "--force", container["Id"])
    host.run("docker", "volume", "rm", *(it["Name"] for it in container["Mounts"] if it["Type"] == "volume"))
    host.run("docker", "volume", "create", "notes")
    host.run("systemctl", "start", "muster-agent")

    def reasons():
        return {it["reason"] for volume in plane.api("GET", "/api/v1/volumes?project=notes")["items"] for it in volume["conditions"]}

    wait_for("both losses", lambda: {"substituted", "not_found"} <= reasons(), 120, 0.3)
    wait_for("the refusal", lambda: "replaced outside Muster" in str(plane.services("notes")["db"]["replicas"]), 120, 0.3)
    equal(ground.running("notes", "db"), [], "the containers")
    code, out, err = plane.tool("services", "restart", "notes/db", "--yes", "--wait")
    check(code == 0 and "replaced outside Muster" in out + err and "(`db-1:/more`) starts on a new" in out + err, out + err)


def shared(project, host):
    return f"""
x-common: &common {{image: 'lab/busybox:1', networks: [proxy], init: true}}
services:
  db: {{<<: *common, command: [sh, -c, 'echo {project} >/index.html; exec httpd -f -h /'], x-muster: {{placement: {{host: {host}}}}}}}
  app: {{<<: *common, command: [sleep, '9999'], x-muster: {{placement: {{host: h1}}}}}}
networks: {{proxy: {{name: proxy}}}}
"""


def fetch(ground, project):
    return ground.attempt(project, "app", "timeout", "5", "wget", "-qO-", "http://db/")[1].strip()


@full_only
def a_project_reaches_its_own_service_on_a_shared_network(ground):
    join(ground.plane, ground.hosts[1])
    ground.plane.deployed("near", shared("near", "h1"))
    check("also has a service named db" in ground.plane.deployed("far", shared("far", "h2")), "the plan names the clash")
    ground.until_meshed()
    for project in ("near", "far"):
        wait_for(f"the db of {project}", lambda project=project: fetch(ground, project) == project, 120, 0.3)
        answers = ground.inside(project, "app", "sh", "-c", "for i in $(seq 24); do wget -qO- http://db/; done")
        equal(answers.split(), [project] * 24, "the answers")


@full_only
def a_firewall_that_drops_forwarded_packets_is_a_condition(ground):
    host = ground.hosts[1]
    host.run("nft", "table inet other { chain forward { type filter hook forward priority 10; policy drop; }; }")
    wait_for("a degraded mesh", lambda: fetch(ground, "far") != "far" and "mst-mesh" in str(ground.mesh()["h2"]["problems"]), 180, 1)
    equal(ground.mesh()["h2"]["state"], "degraded", "the mesh on h2")
    check("mesh_blocked" in str(ground.plane.host("h2")["conditions"]), "the host's condition")
    host.run("nft", "delete table inet other")
    wait_for("a healthy mesh", lambda: fetch(ground, "far") == "far" and ground.mesh()["h2"]["state"] == "healthy", 180, 1)


def test_journey_of_a_machine_that_is_changed_by_hand(world):
    journey.follow(
        world, Cluster(world, 2, joined=False),
        deploy,
        a_killed_child_process_is_reported_with_its_time_and_the_limit,
        a_restart_of_docker_finishes_nothing_and_repeats_no_job,
        a_plan_names_a_database_file_in_the_container_and_logs_have_every_line,
        a_pruned_volume_returns_empty_only_after_a_plan_named_it,
        a_volume_of_the_same_name_is_not_taken_for_the_data,
        a_project_reaches_its_own_service_on_a_shared_network,
        a_firewall_that_drops_forwarded_packets_is_a_condition,
    )
