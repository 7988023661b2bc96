"""Gitea on the lab's wire, over HTTPS and SSH, with one private repository and a clone to push from."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import wire
from cluster import Cluster
from grounds import OneHost
from world import check, wait_for

WEB = f"https://{wire.CLIENT}:3000"
SSH_PORT = 2222
USER, PASSWORD = "dev", "password-of-the-lab"
CONFIG = f"""RUN_USER = root
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
PROTOCOL = https
HTTP_ADDR = {wire.CLIENT}
ROOT_URL = {WEB}
CERT_FILE = cert.pem
KEY_FILE = key.pem
OFFLINE_MODE = true
START_SSH_SERVER = true
BUILTIN_SSH_SERVER_USER = git
SSH_LISTEN_HOST = {wire.CLIENT}
SSH_PORT = {SSH_PORT}
SSH_SERVER_HOST_KEYS = FOLDER/host-key
SSH_CREATE_AUTHORIZED_KEYS_FILE = false
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = {wire.CLIENT}
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""


def unready() -> str | None:
    missing = [name for name in ("gitea", "git", "ssh-keygen") if not shutil.which(name)]
    return f"{', '.join(missing)} not installed; run tools/bootstrap lab" if missing else None


class Gitea:
    def __init__(self, ground: OneHost | Cluster) -> None:
        self.lab, self.folder = ground.lab, ground.world.folder / "gitea"
        self.clone, self.ca = self.folder / "clone", self.folder / "cert.pem"
        self.url, self.ssh_url = f"{WEB}/{USER}/shop.git", f"ssh://git@{wire.CLIENT}:{SSH_PORT}/{USER}/shop.git"
        self.clone.mkdir(parents=True)
        self.env = {"HOME": str(self.folder), "USER": "root", "SSL_CERT_FILE": str(ground.plane.ca), "GIT_SSL_CAINFO": str(self.ca)}
        (self.folder / "app.ini").write_text(CONFIG.replace("FOLDER", str(self.folder)))
        self._run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=gitea",
                  "-addext", f"subjectAltName=IP:{wire.CLIENT}", "-keyout", "key.pem", "-out", self.ca)
        self.known_hosts = self.known_hosts_for(self.key("host-key"))
        gitea: list[str | Path] = ["gitea", "--work-path", self.folder, "--custom-path", self.folder, "--config", self.folder / "app.ini"]
        self._run(*gitea, "migrate")
        self._run(*gitea, "admin", "user", "create", "--username", USER, "--password", PASSWORD, "--email", "dev@example.com",
                  "--must-change-password=false")
        ground.world.start("gitea", self.lab.client(*gitea, "web"), env=self.env)
        probe = self.lab.client("curl", "-sf", "--cacert", self.ca, f"{WEB}/api/healthz")
        wait_for("Gitea", lambda: subprocess.run(probe, capture_output=True, check=False).returncode == 0, 120, pause=0.3)
        self.api("/user/repos", {"name": "shop", "private": True})
        self.token = self.new_token("muster", "read:repository")
        self._run("git", "init", "-q", "-b", "main", self.clone)

    def _run(self, *argv: str | Path) -> str:
        env = {**os.environ, **self.env}
        done = subprocess.run(self.lab.client(*argv), cwd=self.folder, env=env, capture_output=True, text=True, timeout=120, check=False)
        check(done.returncode == 0, f"{argv}: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def api(self, path: str, body: dict[str, Any] | None = None, method: str | None = None) -> Any:
        options = (["--json", json.dumps(body)] if body else []) + (["-X", method] if method else [])
        return json.loads(self._run("curl", "-s", "--fail-with-body", "--cacert", self.ca, "-u", f"{USER}:{PASSWORD}",
                                    *options, f"{WEB}/api/v1{path}"))

    def new_token(self, name: str, *scopes: str) -> str:
        return str(self.api(f"/users/{USER}/tokens", {"name": name, "scopes": scopes})["sha1"])

    def report(self, commit: str, context: str, state: str) -> None:
        """Reports a check, as a CI system does."""
        self.api(f"/repos/{USER}/shop/statuses/{commit}", {"context": context, "state": state})

    def statuses(self, commit: str, context: str) -> list[dict[str, Any]]:
        """The latest is the last."""
        found = self.api(f"/repos/{USER}/shop/statuses/{commit}?limit=50&sort=highestindex")
        return sorted((status for status in found if status["context"] == context), key=lambda status: status["id"])

    def key(self, name: str) -> Path:
        """Generates an SSH key, and returns the file with its private half."""
        self._run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", name)
        return self.folder / name

    def known_hosts_for(self, key: Path) -> Path:
        file = key.with_suffix(".known")
        file.write_text(f"[{wire.CLIENT}]:{SSH_PORT} {key.with_suffix('.pub').read_text()}")
        return file

    def deploy_key(self) -> Path:
        key = self.key("deploy-key")
        self.api(f"/repos/{USER}/shop/keys", {"title": "muster", "key": key.with_suffix(".pub").read_text(), "read_only": True})
        return key

    def add_hook(self, url: str, secret: str) -> None:
        config = {"url": url, "secret": secret, "content_type": "json"}
        self.api(f"/repos/{USER}/shop/hooks", {"type": "gitea", "active": True, "events": ["push", "pull_request"], "config": config})

    def push(self, files: dict[str, str], branch: str = "main") -> str:
        """Commits these files on top of the last commit, pushes that to the branch, and returns it."""
        for name, text in files.items():
            (self.clone / name).parent.mkdir(parents=True, exist_ok=True)
            (self.clone / name).write_text(text)
        git: list[str | Path] = ["git", "-C", self.clone, "-c", "user.name=Dev", "-c", "user.email=dev@example.com"]
        self._run(*git, "add", "-A")
        self._run(*git, "commit", "-q", "-m", f"Change {', '.join(files)}")
        self._run(*git, "push", "-q", self.url.replace("//", f"//{USER}:{PASSWORD}@"), f"HEAD:refs/heads/{branch}")
        return self._run(*git, "rev-parse", "HEAD")
