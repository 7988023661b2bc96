"""The Operator's OpAMP Bridge on a real kube-apiserver: no change deletes a resource that no operator asked to delete."""

import json
import os
import random
import subprocess

from kubernetes import REPORTING, Bridge, Cluster, Json, resource, unready  # noqa: F401
from muster import Muster, binary
from world import World, check, equal, full_only, starts_first, wait_for

PLAIN = "receivers: {nop: }\nexporters: {nop: }\nservice: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}\n"
ORIGINAL = {"a": "original", "b": "original", "c": "original"}
AT_ONCE = {"batch_percent": 100, "strategy": {"soak_seconds": 0, "on_failure": "pause"}}
WITH_ROLLBACK = {"batch_percent": 100, "strategy": {"soak_seconds": 3600, "on_failure": "rollback"}}


def start(world: World, scheme: str, *revisions: dict[str, str]) -> tuple[Muster, Cluster, Bridge]:
    """Three managed resources, `plain`, and `web` with these images by resource. The image `delete` deletes it."""
    server, cluster = Muster(world), Cluster(world)
    for name, image in ORIGINAL.items():
        cluster.create(name, image)
    server.api("POST", "/api/v1/configs", {"name": "plain", "files": [{"name": "collector.yaml", "body": PLAIN}]})
    for number, images in enumerate(revisions):
        bodies = {name: "$patch: delete\n" if image == "delete" else json.dumps(resource(name, image)) for name, image in images.items()}
        files = {"files": [{"name": f"default/{name}", "body": body} for name, body in bodies.items()]}
        server.api("POST", *(("/api/v1/configs/web/revisions", files) if number else ("/api/v1/configs", {"name": "web", **files})))
    return server, cluster, Bridge(cluster, server, scheme)


def assign(server: Muster, config: str, revision: int, how: Json, priority: int = 0) -> str:
    made = server.api("POST", "/api/v1/assignments", {"config": config, "revision": revision, "selector": "", "priority": priority, **how})
    return f"/api/v1/assignments/{made['id']}"


def cli(server: Muster, *words: str) -> str:
    """Standard error, then standard output."""
    env = {"PATH": os.environ["PATH"], "HOME": str(server.world.folder), "MUSTER_URL": server.ready["console"], "MUSTER_TOKEN": server.token}
    done = subprocess.run([binary(), *words], env=env, capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, f"{words}: {done.stdout}{done.stderr}")
    return done.stderr + done.stdout


@full_only
@starts_first
def test_bridge_over_http_keeps_and_restores_its_resources(world: World) -> None:
    server, cluster, bridge = start(world, "http", {"a": "bad", "b": "typo", "c": "delete"}, {"a": "two"})
    cluster.create("watched", "theirs", REPORTING)
    expected = ORIGINAL | {"watched": "theirs"}
    assign(server, "plain", 1, AT_ONCE, priority=-1)
    check("OpenTelemetryCollector resources" in bridge.until("not configurable")["reason"], "the reason is given")

    cluster.set_image("a", "edited")
    expected["a"] = "edited"
    for words in (["assignments", "create", "web", "--all"], ["agents", "override", bridge.uid, "web"]):
        plan = [line for line in cli(server, *words, "--revision", "1", "--dry-run").splitlines() if not line.startswith("warning: ")]
        check(plan[0] == "Deletes 1 Kubernetes resource:" and plan[1].endswith("default/c"), f"the plan is {plan}")
    path = assign(server, "web", 1, WITH_ROLLBACK)
    wait_for("the rollback", lambda: server.api("GET", path)["state"] == "rolled back", 120)
    wait_for("the resources as they were", lambda: equal(cluster.images(), expected, "images") or True)

    server.api("POST", f"{path}/revision", {"revision": 2, "batch_percent": 100, "strategy": {"soak_seconds": 0, "on_failure": "pause"}})
    bridge.until("in sync")
    cluster.create("d", "fourth")
    uid = bridge.uid
    bridge.restart()
    equal(bridge.uid, uid, "the instance_uid after a restart")
    bridge.until("in sync")
    wait_for("no drift", lambda: server.detail(bridge.uid)["drift"] == [])
    expected |= {"a": "two", "d": "fourth"}
    equal(cluster.images(), expected, "images after a restart")

    plan = cli(server, "assignments", "rm", "web", "--clear", "--yes").splitlines()
    equal({line.rpartition(": ")[2] for line in plan if "): " in line}, {"default/a"}, f"deletions in {plan}")
    del expected["a"]
    wait_for("the deletion", lambda: equal(cluster.images(), expected, "images") or True)


@full_only
@starts_first
def test_bridge_import_change_roll_out_fail_and_roll_back(world: World) -> None:
    server, cluster, bridge = start(world, "ws")
    cluster.create("watched", "theirs", REPORTING)
    uid = bridge.uid
    wait_for("the new resource in its health", lambda: "default/watched" in server.detail(uid)["health"]["components"])
    cli(server, "agents", "label", uid, "cluster=prod", "--yes")
    bridge.restart()
    equal((bridge.uid, [it["labels"] for it in server.agents()]), (uid, [{"cluster": "prod"}]), "the Bridge after a restart")

    def specs() -> Json:
        return {name: (item["metadata"]["uid"], item["spec"]) for name, item in cluster.resources().items()}

    def settled(revision: int) -> None:
        wait_for(f"revision {revision}", lambda: bridge.until("in sync")["revision"] == revision, 120)
        wait_for("no drift", lambda: equal(server.detail(uid)["drift"], [], "drift") or True)

    before = specs()
    cli(server, "configs", "import", "prod", "--from-agent", uid)
    files = {file["name"]: file["body"] for file in server.api("GET", "/api/v1/configs/prod")["files"]}
    equal(sorted(files), ["default/a", "default/b", "default/c"], "the imported files")
    check(not any(word in files["default/a"] for word in ("status:", "resourceVersion", "uid:")), files["default/a"])
    cli(server, "assignments", "create", "prod", "-l", "cluster=prod", "--soak", "0", "--yes", "--wait")
    settled(1)
    equal({name: one[0] for name, one in specs().items()}, {name: one[0] for name, one in before.items()}, "UIDs after the import")
    before = specs()

    def save(name: str, old: str, new: str) -> None:
        check(old in files[name], f"{old} is in {files[name]}")
        files[name] = files[name].replace(old, new)
        (world.folder / "prod/default").mkdir(parents=True, exist_ok=True)
        for path, body in files.items():
            (world.folder / f"prod/{path}.yaml").write_text(body)
        cli(server, "configs", "apply", "prod", "-f", str(world.folder / "prod"))

    save("default/a", "debug: {}", "debug: {verbosity: detailed}")
    changes = server.api("GET", "/api/v1/configs/prod/diff?from=1&to=2")["changes"]
    equal([(it["name"], it["detail"]) for it in changes], [("default/a: debug", "verbosity added")], "the diff")
    server.api("POST", "/api/v1/assignments/1/revision", {"revision": 2, **AT_ONCE})
    settled(2)
    before["a"][1]["config"]["exporters"]["debug"] = {"verbosity": "detailed"}
    equal(specs(), before, "the resources after one change")

    # The API server takes the change to c and refuses the one to b.
    files["default/c"] = files["default/c"].replace("image: original", "image: next")
    save("default/b", "mode: deployment", "mode: deploymnet")
    server.api("POST", "/api/v1/assignments/1/revision", {"revision": 3, **WITH_ROLLBACK})
    wait_for("the rollback", lambda: server.api("GET", "/api/v1/assignments/1")["state"] == "rolled back", 120)
    settled(2)
    equal(specs(), before, "the resources after the rollback")
    pipelines = server.api("GET", f"/api/v1/agents/{uid}/pipelines")["pipelines"]
    equal([it["name"] for it in pipelines], [f"default/{name}: logs" for name in ("a", "b", "c", "watched")], "the pipelines")


@full_only
@starts_first
def test_bridge_in_standalone_mode_rolls_out_waits_for_pods_and_rolls_back(world: World) -> None:
    server, cluster = Muster(world), Cluster(world)
    cluster.kubectl("create", "configmap", "relay", f"--from-literal=relay.yaml={PLAIN}")
    cluster.kubectl("create", "deployment", "relay", "--image=collector")

    def ready(pods: int) -> None:
        status = {"status": {"replicas": 1, "readyReplicas": pods}}
        cluster.kubectl("patch", "deployment", "relay", "--subresource=status", "--type=merge", "--patch", json.dumps(status))

    def running() -> str:
        return json.loads(cluster.get("/api/v1/namespaces/default/configmaps/relay"))["data"]["relay.yaml"]

    def until(what: str, holds) -> None:
        wait_for(what, lambda: holds(one := server.api("GET", path)) or check(False, f"it is {one}"), 120, 0.1)

    ready(1)
    workload = {"namespace": "default", "type": "collector", "workloadRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "relay"},
                "config": {"collector": {"kind": "configmap", "name": "relay", "key": "relay.yaml"}}}
    bridge = Bridge(cluster, server, "ws", {"mode": "standalone", "standalone": {"agents": [workload]}})
    uid, good = bridge.uid, PLAIN.replace("logs", "traces")
    wait_for("its configuration", lambda: server.detail(uid)["effective_config"])
    cli(server, "configs", "import", "web", "--from-agent", uid)
    equal([(it["name"], it["body"]) for it in server.api("GET", "/api/v1/configs/web")["files"]], [("collector", PLAIN)], "the import")
    for body in (good, good.replace("exporters: [nop]", "exporters: [undefined]")):
        server.api("POST", "/api/v1/configs/web/revisions", {"files": [{"name": "any.yaml", "body": body}]})

    path = assign(server, "web", 2, WITH_ROLLBACK)
    until("the soak", lambda one: one["stage"]["phase"] == "soaking")
    equal(running(), good, "the ConfigMap")
    ready(0)
    until("the wait for pods", lambda one: one["stage"]["phase"] == "applying")
    ready(1)
    until("the soak after the restart", lambda one: one["state"] == "rolling" and one["stage"]["phase"] == "soaking")
    wait_for("no drift", lambda: server.detail(uid)["drift"] == [])

    server.api("POST", f"{path}/revision", {"revision": 3, **WITH_ROLLBACK})
    until("the rollback", lambda one: one["state"] == "rolled back")
    equal(running(), good, "the ConfigMap after the rollback")
    bridge.restart()
    equal(bridge.uid, uid, "the instance_uid after a restart")


@full_only
@starts_first
def test_bridge_loses_no_resource_in_a_random_sequence(world: World) -> None:
    revisions = [{"a": "one"}, {"a": "two", "new": "two"}, {"b": "typo", "new": "three"}, {"b": "four"}]
    server, cluster, bridge = start(world, "ws", *revisions)
    seed = int(os.environ.get("MUSTER_TEST_SEED", "1"))
    choose, paths, theirs = random.Random(seed), [], {"c": "original"}
    # The API server gives a resource a new uid if it is deleted and created again.
    uids: dict[str, str] = {}
    states = []
    for step in range(60):
        config, revision = choose.choice([("plain", 1), *(("web", number + 1) for number in range(len(revisions)))])
        action = choose.choice(["assign", "assign", "revision", "revision", "pin", "unpin", "restart", "server", "create"])
        if action == "assign":
            paths.append(assign(server, config, revision, choose.choice([AT_ONCE, WITH_ROLLBACK]), priority=step))
        elif action == "revision" and paths:
            server.call("POST", f"{paths[-1]}/revision", {"revision": revision}, server.token)
        elif action == "pin":
            server.api("PUT", f"/api/v1/agents/{bridge.uid}/config", {"config": config, "revision": revision})
        elif action == "unpin":
            server.call("DELETE", f"/api/v1/agents/{bridge.uid}/config", None, server.token)
        elif action == "restart":
            bridge.restart()
        elif action == "server":
            server.child.stop()
            server.start()
            wait_for("a reconnect", lambda: server.detail(bridge.uid)["state"] == "connected", 120)
        elif action == "create":
            theirs[f"kubectl-{step}"] = "theirs"
            cluster.create(f"kubectl-{step}", "theirs")
        if choose.random() < 0.7:
            states.append(bridge.until("in sync", "failed", "not configurable", "drifted", "unmanaged")["state"])
        now = {name: item["metadata"]["uid"] for name, item in cluster.resources().items()}
        where = f"seed {seed}, step {step} ({action})"
        check(now.items() >= uids.items() and now.keys() >= ORIGINAL.keys(), f"{where}: had {uids}, has {now}")
        check(cluster.images().items() >= theirs.items(), f"{where}: {cluster.images()} lacks some of {theirs}")
        uids = now
    check(states.count("in sync") >= 5, f"few offers were applied: {states}")
