"""The app of `muster dev` on a machine with Docker. The browser tests cover it on the simulated host."""

import json

from grounds import ENGINES, lab
from muster import binary
from world import check, full_only, wait_for

NEEDS = ("dev",)


@full_only
def test_demo_app_runs_without_a_registry_and_outlives_its_bad_release(world):
    host = lab(world, 1, ENGINES[0]).host(1)
    host.run("install", binary(), "/usr/local/bin/muster")
    home = {"HOME": "/var/lib/newcomer"}
    command = ("muster", "dev", "--data-dir", "/var/lib/newcomer/dev", "--listen", "127.0.0.1:15050")

    def muster(*words):
        return host.run("muster", *words, env=home, check=False)[1]

    # The first start has no Docker, and leaves a simulated host behind.
    first = world.start("first", host.command(*command, "--ready-file", "/run/dev.json", env=home | {"DOCKER_HOST": "unix:///run/none"}))
    first.line("on a simulated host")
    muster("deployments", "show", "1", "--wait")
    host.run("kill", str(json.loads(host.run("cat", "/run/dev.json")[1])["pid"]))
    first.process.wait(60)
    world.start("dev", host.command(*command, env=home)).line("deploys to this machine")
    wait_for("the host", lambda: "online" in muster("hosts", "list"), 120)
    wait_for("the end of the simulated app", lambda: "demo-shop/web" not in muster("services", "list"), 120)
    token = json.loads(muster("api-tokens", "create", "demo", "--role", "operator", "--json"))["token"]
    for outcome in ("web: done", 'unknown CURRENCY "EURO"'):
        answer = host.run("curl", "-sX", "POST", "--oauth2-bearer", token, "http://127.0.0.1:15050/api/v1/dev/demo/app")[1]
        check('"id"' in answer, answer)
        said = muster("deployments", "show", json.loads(answer)["id"], "--wait")
        check(outcome in said, said)
        wait_for("the page", lambda: "12 EUR." in host.run("curl", "-s", "http://127.0.0.1:8480/", check=False)[1], 60)
