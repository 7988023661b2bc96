"""Signing in as a user does: Chromium and the CLI against oidc-provider and Keycloak, and TOTP."""

import base64
import hmac
import json
import re
import shutil
import signal
import socket
import subprocess
import time
import urllib.request

from high_availability import Deployment
from muster import Muster, binary
from world import CACHE, INTEROP, ROOT, check, equal, full_only, starts_first, wait_for

SECRET = "s3cret: +/%"
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def unready():
    if not (shutil.which("chromium-headless-shell") or shutil.which("chromium")):
        return "Chromium is not installed"
    if not (ROOT / "console/node_modules/playwright-core").exists():
        return "the console's packages are not installed"
    return None


class Cli:
    """The CLI with a configuration directory of its own."""

    def __init__(self, world, server, name):
        self.world, self.url = world, server.ready["console"]
        self.env = {"MUSTER_CONFIG_DIR": str(world.folder / name)}
        if server.tls:
            self.env["MUSTER_FINGERPRINT"] = server.api("GET", "/api/v1/overview")["ca_fingerprint"]

    def run(self, *words, stdin="", ok=True, env=None):
        done = subprocess.run([binary(), *words], input=stdin, env=self.env | (env or {}), capture_output=True, text=True, timeout=120)
        equal(done.returncode == 0, ok, f"success of {words}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def start(self, *words, env=None):
        return self.world.start("cli", [binary(), *words], env=self.env | (env or {}))

    def login(self, password, *flags, ok=True):
        return self.run("login", self.url, "--password-stdin", *flags, stdin=password, ok=ok)

    def whoami(self):
        me = json.loads(self.run("whoami", "-o", "json"))
        return me["user"], me["role"]


class Browser:
    def __init__(self, world):
        # On SIGTERM, Playwright closes Chromium but does not exit.
        self.child = world.start("browser", ["node", INTEROP / "node/browser.mjs"], env={"BROWSER_TIMEOUT_MS": "120000"}, stop=signal.SIGINT)

    def __call__(self, *command):
        before = len(self.child.of("reply"))
        self.child.tell(json.dumps(command))
        (reply,) = wait_for(f"the browser to {command}", lambda: self.child.of("reply")[before:], 300)
        check("error" not in reply, f"{command}: {reply}")
        return reply["value"]

    def until_projects(self, projects):
        def probe():
            status, body = self("get", "/api/v1/session/scope")
            return status == 200 and body["scope"]["projects"] == projects
        wait_for(f"the scope {projects}", probe)

    def until_signed_out(self):
        wait_for("the end of the session", lambda: self("get", "/api/v1/session")[0] == 401)
        wait_for("the sign-in page", lambda: "Sign in with Acme" in self("look")["text"])


class Provider:
    def __init__(self, world, server, **groups):
        self.child = world.start("provider", ["node", CACHE / "node/provider.mjs", redirect_uri(server)])
        self.issuer = self.child.event("ready")["issuer"]
        self.set(**groups)

    def set(self, **groups):
        before = len(self.child.of("changed"))
        self.child.tell(json.dumps(groups))
        wait_for("the provider's change", lambda: self.child.of("changed")[before:])


def redirect_uri(server):
    return server.api("GET", "/api/v1/sign-in/settings")["redirect_uri"]


def administrator(world, server):
    admin = Cli(world, server, "admin")
    admin.login(server.first["admin_password"])
    return admin


def configure(world, server, issuer, *flags):
    admin = administrator(world, server)
    admin.run("sso", "configure", "--issuer", issuer, "--client-id", "muster", "--client-secret-stdin", *flags, stdin=SECRET)
    admin.run("sso", "configure", "--label", "Acme", "--check-every", "1s")
    for team in ("shop", "blog"):
        admin.run("sso", "map", team, "--role", "operator", "--project", team)
    return admin


def gets_and_loses_a_scope(world, server, issuer, leave, *flags):
    """Ann is in the groups shop and blog, and `leave` takes her out of one."""
    browser = Browser(world)
    admin = configure(world, server, issuer, *flags)
    page = browser("signIn", f"{admin.url}/services", "ann")
    equal(page["url"], f"{admin.url}/services", f"the page after signing in: {page['text']}")
    browser.until_projects(["blog", "shop"])
    equal(browser("get", "/api/v1/users")[0], 403, "the user list")
    leave("blog")
    browser.until_projects(["shop"])
    leave("shop")
    browser.until_signed_out()
    check("none of your groups" in browser("signIn", admin.url, "ann")["text"], "a user without a group is told why")
    check("none of the user's groups gives access" in admin.run("sso", "users"), "the administrator sees why")
    return browser, admin


def with_oidc_provider(world, server):
    groups = ["shop", "blog"]
    provider = Provider(world, server, ann=groups)

    def leave(group):
        groups.remove(group)
        provider.set(ann=groups)

    return provider, *gets_and_loses_a_scope(world, server, provider.issuer, leave, "--param", "prompt=consent")


def url_shown_by(login):
    return login.line("challenge=").strip()


def finished(child):
    wait_for("the end of the command", lambda: not child.alive())
    equal(child.process.returncode, 0, "exit code")


@full_only
def test_sso_works_through_a_load_balancer_in_front_of_a_cluster(world):
    with_oidc_provider(world, Deployment(world).front)


@full_only
@starts_first
def test_sso_works_with_keycloak(world):
    server, home = Muster(world), world.folder / "keycloak"
    shutil.copytree(next((CACHE / "keycloak").glob("keycloak-*/")), home)
    mapper = {"claim.name": "groups", "full.path": "false", "id.token.claim": "true"}
    client = {
        "clientId": "muster", "secret": SECRET, "redirectUris": [redirect_uri(server)], "attributes": {"pkce.code.challenge.method": "S256"},
        "protocolMappers": [{"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper", "config": mapper}],
    }
    users = [{
        "id": name, "username": name, "enabled": True, "email": f"{name}@example.test", "firstName": name, "lastName": name,
        "groups": ["shop", "blog"], "realmRoles": ["default-roles-acme"], "credentials": [{"type": "password", "value": name}],
    } for name in ("ann", "bob")]
    realm = {"realm": "acme", "enabled": True, "clients": [client], "users": users, "groups": [{"id": it, "name": it} for it in ("shop", "blog")]}
    (home / "data/import").mkdir(parents=True)
    (home / "data/import/acme-realm.json").write_text(json.dumps(realm))
    with socket.create_server(("127.0.0.2", 0)) as probe:
        port = probe.getsockname()[1]
    command = ["sh", home / "bin/kc.sh", "start-dev", "--import-realm", "--http-host=127.0.0.2", f"--http-port={port}"]
    world.start("keycloak", command, env={"KC_BOOTSTRAP_ADMIN_USERNAME": "root", "KC_BOOTSTRAP_ADMIN_PASSWORD": "root"}).line("Listening on", 900)
    base = f"http://127.0.0.2:{port}"

    def manage(method, path, body=None):
        form = b"grant_type=password&client_id=admin-cli&username=root&password=root"
        token = json.load(DIRECT.open(f"{base}/realms/master/protocol/openid-connect/token", form, 120))["access_token"]
        headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
        DIRECT.open(urllib.request.Request(f"{base}/admin/realms/acme{path}", body, headers, method=method), timeout=120).close()

    def is_ready():
        try:
            manage("GET", "")
        except OSError:
            return False
        return True

    wait_for("Keycloak's realm", is_ready, 600, pause=1)
    browser, admin = gets_and_loses_a_scope(world, server, f"{base}/realms/acme", lambda it: manage("DELETE", f"/users/ann/groups/{it}"))
    browser("signIn", admin.url, "bob")
    browser.until_projects(["blog", "shop"])
    manage("PUT", "/users/bob", b'{"enabled": false}')
    browser.until_signed_out()


def totp(key, ahead=0):
    digest = hmac.digest(base64.b32decode(key), (int(time.time()) // 30 + ahead).to_bytes(8), "sha1")
    return f"{(int.from_bytes(digest[digest[19] & 15:][:4]) & 0x7FFFFFFF) % 10**6:06}"


def test_totp_codes_work_once_and_guessing_them_is_stopped(world):
    server = Muster(world)
    admin, other, password = administrator(world, server), Cli(world, server, "other"), server.first["admin_password"]

    def enable():
        child = admin.start("totp", "enable", "--password-stdin", "--debug")
        child.tell(password)
        key = re.search(r"secret=(\w+)", child.line("otpauth://"))[1]
        child.tell(first := totp(key))
        finished(child)
        child.stop()
        check(not any(key in line or first in line for line in child.lines if line[:1] in "<>"), "the trace hides the key")
        return key, first, re.findall(r"(?:\w{5}-){3}\w{5}", "\n".join(child.lines))

    key, first, recovery = enable()
    equal(len(recovery), 10, "recovery codes, each printed once")
    check("--code" in other.login(password, ok=False), "a password alone is not enough")
    other.login(password, "--code", first, ok=False)
    other.login("wrong password", "--code", recovery[0], ok=False)
    for code in (totp(key, ahead=1), recovery[0]):
        other.login(password, "--code", code)
        check("already used" in other.login(password, "--code", code, ok=False), "a code works once")
    check("9 recovery codes left" in admin.run("totp", "status"), "the count of recovery codes")
    for _ in range(4):
        other.login(password, "--code", "wrong", ok=False)
    check("too many attempts" in other.login(password, "--code", recovery[1], ok=False), "five failures lock the second factor")

    admin.run("totp", "reset", "admin", "--yes")
    other.login(password)
    admin.run("totp", "disable", "--code", enable()[2][0])
    enable()
    other.login(re.search(r"password +(\S+)", admin.run("admin", "reset-login", "--data-dir", server.data))[1])
