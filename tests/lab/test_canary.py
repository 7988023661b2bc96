"""Releases gated on real traffic, through the ingress of the service's host and of another."""

import collections
import concurrent.futures
import itertools

import go_images
from cluster import Cluster
from world import check, equal, full_only, starts_first, wait_for

APP = """
services:
  web:
    image: lab/traced:1
    environment: {{VERSION: {}, FAIL_EVERY: {}, OTEL_TRACES_SAMPLER: always_off}}
    x-muster:
      placement: {{host: h1}}
      health: {{http: {{port: 80, path: /healthz}}, interval: 1s}}
      domains: {{name: shop.test, port: 80, https: false}}
      canary: {}
"""


def under_load(cluster, action):
    """The result of an action, and the responses that both hosts gave meanwhile."""
    answers, hosts = collections.Counter(), itertools.cycle(cluster.hosts)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(action)
        while not concurrent.futures.wait([running], 0.005).done:
            answers[cluster.get(next(hosts), "shop.test")] += 1
    return running.result(), answers


@full_only
@starts_first
def test_canary_a_healthy_release_that_fails_one_request_in_five_is_rolled_back_and_a_good_one_passes(world):
    cluster = Cluster(world, 2)
    plane, (h1, h2) = cluster.plane, cluster.hosts
    go_images.load(world, [h1], "tracedapp")
    plane.deployed("shop", APP.format("v1", 0, "true"))
    wait_for("both ingress hosts", lambda: cluster.get(h1, "shop.test") == cluster.get(h2, "shop.test") == (200, "v1"), 90, 0.2)
    old = cluster.one("shop", "web")[1]["Id"]

    (code, said), answers = under_load(cluster, lambda: plane.deploy("shop", APP.format("v2", 5, "true"), seconds=300))
    check(code == 1 and "canary stage 1 of 3 (5%) failed" in said, f"the bad release ended with {code}: {said}")
    equal(set(answers), {(200, "v1"), (200, "v2"), (500, "v2")}, "the responses")
    check(answers[500, "v2"] < 0.02 * answers.total(), f"too many requests failed: {answers}")
    wait_for("only the old container", lambda: cluster.one("shop", "web")[1]["Id"] == old)

    def approve_after_a_restart():
        # Latency on a shared machine is not this test's subject.
        options = "{stages: [30, 60], soak: 2s, approval: first, max_latency_increase: 100000%}"
        plane.must("deploy", "-f", plane.files("shop", APP.format("v3", 0, options), {}), "--yes", "--no-wait")
        wait_for("the first stage", lambda: "awaiting approval" in plane.must("deployments", "show", "3"), 120, 0.5)
        plane.restart()
        plane.must("deployments", "approve", "3", "--yes")
        return plane.must("deployments", "show", "3", "--wait")

    said, answers = under_load(cluster, approve_after_a_restart)
    check("the canary passed" in said, said)
    equal(set(answers), {(200, "v1"), (200, "v3")}, "the responses during a good release")
    equal({cluster.get(host, "shop.test") for host in (h1, h2) * 10}, {(200, "v3")}, "the responses afterwards")
