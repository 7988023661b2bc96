"""An app's releases: images that Docker pushes to the built-in registry, and canaries on the traffic of two ingress hosts."""

import collections
import concurrent.futures
import itertools

import go_images
from cluster import Cluster
from grounds import ENGINES
from journey import follow
from plane import join
from world import check, equal, full_only, wait_for

SHOP = """services:
  web:
    image: {}
    stop_grace_period: 0s
    x-muster: {{domains: {{name: shop.test, port: 80, https: false}}}}
"""
API = """services:
  web:
    image: lab/traced:1
    environment: {{VERSION: {}, FAIL_EVERY: {}, OTEL_TRACES_SAMPLER: always_off}}
    x-muster:
      placement: {{host: h1}}
      health: {{http: {{port: 80, path: /healthz}}, interval: 1s}}
      domains: {{name: api.test, port: 80, https: false}}
      canary: {}
"""


class Site(Cluster):
    """Two hosts without the shop's images, and a laptop with them."""

    def __init__(self, world):
        super().__init__(world, 3, ENGINES[-1], joined=False)
        self.laptop = self.hosts.pop()
        for host in self.hosts:
            host.run("docker", "rmi", *(f"lab/web:{tag}" for tag in ("v1", "v2", "sick", "exits")))
            join(self.plane, host)
        self.registry = self.plane.api("GET", "/api/v1/images")["address"]
        self.first_image = None

    def docker(self, *argv, **options):
        return self.laptop.run("docker", "--config", "/run/docker-config", *argv, **options)

    def push(self, version, tag, **options):
        self.docker("tag", f"lab/web:{version}", f"{self.registry}/shop/web:{tag}")
        return self.docker("push", f"{self.registry}/shop/web:{tag}", **options)

    def serves(self, domain, version):
        wait_for(f"{version} at {domain}", lambda: all(self.get(host, domain) == (200, version) for host in self.hosts), 120, pause=0.3)

    def under_load(self, action, domain="api.test"):
        """The result of an action, and the responses that both hosts gave meanwhile."""
        answers, hosts = collections.Counter(), itertools.cycle(self.hosts)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            running = pool.submit(action)
            while not concurrent.futures.wait([running], 0.005).done:
                answers[self.get(next(hosts), domain)] += 1
        return running.result(), answers


def test_journey_an_app_is_released_from_the_registry_and_by_canary(world):
    follow(
        world, Site(world),
        docker_logs_in_to_the_registry,
        pushed_images_are_deployed,
        pruning_keeps_what_releases_need,
        a_canary_that_fails_one_request_in_five_is_rolled_back,
        a_good_canary_is_approved_after_a_server_restart,
        a_restored_server_has_the_images_until_they_are_pruned,
    )


def docker_logs_in_to_the_registry(site):
    check(f'"{site.registry}"' in site.hosts[0].run("cat", "/etc/5050/agent.json")[1], "the join response lacks the registry's address")
    site.laptop.run("install", "-D", site.plane.ca, f"/etc/docker/certs.d/{site.registry}/ca.crt")
    check(site.push("v1", "stable", check=False)[0] != 0, "an anonymous push was accepted")
    token = site.plane.must("api-tokens", "create", "ci", "--role", "operator").splitlines()[0]
    site.docker("login", site.registry, "--username", "ci", "--password-stdin", text=token)


def pushed_images_are_deployed(site):
    site.push("v1", "stable")
    site.plane.deployed("shop", SHOP.format("muster.internal/shop/web:stable"))
    site.serves("shop.test", "v1")
    for tag in ("stable", "2"):
        site.push("v2", tag)
    site.plane.deployed("shop", SHOP.format(f"{site.registry}/shop/web:2"))
    site.serves("shop.test", "v2")


def pruning_keeps_what_releases_need(site):
    plane = site.plane
    site.push("sick", "unused")
    plane.must("images", "rm", "shop/web:unused", "--yes")
    check("1 manifest deleted" in plane.must("images", "prune", "--older-than", "0", "--yes"), "the unused image stayed")
    images = plane.table("images", "list")
    equal([(it["tags"], it["releases"]) for it in images], [(["2", "stable"], ["shop/web#2"]), ([], ["shop/web#1"])], "the images")
    site.first_image = f"shop/web@{images[1]['digest']}"
    code, _, err = plane.tool("images", "rm", site.first_image, "--yes")
    check(code == 1 and "release shop/web#1" in err, err)


def a_canary_that_fails_one_request_in_five_is_rolled_back(site):
    go_images.load(site.world, site.hosts[:1], "tracedapp")
    site.plane.deployed("api", API.format("v1", 0, "true"))
    site.serves("api.test", "v1")
    old = site.one("api", "web")[1]["Id"]
    (code, said), answers = site.under_load(lambda: site.plane.deploy("api", API.format("v2", 5, "true"), seconds=300))
    check(code == 1 and "canary stage 1 of 3 (5%) failed" in said, f"the bad release ended with {code}: {said}")
    equal(set(answers), {(200, "v1"), (200, "v2"), (500, "v2")}, "the responses")
    check(answers[500, "v2"] < 0.02 * answers.total(), f"too many requests failed: {answers}")
    wait_for("only the old container", lambda: site.one("api", "web")[1]["Id"] == old)


@full_only
def a_good_canary_is_approved_after_a_server_restart(site):
    plane = site.plane

    def release():
        # Latency on a shared machine is not this test's subject.
        options = "{stages: [30, 60], soak: 2s, approval: first, max_latency_increase: 100000%}"
        plane.must("deploy", "-f", plane.files("api", API.format("v3", 0, options), {}), "--yes", "--no-wait")
        number = max(it["id"] for it in plane.table("deployments", "list"))
        wait_for("the first stage", lambda: "awaiting approval" in plane.must("deployments", "show", number), 180, pause=1)
        plane.restart()
        plane.must("deployments", "approve", number, "--yes")
        return plane.must("deployments", "show", number, "--wait", seconds=300)

    said, answers = site.under_load(release)
    check("the canary passed" in said, said)
    equal(set(answers), {(200, "v1"), (200, "v3")}, "the responses during a good release")
    equal({site.get(host, "api.test") for host in site.hosts * 10}, {(200, "v3")}, "the responses afterwards")


def a_restored_server_has_the_images_until_they_are_pruned(site):
    plane, old = site.plane, f"{site.registry}/{site.first_image}"
    backup = plane.backup("server")
    plane.stop()
    plane.restore(backup)
    site.docker("image", "prune", "--all", "--force")
    equal(site.docker("run", "--rm", old, "cat", "/www/index.html")[1].splitlines()[-1], "v1", "the first release's image")
    check("1 manifest deleted" in plane.must("images", "prune", "--older-than", "0", "--keep-releases", "1", "--yes"), "the old image stayed")
    site.docker("image", "prune", "--all", "--force")
    check(site.docker("pull", old, check=False)[0] != 0, "a pruned image can be pulled")
    site.docker("pull", f"{site.registry}/shop/web:2")
