"""Pre-deploy, cron and one-off jobs on a real engine."""

from grounds import OneHost, on_each_engine
from plane import AGENT
from world import check, equal, full_only, wait_for


def project(version=1, migrate="echo migrated >>/data/runs", more=""):
    return f"""services:
  app:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    environment: {{VERSION: "{version}"}}
    healthcheck: {{test: [CMD, "true"], interval: 3s}}
    volumes: ["data:/data", "/scratch"]
    x-muster:
      singleton: true
      jobs:
        migrate: {{pre_deploy: true, command: [sh, -c, "{migrate}"]}}
{more}volumes: {{data: {{}}}}
"""


def ended(plane, run):
    return wait_for("the run to end", lambda: (it := plane.api("GET", f"/api/v1/tasks/{run}"))["finished_at"] and it, 120, pause=0.2)


@full_only
@on_each_engine
def test_req_2_req_12_h17_jobs_run_once_across_restarts_and_a_failed_migration_stops_the_deployment(world, engine):
    one = OneHost(world, engine)
    plane, host = one.plane, one.host
    plane.deployed("shop", project())
    volumes = host.run("docker", "volume", "ls", "-q")[1]
    serving = one.one("shop", "app")["Id"]
    code, said = plane.deploy("shop", project(2, "echo no such table; exit 3"))
    check(code == 1 and "pre-deploy job migrate failed: it exited with code 3" in said and "no such table" in said, said)
    equal(one.one("shop", "app")["Id"], serving, "the container after a failed migration")

    code, out, err = plane.tool("jobs", "run", "shop/app", "--", "sh", "-c", "echo $VERSION; exit 7")
    check((code, out) == (1, "1\n") and "exited with code 7" in err, f"{code} {out} {err}")

    # The job ends while agent and server are down, and both then see its request again.
    script = "echo once >>/data/runs; echo before; until test -e /data/go; do sleep 0.1; done; echo after"
    run = plane.must("jobs", "run", "shop/app", "--detach", "--", "sh", "-c", script).strip()
    wait_for("the first line", lambda: "before" in plane.must("jobs", "logs", run), 60, pause=0.2)
    host.kill_unit(AGENT, stay=True)
    plane.kill()
    host.run("docker", "exec", serving, "touch", "/data/go")
    wait_for("the job's container to exit", lambda: len(one.ours("shop")) == 1, 60)
    plane.start()
    host.start_unit(AGENT)
    equal([ended(plane, run)[key] for key in ("state", "exit_code")], ["succeeded", 0], "the run")
    equal(plane.must("jobs", "logs", run), "before\nafter\n", "its output")

    code, _, err = plane.tool("jobs", "run", "shop/app", "--timeout", "1s", "--", "sleep", "36000")
    check(code == 1 and "exceeded its timeout" in err, err)
    run = plane.must("jobs", "run", "shop/app", "--detach", "--", "sh", "-c", "echo up; sleep 36000").strip()
    wait_for("the job to start", lambda: "up" in plane.must("jobs", "logs", run), 60, pause=0.2)
    plane.must("jobs", "cancel", run)
    equal(ended(plane, run)["state"], "cancelled", "the run")
    wait_for("job containers to be removed", lambda: len(one.ours("shop", running=False)) == 1, 60)
    wait_for("their anonymous volumes to be removed", lambda: set(host.run("docker", "volume", "ls", "-q")[1].split()) <= set(volumes.split()), 150, pause=0.5)

    # Adding a cron job replaces no replica, so it runs no migration.
    plane.deployed("shop", project(more="        tick: {schedule: '*/2 * * * * *', command: [echo, tock]}\n"))
    done = wait_for("a cron run", lambda: [it for it in plane.table("jobs", "history", "shop/app/tick") if it["state"] == "succeeded"], 60, pause=0.5)
    equal((done[0]["kind"], plane.must("jobs", "logs", done[0]["id"])), ("cron", "tock\n"), "the cron run")
    equal(host.run("docker", "exec", serving, "cat", "/data/runs")[1].split(), ["migrated", "once"], "what ran")

    run = plane.must("jobs", "run", "shop/app", "--detach", "--", "sh", "-c", "echo up; sleep 36000").strip()
    wait_for("the job to start", lambda: "up" in plane.must("jobs", "logs", run), 60, pause=0.2)
    plane.must("projects", "rm", "shop", "--yes")
    equal(ended(plane, run)["state"], "cancelled", "a run of a removed project")
