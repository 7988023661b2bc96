"""The upgrade trial's app from Gitea: a database, uploads, and an open pull request whose preview has masked data."""

import json

from cluster import Cluster
from continuous import PATIENCE
from gitea import USER, Gitea
from installation import say, web
from test_git_sources import until
from visitor import until_status
from world import check, equal, wait_for

PRODUCTION, PREVIEW = "forum", "forum--preview-1"
PREVIEW_DOMAIN = "pr-1.forum.test"
PULL_REQUESTS = f"/repos/{USER}/shop/pulls"
EMAIL, MASKED_EMAIL = "ann@customer.test", "user1@masked.test"
MASK = """PGPASSWORD=$$POSTGRES_PASSWORD psql -h db -U postgres -c "UPDATE users SET email = 'user' || id || '@masked.test'" """


def files(version: str) -> dict[str, str]:
    front = web(version, {"domains": [{"name": "forum.test", "port": 80, "https": False}]}, volumes=["uploads:/uploads"])
    database = {
        "image": "lab/postgres:15",
        "environment": {"POSTGRES_PASSWORD": "${KEY:?}"},
        "healthcheck": {"test": ["CMD", "pg_isready", "-h", "127.0.0.1"], "interval": "3s", "start_period": "120s"},
        "volumes": ["data:/var/lib/postgresql/data"],
        "x-muster": {"jobs": {"mask": {"command": ["sh", "-c", MASK]}}},
    }
    return {"compose.yaml": json.dumps({"services": {"web": front, "db": database}, "volumes": {"data": {}, "uploads": {}}})}


class Forum:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.plane = cluster.plane
        self.gitea = Gitea(cluster)
        self.version = "v1"
        self.deploy_production()
        self.sql(PRODUCTION, f"CREATE TABLE users AS SELECT 1 AS id, '{EMAIL}'::text AS email")

        commit = self.push_other_version("change")
        self.gitea.api(PULL_REQUESTS, {"title": "Change", "head": "change", "base": "main"})
        self.until_preview(commit)
        # Its containers would count among those that the upgrade must keep.
        wait_for("the removal of the masking copy", self.has_no_copy, PATIENCE, pause=1)
        [preview] = self.plane.api("GET", "/api/v1/previews")["items"]
        self.login = f"{preview['data']['user']}:{preview['data']['password']}"
        self.sql(PREVIEW, "INSERT INTO users VALUES (2, 'reviewer')")
        self.check_preview()

    def deploy_production(self) -> None:
        self.plane.must("env", "set", PRODUCTION, "KEY=production", "--no-deploy")
        commit = self.gitea.push(files(self.version))
        flags = ("--git-ca", self.gitea.ca, "--forge-token-file", "-", "--previews", "pr-{number}.forum.test", "--preview-masking-job", "db/mask")
        token = self.gitea.new_token("forge", "write:repository", "write:issue")
        saved = json.loads(self.plane.must("sources", "set", PRODUCTION, self.gitea.url, *flags, "-o", "json", text=token))
        self.gitea.add_hook(saved["source"]["hook_url"], saved["secret"])
        self.plane.must("env", "set", PRODUCTION, "--previews", "KEY=preview")
        until(self.plane, PRODUCTION, commit, "synced")

    def has_no_copy(self) -> bool:
        return all(".copy-" not in host.run("docker", "volume", "ls")[1] for host in self.cluster.hosts)

    def sql(self, project: str, statement: str) -> str:
        return self.cluster.inside(project, "db", "psql", "-U", "postgres", "-Atc", statement).strip()

    def write_upload(self, text: str) -> None:
        self.cluster.inside(PRODUCTION, "web", "sh", "-c", f"echo {text} >/uploads/avatar")

    def check_data(self, upload: str) -> None:
        equal(self.cluster.inside(PRODUCTION, "web", "cat", "/uploads/avatar").strip(), upload, "the upload")
        equal(self.sql(PRODUCTION, "SELECT email FROM users"), EMAIL, "production's rows")

    def push_other_version(self, branch: str) -> str:
        self.version = "v2" if self.version == "v1" else "v1"
        # A pull request that undoes its own change would get no preview.
        return self.gitea.push(files(self.version) | {"README.md": "A forum.\n"}, branch)

    def until_preview(self, commit: str) -> None:
        def is_announced() -> bool:
            comments = self.gitea.api(f"/repos/{USER}/shop/issues/1/comments")
            check(any(f"{commit[:12]} is ready" in it["body"] for it in comments), str(self.plane.tool("previews", "show", PREVIEW)))
            return True

        wait_for("the preview's comment", is_announced, PATIENCE, pause=2)

    def check_preview(self) -> None:
        """It keeps its first login, and the row that a reviewer wrote."""
        host = self.cluster.host_of(PREVIEW, "web")
        until_status(host, PREVIEW_DOMAIN, 401)
        equal(until_status(host, PREVIEW_DOMAIN, 200, self.login).strip(), self.version, "the preview's page")
        equal(self.sql(PREVIEW, "SELECT email FROM users ORDER BY id").split(), [MASKED_EMAIL, "reviewer"], "the preview's rows")

    def update_preview(self) -> None:
        self.check_preview()
        self.until_preview(self.push_other_version("change"))
        self.check_preview()
        say("the old release's preview has followed a push, with its login and its rows")

    def close_and_push(self) -> None:
        self.gitea.api(f"{PULL_REQUESTS}/1", {"state": "closed"}, "PATCH")
        wait_for("the preview's end", lambda: not self.plane.api("GET", "/api/v1/previews")["items"], PATIENCE, pause=1)
        wait_for("its containers to go", lambda: not self.cluster.running(PREVIEW, "db"), PATIENCE, pause=1)
        self.version = "v2"
        until(self.plane, PRODUCTION, self.gitea.push(files(self.version) | {"README.md": "A good forum.\n"}), "synced")
        equal(until_status(self.cluster.host_of(PRODUCTION, "web"), "forum.test", 200).strip(), self.version, "production's page")
        say("the preview has ended with its pull request, and production has followed a push")
