"""The parts of a release's fixtures that depend on who may reach what: a production with a login, its preview with masked data,
its staging, and a database with a published port."""

import json
from typing import Any

import projects
from gitea import USER, Gitea
from grounds import OneHost
from machines import Host
from plane import Plane
from test_git_sources import until
from visitor import until_status
from world import check, wait_for

Json = dict[str, Any]
PRODUCTION, PREVIEW, STAGING = "forum", "forum--preview-1", "forum-staging"
LOGIN = "ann:open sesame"
FORUM = f"""services:
  web:
    image: lab/web:v1
    environment: {{KEY: "${{KEY:?}}"}}
    ports: ["8090:80"]
    x-muster: {{domains: [{{name: forum.test, port: 80, https: false}}]}}
{projects.WELL}
  db:
    image: lab/postgres:15
    environment: {{POSTGRES_PASSWORD: "${{KEY:?}}"}}
    healthcheck: {{test: [CMD, pg_isready, -h, 127.0.0.1], interval: 500ms, start_period: 60s}}
    volumes: ["data:/var/lib/postgresql/data"]
    x-muster:
      jobs:
        mask:
          command: [sh, -c, 'PGPASSWORD=$$POSTGRES_PASSWORD psql -h db -U postgres -c "UPDATE users SET email = id"']
volumes: {{data: }}
"""
# The lab's PostgreSQL image differs between machines, and a release pins its image's ID. So this one has only the name.
OPEN_IMAGE = "lab/postgres:17"
OPEN_DATABASE = f"""services:
  db:
    image: {OPEN_IMAGE}
    command: [httpd, -f, -p, "5432", -h, /www]
    stop_signal: SIGKILL
    healthcheck: {{test: [CMD, pidof, httpd], interval: 1s}}
    ports: ["5432:5432"]
    volumes: ["data:/var/lib/postgresql/data"]
volumes: {{data: }}
"""


def tag_open_image(host: Host) -> None:
    host.run("docker", "tag", "lab/web:v1", OPEN_IMAGE)


def describe(plane: Plane) -> Json:
    """What an upgrade must keep of the preview."""
    [preview] = plane.api("GET", "/api/v1/previews")["items"]
    data = {field: (preview["data"] or {}).get(field) for field in ("is_masked", "masking_task", "taken_at")}
    return {field: preview[field] for field in ("name", "parent", "request", "is_fork", "url", "ended", "missing_variables")} | data


def record_open_database(ground: OneHost) -> None:
    tag_open_image(ground.host)
    ground.plane.deployed("open", OPEN_DATABASE)
    until_status(ground.host, "open.test:5432", 200)


def record(ground: OneHost) -> Json:
    """Needs the lab's PostgreSQL image, and leaves no replica of it. Returns what the tests expect."""
    plane, gitea = ground.plane, Gitea(ground)
    plane.must("env", "set", PRODUCTION, "KEY=production", "--no-deploy")
    commit = gitea.push({"compose.yaml": FORUM})
    flags = ("--git-ca", gitea.ca, "--forge-token-file", "-", "--previews", "pr-{number}.forum.test", "--preview-masking-job", "db/mask")
    token = gitea.new_token("forge", "write:repository", "write:issue")
    saved = json.loads(plane.must("sources", "set", PRODUCTION, gitea.url, *flags, "-o", "json", text=token))
    gitea.add_hook(saved["source"]["hook_url"], saved["secret"])
    plane.must("env", "set", PRODUCTION, "--previews", "KEY=preview")
    until(plane, PRODUCTION, commit, "synced")
    user, password = LOGIN.split(":")
    plane.must("domains", "rules", "set", "forum.test", "--basic-auth", user, text=password)
    ground.inside(PRODUCTION, "db", "psql", "-U", "postgres", "-c", "CREATE TABLE users AS SELECT 1 AS id, 'ann@example.com'::text AS email")

    commit = gitea.push({"README.md": "A forum.\n"}, "change")
    plane.must("sources", "stage", PRODUCTION, "--branch", "change", "--domain", "staging.forum.test", "--set", "KEY=staging")
    until(plane, STAGING, commit, "synced")
    gitea.api(f"/repos/{USER}/shop/pulls", {"title": "Change", "head": "change", "base": "main"})

    def is_announced() -> bool:
        comments = gitea.api(f"/repos/{USER}/shop/issues/1/comments")
        check(any("is ready" in it["body"] for it in comments), str(plane.tool("previews", "show", PREVIEW)))
        return any(it["status"] == "success" for it in gitea.statuses(commit, f"muster/{PRODUCTION}/preview"))

    wait_for("the preview's comment and status", is_announced, 300, pause=1)
    for project in (PRODUCTION, PREVIEW, STAGING):
        plane.must("services", "scale", f"{project}/db=0", "--yes")
    wait_for("the removal of the masking copy", lambda: ".copy-" not in ground.host.run("docker", "volume", "ls")[1], 120, pause=1)
    data = plane.api("GET", "/api/v1/previews")["items"][0]["data"]
    return {"preview": describe(plane), "login": f"{data['user']}:{data['password']}"}
