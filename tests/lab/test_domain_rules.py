"""Access rules and DNS-01 on a real host: pebble issues through Knot, and oauth2-proxy approves requests."""

import base64
import hashlib
import shutil
import subprocess

import wire
from cluster import Cluster
from knot import KEY, Knot
from pebble import Pebble, Visitor
from world import FULL, World, check, equal, full_only, wait_for

APP = """
services:
  web:
    image: lab/web:{version}
    configs: [{{source: user, target: /www/cgi-bin/user, mode: 0755}}]
    x-muster: {{domains: {domains}}}
configs:
  user:
    content: |
      #!/bin/sh
      printf 'content-type: text/plain\\r\\n\\r\\nuser=%s' "$$HTTP_X_AUTH_REQUEST_USER"
"""
FOREIGN = '_acme-challenge TXT "someone-else"'


def unready() -> str | None:
    missing = [it for it in ("knotd", "pebble", *(["oauth2-proxy"] if FULL else [])) if not shutil.which(it)]
    return f"{', '.join(missing)} not installed; run tools/bootstrap lab" if missing else None


def curl(cluster: Cluster, *argv: str) -> str:
    """The response of the first host, with its head, for any name."""
    command = cluster.lab.client("curl", "-sik", "-m", "20", "--noproxy", "*", "--connect-to", f"::{cluster.hosts[0].ip}:", *argv)
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def until_response(cluster: Cluster, part: str, *argv: str) -> None:
    def probe() -> bool:
        response = curl(cluster, *argv)
        check(part in response, f"{argv}: {response}")
        return True

    wait_for(f"a response with {part!r}", probe, pause=0.2)


def use_knot(cluster: Cluster, secret: str, *flags: str) -> None:
    provider = ["--dns-provider", "rfc2136", "--dns-zone", "wild.test", "--dns-endpoint", wire.CLIENT, "--dns-key-name", KEY]
    check("rfc2136 for wild.test" in cluster.plane.must("ingress", "set", *provider, *flags, text=secret), "the provider is shown")


def test_pebble_issues_a_wildcard_through_knot_and_its_rules_outlast_a_deployment(world: World) -> None:
    cluster = Cluster(world, 1)
    plane, [host] = cluster.plane, cluster.hosts
    knot, ca = Knot(cluster, "wild.test", FOREIGN), Pebble(cluster, name_server=False)
    use_knot(cluster, knot.secret, "--dns-name-server", wire.CLIENT)
    plane.deployed("shop", APP.format(version="v1", domains="['*.wild.test', wild.test]"))
    for name in ("*.wild.test", "wild.test"):
        ca.until_domain(name, "valid")
    for name in ("any.wild.test", "wild.test"):
        Visitor(cluster, ca.trust, host, name).until("v1")
    wait_for("only our records to go", lambda: knot.txt_values() == ["someone-else"], pause=0.2)

    rules = ("domains", "rules", "set")
    plane.must(*rules, "wild.test", "--basic-auth", "ann", "--header", "X-Robots-Tag: none", text="open sesame\n")
    plane.must(*rules, "wild.test", "--basic-auth", "bob", "--allow", wire.CLIENT, text="bob's password\n")
    plane.must(*rules, "admin.wild.test", "--allow", "192.0.2.0/24")
    plane.must("domains", "add", "www.wild.test", "shop/web", "--redirect", "wild.test")
    plane.deployed("shop", APP.format(version="v2", domains="['*.wild.test', wild.test]"))
    until_response(cluster, "v2", "https://any.wild.test/")
    until_response(cluster, "location: https://wild.test/a?b", "https://www.wild.test/a?b")
    until_response(cluster, "403 Forbidden", "https://admin.wild.test/")
    until_response(cluster, "401 Unauthorized", "https://wild.test/")
    for user in ("ann:open sesame", "bob:bob's password"):
        until_response(cluster, "v2", "-u", user, "https://wild.test/")
    until_response(cluster, "x-robots-tag: none", "https://wild.test/")
    check(not any(it["warnings"] for it in plane.table("domains", "rules", "list")), "the host enforces the rules")
    plane.must("domains", "rules", "rm", "wild.test", "--yes")
    until_response(cluster, "v2", "https://wild.test/")
    equal(ca.orders(), 2, "orders")


@full_only
def test_a_wrong_tsig_secret_is_named_and_the_zones_name_servers_are_found(world: World) -> None:
    cluster = Cluster(world, 1)
    plane, resolver = cluster.plane, world.folder / "resolv.conf"
    knot, ca = Knot(cluster, "wild.test", FOREIGN), Pebble(cluster, name_server=False)
    resolver.write_text(f"nameserver {wire.CLIENT}\n")
    script = f'mount --bind {resolver} /etc/resolv.conf && exec "$@"'
    plane.command = lambda *argv: cluster.lab.client("unshare", "-m", "sh", "-c", script, "sh", plane.program, *argv)
    plane.restart()
    plane.until_host(cluster.hosts[0].name, "online")
    use_knot(cluster, base64.b64encode(b"wrong").decode())
    plane.deployed("shop", APP.format(version="v1", domains="'*.wild.test'"))
    error = ca.until_domain("*.wild.test", "failed")["error"]
    check("the TSIG secret is wrong" in error, error)
    use_knot(cluster, knot.secret)
    # Without an answer from a name server, the CA would be asked only after two minutes.
    ca.until_domain("*.wild.test", "valid", 100)
    wait_for("only our records to go", lambda: knot.txt_values() == ["someone-else"], pause=0.2)


@full_only
def test_oauth2_proxy_signs_a_user_in_and_names_her_to_the_service(world: World) -> None:
    cluster = Cluster(world, 1)
    plane, users, jar = cluster.plane, world.folder / "htpasswd", str(world.folder / "cookies")
    users.write_text("ann:{SHA}" + base64.b64encode(hashlib.sha1(b"open sesame").digest()).decode())
    plane.deployed("shop", APP.format(version="v1", domains="{name: app.test, https: false}"))
    plane.deployed("sso", "services: {auth: {image: 'lab/busybox:1', init: true, command: [sleep, '3600']}}")
    # Its sign-in form takes the users of a file, so no identity provider is contacted.
    flags = f"--http-address=0.0.0.0:4180 --htpasswd-file={users} --client-id=id --client-secret=secret --cookie-secret={'c' * 32}"
    flags += " --cookie-secure=false --reverse-proxy --set-xauthrequest --whitelist-domain=app.test --email-domain=* --upstream=static://202"
    proxy = world.start("oauth2-proxy", ["nsenter", f"--net={cluster.namespace('sso', 'auth')}", "oauth2-proxy", *flags.split()])
    plane.must("domains", "add", "app.test/oauth2", "sso/auth", "--port", "4180", "--no-https", "--inherit", "false")
    auth = ["--forward-auth", "app.test/oauth2/auth", "--copy-header", "X-Auth-Request-User", "--sign-in", "http://app.test/oauth2/sign_in"]
    plane.must("domains", "rules", "set", "app.test", *auth)

    page, forged = "http://app.test/cgi-bin/user", ["-H", "X-Auth-Request-User: root", "-H", "X_Auth_Request_User: root"]
    until_response(cluster, "401 Unauthorized", *forged, page)
    until_response(cluster, f'name="rd" value="{page}"', "-L", "-H", "Accept: text/html", page)
    for path in ("/oauth2/../cgi-bin/user", "/oauth2/%2e%2e/cgi-bin/user", "/OAUTH2/", "//cgi-bin/user", "/?/oauth2/"):
        response = curl(cluster, "--path-as-is", *forged, "-H", "X-Forwarded-Uri: /oauth2/", f"http://app.test{path}")
        check(response.split()[1] in ("400", "401"), f"{path}: {response}")
    form = ["-d", "username=ann", "--data-urlencode", "password=open sesame", "--data-urlencode", f"rd={page}"]
    until_response(cluster, "user=ann", "-L", "-c", jar, *form, "http://app.test/oauth2/sign_in")
    check(curl(cluster, "-b", jar, *forged, "-d", "a body", page).endswith("user=ann"), "the service's name for the user")
    proxy.stop()
    until_response(cluster, "the forward auth service did not answer", "-b", jar, page)
