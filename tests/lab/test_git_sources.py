"""Push to deploy from a real Gitea, and a project's stored source from the CLI."""

import json
import shutil

import peers
import projects
from gitea import Gitea, unready
from grounds import OneHost
from world import check, equal, full_only, wait_for

__all__ = ["unready"]

APP = f"""services:
  web:
    build: .
    ports: ["8080:80"]
{projects.WELL}"""
DOCKERFILE = "FROM lab/web:v1\nCOPY index.html /www/\n"
PIPELINE = "{receivers: {nop: }, exporters: {nop: }, service: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}}"
MANIFEST = """configs:
  edge:
    files: [edge.yaml]
    assignments:
      - selector: service.name
        strategy: {stages: [50], soak_seconds: 1, approval: first}
"""


def until(plane, name, commit, state):
    def probe():
        source = plane.api("GET", f"/api/v1/sources/{name}")
        check((source["commit"], source["state"]) == (commit, state), f"the source is {source}")
        return source

    return wait_for(f"{name} to be {state}", probe, 120, pause=0.3)


@full_only
def test_a_push_to_gitea_builds_and_serves_a_broken_one_changes_nothing_and_another_rolls_out_in_stages(world):
    ground = OneHost(world)
    plane, gitea = ground.plane, Gitea(ground)
    commit = gitea.push({"app/compose.yaml": APP, "app/Dockerfile": DOCKERFILE, "app/index.html": "one"})
    flags = ("--path", "app", "--poll", "off", "--git-ca", gitea.ca, "--git-token-file", "-", "-o", "json")
    saved = json.loads(plane.must("sources", "set", "shop", gitea.url, *flags, text=gitea.token))
    gitea.add_hook(saved["source"]["hook_url"], saved["secret"])
    until(plane, "shop", commit, "synced")
    equal(ground.page(8080), "one", "the page")
    until(plane, "shop", gitea.push({"app/index.html": "two"}), "synced")
    equal(ground.page(8080), "two", "the page after a push")

    deployments = plane.table("deployments", "list")
    source = until(plane, "shop", gitea.push({"app/Dockerfile": DOCKERFILE + "RUN false\n", "app/index.html": "three"}), "failed")
    check("the build of web" in source["reasons"][0], source)
    equal((ground.page(8080), plane.table("deployments", "list")), ("two", deployments), "after a broken push")
    equal(plane.tool("sources", "sync", "shop")[0], 1, "exit code of a failed sync")
    plane.must("sources", "rm", "shop", "--yes")

    for name in ("one", "two"):
        agent = [peers.BIN / "goagent", "-url", plane.url("ws"), "-token", plane.enrolment, "-name", name, "-ca", plane.ca]
        world.start(name, ground.lab.client(*agent))
        plane.until(name, "connected", lambda it: it["state"] == "connected")
    gitea.push({"fleet/muster.yaml": MANIFEST, "fleet/edge.yaml": PIPELINE})
    fleet = ("sources", "set", "fleet", gitea.ssh_url, "--configs", "--path", "fleet", "--poll", "5s", "--known-hosts")
    plane.must(*fleet, gitea.known_hosts_for(gitea.key("other")), "--ssh-key", gitea.deploy_key())
    code, out, _ = plane.tool("sources", "sync", "fleet")
    check(code == 1 and "host key" in out, out)
    plane.must(*fleet, gitea.known_hosts)
    # The host keys are kept, like the deploy key.
    plane.must(*fleet[:-1])
    for revision in (1, 2):
        if revision > 1:
            gitea.push({"fleet/edge.yaml": PIPELINE.replace("logs:", "traces: {receivers: [nop], exporters: [nop]}, logs:")})

        def first_stage(revision=revision):
            found = plane.api("GET", "/api/v1/assignments")["items"]
            return next((it for it in found if it["revision"] == revision and it["stage"]["phase"] == "awaiting approval"), None)

        assignment = wait_for("the first stage", first_stage, 120, pause=0.3)
        equal(assignment["progress"]["applied"], 1, "agents of the first stage")
        plane.api("POST", f"/api/v1/assignments/{assignment['id']}/approve")
        wait_for("the rollout", lambda: plane.api("GET", "/api/v1/sources/fleet")["state"] == "synced", 120, pause=0.3)
    equal([it["config"]["revision"] for it in plane.agents()], [2, 2], "revisions of the agents")


@full_only
def test_only_a_commit_that_is_green_on_gitea_deploys_and_a_bad_one_says_that_it_rolled_back(world):
    ground = OneHost(world)
    plane, gitea = ground.plane, Gitea(ground)

    def until_status(commit, description):
        def probe():
            return next((it for it in gitea.statuses(commit, "muster/shop")[-1:] if it["description"] == description), None)

        return wait_for(f"the status {description}", probe, 240, pause=1)

    red = gitea.push({"compose.yaml": APP, "Dockerfile": DOCKERFILE, "index.html": "red"})
    # Wherever Gitea puts the failure, more than one page has to be read.
    for number in range(55):
        gitea.report(red, f"test {number}", "failure" if number == 0 else "success")
    command = ("sources", "set", "shop", gitea.url, "--git-ca", gitea.ca, "--poll", "5s", "--forge-token-file", "-", "--wait-for-ci")
    code, _, error = plane.tool(*command, text=gitea.token)
    check(code != 0 and "write:repository" in error, error)
    plane.tool(*command, text=gitea.new_token("forge", "write:repository"))
    source = until(plane, "shop", red, "waiting")
    equal((source["phase"], len(source["checks"]), plane.table("deployments", "list")), ("CI failed", 55, []), "a red commit")
    check("--acme" in source["hook_warning"], source)

    green = gitea.push({"index.html": "green"})
    gitea.report(green, "test", "success")
    status = until_status(green, "Deployed")
    check(status["status"] == "success" and "/deployments/" in status["target_url"], status)
    equal(ground.page(8080), "green", "the page")

    bad = gitea.push({"Dockerfile": DOCKERFILE + 'ENTRYPOINT ["false"]\n'})
    gitea.report(bad, "test", "success")
    equal(until_status(bad, "Rolled back")["status"], "failure", "the bad commit's status")
    equal(ground.page(8080), "green", "the page after the rollback")


@full_only
def test_a_redeployment_reuses_the_built_image_and_restart_stop_and_start_keep_the_data(world):
    ground = OneHost(world)
    plane = ground.plane
    plane.must("env", "set", "shop", "GREETING=hello", "--no-deploy")
    app = f"name: shop\n{APP}    environment: {{GREETING: '${{GREETING:?}}'}}\n"
    context = {"Dockerfile": DOCKERFILE + "VOLUME /data\n", "index.html": "one", ".dockerignore": "compose.yaml\n.env\n"}
    plane.deployed("shop", app, context)
    ground.inside("shop", "web", "touch", "/data/kept")
    shutil.rmtree(world.folder / "shop")

    value = 'a "b" $c \\n\n#d'
    plan = plane.must("projects", "redeploy", "shop", "--set", f"GREETING={value}", "--dry-run", "-o", "json")
    equal(json.loads(plan)["services"][0]["changes"], ["new value for GREETING"], "the plan")
    plane.must("projects", "redeploy", "shop", "--set", f"GREETING={value}", "--yes")
    equal(len(plane.table("builds", "list")), 1, "builds")
    for verb in ("restart", "stop", "start"):
        plane.must("services", verb, "shop/web", "--yes")
    ground.inside("shop", "web", "test", "-e", "/data/kept")

    plane.must("projects", "export", "shop", "shop")
    plane.must("env", "unset", "shop", "GREETING", "--no-deploy")
    for name, text in context.items():
        (world.folder / "shop" / name).write_text(text)
    plan = plane.must("diff", "-f", "shop/compose.yaml")
    check("up to date" in plan, f"the exported files are not what runs: {plan}")
