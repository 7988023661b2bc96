"""A team's first week on one server: single sign-on, scoped roles, a CI job, and alerts by mail, chat and pager."""

import http.server
import json
import re
import threading
import urllib.parse
import urllib.request

import mail_server
import peers
import test_sign_in as sign_in
from journey import follow
from listening import HttpServer
from muster import Muster
from test_sign_in import DIRECT, Cli, finished, url_shown_by
from world import check, equal, wait_for

PAGER_KEY = "0123456789abcdef" * 2


def unready():
    return sign_in.unready() or mail_server.unready()


class Inbox(HttpServer):
    """Keeps the JSON that is posted to it, in place of Slack or PagerDuty."""

    def __init__(self, world):
        posts = self.posts = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                posts.append(json.loads(self.rfile.read(int(self.headers["content-length"]))))
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        world.later(self.shutdown)


class Team:
    def __init__(self, world):
        self.world, self.server = world, Muster(world)
        self.remote, self.local = (Cli(world, self.server, name) for name in ("remote", "local"))
        self.smtp, self.chat, self.pager = mail_server.MailServer(world, "starttls"), Inbox(world), Inbox(world)
        self.provider = self.browser = self.admin = None
        self.agents = {}

    def until_told(self, mail, chat, pager):
        """Waits until each channel has had exactly these messages. A title is given as its status and its team."""
        def short(title):
            return " ".join(re.findall(r"WARNING|RESOLVED|shop|blog", title))

        def probe():
            equal([short(it["headers"]["subject"]) for it in self.smtp.mails()], mail, f"mail in {self.smtp.mails()}")
            equal([short(it["text"]) for it in self.chat.posts], chat, "chat")
            equal([it["event_action"] for it in self.pager.posts], pager, "pages")
            return True

        wait_for("the messages", probe, 180, pause=0.3)


def test_journey_a_team_signs_on_keeps_to_its_scope_and_is_alerted(world):
    follow(
        world, Team(world),
        a_group_gives_a_scope_in_the_browser_and_takes_it_away,
        the_cli_signs_on_through_the_browser,
        an_operator_reaches_only_the_teams_agents_and_configurations,
        a_ci_job_logs_in_with_its_own_oidc_token,
        a_lost_agent_is_reported_by_mail_chat_and_pager,
        the_alert_resolves_on_every_channel,
        a_disabled_user_loses_sessions_and_tokens,
    )


def a_group_gives_a_scope_in_the_browser_and_takes_it_away(team):
    team.provider, team.browser, team.admin = sign_in.with_oidc_provider(team.world, team.server)


def the_cli_signs_on_through_the_browser(team):
    team.admin.run("sso", "map", "shop", "--role", "operator", "--project", "shop", "--selector", "team=shop", "--config", "shop-*")
    team.provider.set(bob=["shop"])
    login = team.remote.start("login", team.remote.url, "--sso", "--no-browser")
    login.tell(re.search(r"(\w{5}-){3}\w{5}", team.browser("signIn", url_shown_by(login), "bob")["text"])[0])
    finished(login)
    equal(team.remote.whoami(), ("bob", "operator"), "the user of a pasted code")

    login = team.local.start("login", team.local.url, "--sso", env={"BROWSER": "true"})
    check("return to the terminal" in team.browser("signIn", url_shown_by(login), "bob")["text"], "the CLI answers the browser")
    finished(login)


def an_operator_reaches_only_the_teams_agents_and_configurations(team):
    for name in ("shop", "blog"):
        token = team.admin.run("tokens", "create", name, "--agent-label", f"team={name}").splitlines()[0]
        team.agents[name] = peers.go_agent(team.world, team.server.url("ws"), token, name)
        team.server.until(name, "connected", lambda it: it["state"] == "connected", 120)
    bob, file = team.local, team.world.folder / "agent.yaml"

    def is_refused(*words):
        said = bob.run(*words, ok=False)
        check("your scope" in said, said)

    listed = bob.run("agents", "list")
    check("shop" in listed and "blog" not in listed, listed)
    is_refused("agents", "show", team.server.named("blog")["instance_uid"])
    file.write_text("level: info\n")
    is_refused("configs", "apply", "blog-edge", "-f", file)
    bob.run("configs", "apply", "shop-edge", "-f", file)
    bob.run("assignments", "create", "shop-edge", "-l", "label:team=shop", "--batch", "100", "--yes", "--wait")
    team.agents["shop"].event("remote_config")
    is_refused("assignments", "create", "shop-edge", "-l", "label:team=blog", "--yes")
    equal(team.agents["blog"].of("remote_config"), [], "what the other team's agent got")


def a_ci_job_logs_in_with_its_own_oidc_token(team):
    issuer, admin, job = team.provider.issuer, team.admin, Cli(team.world, team.server, "job")
    admin.run("ci-rules", "create", "deploy", "--issuer", issuer, "--claim", "repository=acme/shop", "--role", "operator", "--project", "shop")
    login = ("login", job.url, "--ci", "deploy")

    def github(repository):
        return {"ACTIONS_ID_TOKEN_REQUEST_URL": f"{issuer}/ci-token?repository={repository}", "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "runner"}

    check("id-token: write" in job.run(*login, ok=False), "a job without a token is told how to get one")
    check('claim repository is "acme/fork"' in job.run(*login, env=github("acme/fork"), ok=False), "another repository")
    job.run(*login, env=github("acme/shop"))
    equal(job.whoami()[1], "operator", "the role")

    query = urllib.parse.urlencode({"repository": "acme/shop", "audience": job.url})
    request = urllib.request.Request(f"{issuer}/ci-token?{query}", headers={"authorization": "Bearer runner"})
    token = json.load(DIRECT.open(request, timeout=60))["value"]
    check(token not in job.run(*login, "--debug", env={"MUSTER_ID_TOKEN": token}), "the trace hides the token")
    admin.run("ci-rules", "rm", "deploy", "--yes")
    job.run("whoami", ok=False)


def a_lost_agent_is_reported_by_mail_chat_and_pager(team):
    admin, create = team.admin, ("alerts", "channels", "create")
    admin.run("alerts", "set-rule", "agents_gone", "--delay", "1s", "--resolve-after", "1s")
    login = ("--username", mail_server.USER, "--secret-stdin", "--smtp-ca-file", team.smtp.ca)
    addresses = ("--from", "muster@example.com", "--to", "ops@example.com")
    admin.run(*create, "ops", "mail", f"smtp://{team.smtp.address}", *addresses, *login, stdin=mail_server.PASSWORD)
    admin.run(*create, "shop-chat", "slack", team.chat.url, "--selector", "team=shop")
    admin.run(*create, "pager", "pagerduty", team.pager.url, "--secret-stdin", stdin=PAGER_KEY)
    team.agents["blog"].kill()
    team.until_told(["WARNING blog"], [], ["trigger"])
    team.agents["shop"].kill()
    team.until_told(["WARNING blog", "WARNING shop"], ["WARNING shop"], ["trigger"] * 2)
    listed = team.local.run("alerts")
    check("shop" in listed and "blog" not in listed, listed)


def the_alert_resolves_on_every_channel(team):
    team.admin.run("agents", "forget", "shop", "--yes")
    shop = ["WARNING shop", "RESOLVED shop"]
    team.until_told(["WARNING blog", *shop], shop, ["trigger", "trigger", "resolve"])
    other, opened, closed = (it["dedup_key"] for it in team.pager.posts)
    check(other != opened == closed, f"the wrong incident was resolved: {team.pager.posts}")
    equal({it["routing_key"] for it in team.pager.posts}, {PAGER_KEY}, "the integration key")


def a_disabled_user_loses_sessions_and_tokens(team):
    token = json.loads(team.local.run("api-tokens", "create", "script", "-o", "json"))["token"]
    team.provider.set(bob=None)
    wait_for("the end of the API token", lambda: team.server.call("GET", "/api/v1/session", token=token)[0] == 401)
    team.remote.run("whoami", ok=False)
