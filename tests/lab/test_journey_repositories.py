"""Apps go from repositories without a Dockerfile to their URLs, and take the next push."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import bare_apps
import base_images
import database_images
import journey
from grounds import OneHost
from package_store import Store
from pebble import Pebble, Visitor
from released_sources import GIT_ADDRESS, GIT_TOKEN, commit, git, serve_repository
from world import FULL, check, equal, starts_first, wait_for

unready = base_images.unready

PATIENCE = 400
# Each app's base image, the suffix of its packages, and its files before and after the push.
APPS = {"node": ("node:24-slim", ".tgz", bare_apps.NODE, bare_apps.NODE_V2)}
if FULL:
    APPS["django"] = ("python:3.13-slim", ".whl", bare_apps.DJANGO, bare_apps.DJANGO_V2)
NOTE = "passport"


class App:
    def __init__(self, site, name, files, next_files):
        self.site, self.plane, self.name, self.next_files = site, site.plane, name, next_files
        self.domain = f"{name}.example.com"
        self.repository = bare_apps.write(site.repositories / name, files)
        self.dockerfile = bare_apps.printed_dockerfile(self.plane, self.repository)
        bare_apps.fill(site.store, self.repository, self.dockerfile)
        git(self.repository, "init", "--initial-branch=main", "--template=")
        self.head = commit(self.repository, files)

    def visitor(self):
        return Visitor(self.site, self.site.ca.trust, self.site.host, self.domain)

    def state(self):
        answer = self.visitor().ask("/state")
        check(answer.startswith("{"), answer)
        return json.loads(answer)

    def until_deployed(self):
        """Waits for any outcome, so that a failure shows at once."""
        def probe():
            source = self.plane.api("GET", f"/api/v1/sources/{self.name}")
            check(source["commit"] == self.head and source["state"] in ("synced", "failed"), f"the source is {source}")
            return source

        source = wait_for(f"the deployment of {self.name}", probe, PATIENCE, pause=0.5)
        if source["state"] == "failed":
            logs = [self.plane.tool("builds", "logs", it["id"])[1][-3000:] for it in self.plane.table("builds", "list", self.name)]
            equal(source["reasons"], [], f"the reasons of {self.name}, after the builds {logs}")
        equal(source["state"], "synced", f"the source of {self.name}")


class Site(OneHost):
    def __init__(self, world):
        with ThreadPoolExecutor() as pool:
            # The packages download while the host boots and joins.
            layers = pool.submit(base_images.prepare, *(base for base, *_ in APPS.values()))
            super().__init__(world)
            self.ca, self.repositories = Pebble(self), serve_repository(self.plane)
            self.store = Store(world.folder / "store")
            self.store.serve(world, self.lab)
            self.apps = [App(self, name, *files) for name, (_, _, *files) in APPS.items()]
            database_images.load(self.lab, "postgres:18")
            self.host.run("docker", "tag", "lab/postgres:18", "postgres:18")
            layers.result()
        base_images.load(self.lab, *(tag for app in self.apps for tag in base_images.named_in(app.dockerfile)))


def deploy_in_the_repository_prints_an_address_that_serves_the_app(site):
    """Only the first app, so that its source takes over a project and the others' sources start with none."""
    code, out, err = site.plane.tool("deploy", "--yes", cwd=site.apps[0].repository, seconds=PATIENCE)
    address = re.search(r"web is at (\S+:\d+)", err)
    check(code == 0 and address, out + err)
    curl = site.lab.client("curl", "-sg", "--max-time", "3", f"http://{address[1]}/")
    wait_for(f"the app at {address[1]}", lambda: subprocess.run(curl, capture_output=True, text=True).stdout == "v1", pause=0.3)


def one_command_takes_each_repository_to_its_url(site):
    for app in site.apps:
        site.ca.point(app.domain, site.host.ip)
        url = "http://{}:{}/{}/.git".format(*GIT_ADDRESS, app.name)
        site.plane.must("sources", "set", app.name, url, "--domain", app.domain, "--git-token-file", "-", text=GIT_TOKEN)
    for app in site.apps:
        app.until_deployed()
        app.visitor().until("v1")
        equal(sorted(site.plane.services(app.name)), ["postgres", "web", "worker"], f"the services of {app.name}")
        check(any(APPS[app.name][1] in it for it in site.store.requests), f"the build of {app.name} installed nothing")


def the_migration_has_run_and_the_worker_finishes_a_note(site):
    for app in site.apps:
        equal(app.visitor().ask(f"/notes/{NOTE}", "POST"), "saved", f"the upload to {app.name}")
    for app in site.apps:
        wait_for(f"the worker of {app.name}", lambda app=app: app.state()["notes"] == [NOTE.upper()], pause=0.3)
        app.before = app.state()
        equal(app.before["migrations"], 1, f"the migrations of {app.name}")
        check(app.before["user"] != 0, f"{app.name} runs as root")


def a_push_fails_no_request_keeps_the_upload_and_installs_nothing(site):
    site.store.requests.clear()
    visitors = [app.visitor().start() for app in site.apps]
    for app, visitor in zip(site.apps, visitors, strict=True):
        visitor.until_more(3)
        app.head = commit(app.repository, app.next_files)
        site.plane.api("POST", f"/api/v1/sources/{app.name}/sync")
    for app, visitor in zip(site.apps, visitors, strict=True):
        app.until_deployed()
        visitor.until_more(3)
        equal(visitor.finish(), {f"v1 {NOTE}", f"v2 {NOTE}"}, f"the answers of {app.name}")
        # A package manager with a cache could install without a download, but not with the same file times.
        equal(app.state(), {**app.before, "migrations": 2}, f"the state of {app.name}")
    equal(site.store.requests, [], "requests for packages")


@starts_first
def test_journey_repositories_without_a_dockerfile_become_whole_apps(world):
    journey.follow(
        world, Site(world),
        deploy_in_the_repository_prints_an_address_that_serves_the_app,
        one_command_takes_each_repository_to_its_url,
        the_migration_has_run_and_the_worker_finishes_a_note,
        a_push_fails_no_request_keeps_the_upload_and_installs_nothing,
    )
