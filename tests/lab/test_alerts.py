"""Alerts from a real engine to a real SMTP server, with the rules' minutes shortened to seconds."""

import mail_server
import wire
from grounds import OneHost
from mail_server import PASSWORD, USER, MailServer
from world import check, equal, full_only, wait_for

unready = mail_server.unready

# While /data/broken exists, the service exits a second after each start.
PROJECT = """services:
  web:
    image: lab/busybox:1
    command: [sh, -c, "sleep 1; until test -e /data/broken; do sleep 0.2; done; exit 3"]
    restart: always
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes: {data: {}}
"""
JOB = """services:
  app:
    image: lab/busybox:1
    command: [sleep, "36000"]
    stop_grace_period: 0s
    x-muster: {jobs: {tick: {schedule: '*/3 * * * * *', command: [sh, -c, "exit %d"]}}}
"""


@full_only
def test_alerts_a_service_that_starts_crashing_is_one_mail_and_its_recovery_another(world):
    one = OneHost(world)
    plane, host = one.plane, one.host
    smtp = MailServer(world, "starttls", wire.CLIENT, one.lab.client)
    plane.must("alerts", "set-rule", "service_down", "--delay", "2s", "--resolve-after", "8s")
    plane.must("alerts", "set-rule", "job_failed", "--resolve-after", "1s")
    login = ["--username", USER, "--secret-stdin", "--smtp-ca-file", str(smtp.ca), "--min-severity", "critical"]
    addresses = ["--from", "muster@example.com", "--to", "ops@example.com"]
    plane.must("alerts", "channels", "create", "ops", "mail", f"smtp://{smtp.address}", *addresses, *login, text=PASSWORD + "\n")
    plane.deployed("shop", PROJECT)
    (data,) = (it["Source"] for it in one.one("shop", "web")["Mounts"] if it["Destination"] == "/data")

    def firing():
        return [it["summary"] for it in plane.table("alerts") if it["state"] == "firing"]

    def subjects():
        return [it["headers"]["subject"] for it in smtp.mails()]

    def delivered():
        return plane.table("alerts", "channels", "list")[0]["pending"] == 0

    # The deployment is long over when a failed job, which is only a warning, has come and gone.
    plane.deployed("cron", JOB % 7)
    wait_for("the job's alert", lambda: any("Job cron/app/tick failed with exit code 7" in it for it in firing()), 90, pause=0.5)
    plane.deployed("cron", JOB % 0)
    wait_for("the job's recovery", lambda: not firing(), 90, pause=0.5)
    plane.must("projects", "rm", "cron", "--yes")
    equal(subjects(), [], "the mails while the service works")

    host.run("touch", f"{data}/broken")
    wait_for("the first mail", lambda: subjects() and delivered(), 90, pause=0.5)
    check("Service shop/web is down: a replica" in smtp.mails()[0]["text"], smtp.mails())
    plane.restart()
    restarts = plane.services("shop")["web"]["replicas"][0]["restarts"]
    wait_for("more crashes", lambda: plane.services("shop")["web"]["replicas"][0]["restarts"] > restarts, 120, pause=0.5)
    equal(len(firing()), 1, "the alerts after a restart of the server")

    host.run("rm", f"{data}/broken")
    wait_for("the second mail", lambda: len(subjects()) > 1 and delivered(), 180, pause=0.5)
    equal(subjects(), ["[CRITICAL] Service down: shop/web [service_down]", "[RESOLVED] Service down: shop/web [service_down]"], "the mails")
    equal((firing(), plane.table("alerts", "history")[0]["subject"]), ([], "shop/web"), "the alerts at the end")


SLOW_START = """services:
  db:
    image: lab/busybox:1
    command: [sh, -c, "date > /data/started; rm -f /tmp/up; sleep 13; touch /tmp/up; sleep 36000"]
    healthcheck: {test: [CMD, test, -e, /tmp/up], interval: 1s, retries: 30}
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes: {data: {}}
"""


@full_only
def test_alerts_stop_mode_backups_of_a_service_that_starts_slowly_raise_none(world):
    plane = OneHost(world).plane
    plane.must("alerts", "set-rule", "service_down", "--delay", "2s")
    plane.deployed("shop", SLOW_START)

    def has_health(expected):
        return plane.services("shop")["db"]["conditions"][0]["health"] == expected

    for _ in range(2):
        plane.must("backups", "create", "shop/data", "--mode", "stop")
        wait_for("the start", lambda: has_health("progressing"), 30, pause=0.5)
        check("progressing (backup)" in plane.must("services", "list"), "the list does not name the backup")
        wait_for("a healthy service", lambda: has_health("healthy"), 60, pause=0.5)
    equal([it for it in plane.table("alerts") if it["subject"] == "shop/db"], [], "the alerts")
    plane.must("status")
