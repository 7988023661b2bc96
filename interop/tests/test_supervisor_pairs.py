"""`muster supervisor` on Muster's server: a failure holds only for the build and configuration that failed."""

import base64
import json
import socket
import urllib.parse

from client_harness import run
from muster import Muster
from supervised import NO_METRICS, Pipeline, script, start_supervisor
from world import BIN, check, equal, wait_for

PAUSE = {"soak_seconds": 0, "on_failure": "pause"}
EDGE = "service.name=edge"


class Edge:
    """A machine whose own Collector rejects the revisions named new-*. The packaged one rejects those named old-*."""

    def __init__(self, world):
        self.world, self.server, self.pipeline = world, Muster(world), Pipeline(world.folder)
        run(world.folder, "minisign -G -W -p key.pub -s key")
        self.settings = world.folder / "supervisor.yaml"
        self.settings.write_text(json.dumps({
            "server": {"endpoint": self.server.url("ws"), "headers": {"Authorization": f"Bearer {self.server.enrolment}"}},
            "capabilities": {"accepts_remote_config": True, "accepts_packages": True},
            "agent": {
                "executable": self.collector("otelcol", "local", rejects="new"), "config_files": [NO_METRICS],
                "config_apply_timeout": "1s", "package": {"public_keys": [(world.folder / "key.pub").read_text()]},
                "description": {"identifying_attributes": {"service.name": "edge"}},
            },
            "storage": {"directory": str(world.folder / "storage")},
        }))

    def collector(self, name, build, rejects):
        return script(self.world.folder / name, f"""
[ "$1" = validate ] && grep -q 'revision: .\\?{rejects}-' "$3" && echo 'unknown key' >&2 && exit 1
BUILD={build} exec {BIN / "collector"} "$@"
""")

    def files(self, name, **changes):
        return [{"name": "a.yaml", "body": json.dumps(self.pipeline.config(name + "-${env:BUILD}", **changes))}]

    def assign(self, config):
        new = {"config": config, "selector": EDGE, "batch_percent": 100, "strategy": PAUSE}
        return "/api/v1/assignments/" + self.server.api("POST", "/api/v1/assignments", new)["id"]

    def upload(self):
        self.collector("package", "packaged", rejects="old")
        run(self.world.folder, "minisign -S -s key -m package")
        signature = base64.b64encode((self.world.folder / "package.minisig").read_bytes())
        link = self.server.link()
        path = "/api/v1/packages/otelcol/versions/2?" + urllib.parse.urlencode({"signature": signature})
        link.request("PUT", path, (self.world.folder / "package").read_bytes(), {"authorization": f"Bearer {self.server.token}"})
        equal(link.getresponse().status, 200, "the upload")
        link.close()

    def until_config(self, state):
        return self.server.until("edge", state, lambda agent: agent["config"]["state"] == state, 60)

    def until_rollout(self, path, state):
        wait_for(f"the rollout to be {state}", lambda: self.server.api("GET", path)["state"] == state, 60)


def test_a_retry_applies_a_revision_whose_port_was_freed(world):
    edge = Edge(world)
    start_supervisor(world, edge.settings)
    edge.server.until("edge", "to connect", lambda agent: agent["healthy"], 60)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        extension = {"health_check": {"endpoint": f"127.0.0.1:{taken.getsockname()[1]}"}}
        files = edge.files("old", extensions=extension, service={"extensions": ["health_check"]})
        edge.server.api("POST", "/api/v1/configs", {"name": "edge", "files": files})
        rollout = edge.assign("edge")
        edge.until_rollout(rollout, "paused")
        edge.until_config("failed")
    edge.server.api("POST", f"{rollout}/retry", {})
    edge.until_config("in sync")
    edge.pipeline.delivers("old-local")
    check(edge.server.api("GET", rollout)["state"] != "paused", "the old failure does not stop the retry")


def test_a_new_machine_gets_both_halves_and_a_refused_uninstall_follows_its_configuration(world):
    edge = Edge(world)
    edge.server.api("POST", "/api/v1/configs", {"name": "edge", "files": edge.files("new")})
    edge.upload()
    config, package = edge.assign("edge"), edge.assign("package/otelcol")
    supervisor = start_supervisor(world, edge.settings)
    uid = edge.until_config("in sync")["instance_uid"]
    edge.pipeline.delivers("new-packaged")
    edge.until_rollout(package, "done")

    edge.server.api("DELETE", f"{package}?clear=true")
    wait_for("the refusal", lambda: "uninstall failed" in json.dumps(edge.server.api("GET", f"{package}/agents")), 60)
    edge.server.api("POST", "/api/v1/configs/edge/revisions", {"files": edge.files("old")})
    edge.server.api("POST", f"{config}/revision", {"revision": 2})
    wait_for("the end of the package's rollout", lambda: edge.server.call("GET", package, token=edge.server.token)[0] == 404, 60)
    edge.pipeline.delivers("old-local")

    supervisor.stop()
    start_supervisor(world, edge.settings)
    edge.pipeline.delivers("old-local")
    equal(edge.until_config("in sync")["instance_uid"], uid, "the agent")
