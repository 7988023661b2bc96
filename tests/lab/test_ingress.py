"""Domains on real hosts: certificates from pebble, their renewal, and updates under load."""

import contextlib
import ssl
from collections.abc import Iterator

import sockets
import wire
from cluster import Cluster
from pebble import Pebble, Visitor, self_signed
from plane import AGENT
from world import World, check, equal, full_only, starts_first, wait_for

NAME = "shop.test"
# The server dies on SIGTERM with its open requests, and /cgi-bin/slow outlasts the fixed drain delay.
APP = """
services:
  web:
    image: lab/web:{version}
    init: true
    scale: {replicas}
    configs: [{{source: slow, target: /www/cgi-bin/slow, mode: 0755}}]
    x-muster: {{domains: shop.test, placement: {{spread: host}}}}
  db: {{image: 'lab/web:v1', x-muster: {{placement: {{host: h1}}}}}}
configs:
  slow:
    content: |
      #!/bin/sh
      sleep 5; printf 'content-type: text/plain\\r\\n\\r\\ndone'
"""


def deploy(cluster: Cluster, version: str) -> None:
    cluster.plane.deployed(
        "shop", APP.format(version=version, replicas=len(cluster.hosts))
    )


@contextlib.contextmanager
def lossless_load(cluster: Cluster, ca: Pebble) -> Iterator[None]:
    """Sends GETs to every host, and slow POSTs, while the body updates the app to v2."""
    quick = [
        Visitor(cluster, ca.trust, host, NAME).until("v1").start()
        for host in cluster.hosts
    ]
    slow = []
    for _ in range(4):
        slow.append(
            Visitor(cluster, ca.trust, cluster.hosts[-1], NAME).start(
                "/cgi-bin/slow", "POST"
            )
        )
        quick[0].until_more(30)
    yield
    for visitor in slow:
        visitor.stopping.set()
    for visitor in quick:
        equal(visitor.finish(), {"v1", "v2"}, "answers during the update")
    for visitor in slow:
        equal(visitor.finish(), {"done"}, "answers to slow POSTs during the update")


@full_only
@starts_first
def test_h54_one_host_gets_a_certificate_once_dns_is_right_and_updates_without_loss(
    world: World,
) -> None:
    cluster = Cluster(world, 1)
    ca, plane, [host] = Pebble(cluster), cluster.plane, cluster.hosts
    file = plane.files("shop", APP.format(version="v1", replicas=1), {})

    def until_port_refused(*, refused: bool) -> None:
        host.run(
            "systemctl", "restart", AGENT
        )  # reports at once instead of within 30 s
        wait_for(
            "the plan",
            lambda: (
                (
                    "listens on port 443"
                    in str(plane.tool("diff", "-p", "shop", "-f", str(file)))
                )
                == refused
            ),
            pause=0.3,
        )

    with sockets.listen(host.netns, 443):
        until_port_refused(refused=True)
    until_port_refused(refused=False)
    ca.point(NAME, wire.CLIENT)
    deploy(cluster, "v1")
    ca.until_domain(NAME, "failed")
    listed = plane.must("domains", "list")
    check("DNS points to another address" in listed and host.ip in listed, listed)
    equal(ca.orders(), 0, "orders while DNS is wrong")
    ca.point(NAME, host.ip)
    plane.tool("domains", "retry", NAME)  # refused if the automatic retry came first
    ca.until_domain(NAME, "valid")

    cert, key = self_signed(world.folder, "own", "DNS:*.own.test")
    plane.must("ingress", "certificates", "upload", cert, key)
    plane.must("domains", "add", "*.own.test", "shop/web")
    plane.must(
        "domains", "add", "plain.test/app", "shop/web", "--no-https", "--strip-path"
    )
    with lossless_load(cluster, ca):
        deploy(cluster, "v2")
    page = cluster.inside(
        "shop",
        "web",
        "wget",
        "-qO-",
        "--header",
        "Host: plain.test",
        f"http://{host.ip}/app",
    )
    equal(page.strip(), "v2", "a container's request to its own host's ingress")

    visitor = Visitor(
        cluster, ssl.create_default_context(cafile=cert), host, "a.own.test"
    ).start()
    host.kill_unit(AGENT, stay=True)
    visitor.until_more(10)
    host.start_unit(AGENT)
    wait_for(
        "request counts",
        lambda: plane.api("GET", "/api/v1/ingress")["traffic"][0]["requests"] > 0,
        pause=0.3,
    )
    visitor.until_more(10)
    equal(visitor.finish(), {"v2"}, "answers while the agent restarts")
    host.run("grep", "-q", '"service":"shop/web"', "/var/lib/5050/access.log")
    plane.must("domains", "rm", "*.own.test", "--yes")
    wait_for("the route to go", lambda: "404" in visitor.ask())
    equal(ca.orders(), 1, "orders")


@full_only
def test_certificates_are_renewed_and_a_new_primary_takes_over(world: World) -> None:
    cluster = Cluster(world, 2, flags=["--host-offline-after", "10s"])
    ca, (first, second) = Pebble(cluster, lifetime=30), cluster.hosts
    ca.point(NAME, second.ip)
    deploy(cluster, "v1")

    def served() -> bytes | None:
        return Visitor(cluster, ca.trust, second, NAME).until("v1").certificate

    issued = served()
    wait_for("a renewal", lambda: served() != issued, 90, pause=1)
    first.kill()
    renewed = served()
    cluster.plane.until_host(first.name, "offline", 150)
    wait_for("a renewal by the new primary", lambda: served() != renewed, 90, pause=1)
    equal(
        [
            it["name"]
            for it in cluster.plane.api("GET", "/api/v1/ingress")["hosts"]
            if it["primary"]
        ],
        [second.name],
        "primary",
    )

    # Without the check, the CA's own reason is shown and its limits apply.
    cluster.plane.must("ingress", "set", "--dns-check", "false")
    ca.point("lost.test", wire.CLIENT)
    cluster.plane.must("domains", "add", "lost.test", "shop/web")
    error = ca.until_domain("lost.test", "failed")["error"]
    check("the CA cannot connect" in error, error)
    check(
        "rate limits" in cluster.plane.tool("domains", "retry", "lost.test")[2],
        "a retry must be refused",
    )


@full_only
def test_an_order_that_fails_behind_ufw_names_it(world: World) -> None:
    cluster = Cluster(world, 1)
    ca, [host] = Pebble(cluster), cluster.hosts
    host.run("sh", "-c", "ufw allow 443/tcp && ufw --force enable")
    ca.point(NAME, host.ip)
    deploy(cluster, "v1")
    fix = "blocks port 80; run `ufw allow 80/tcp`"
    wait_for("the reason", lambda: fix in cluster.plane.must("domains", "list"), 200, pause=1)
