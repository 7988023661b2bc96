"""Alert mail against aiosmtpd: each kind of transport security, and the error for each mistake."""

import mail_server
from mail_server import PASSWORD, USER, MailServer
from muster import Muster
from world import check, equal, wait_for

unready = mail_server.unready


def test_mail_needs_a_trusted_certificate_and_the_right_password(world):
    server = Muster(world)
    starttls, tls, plain = (MailServer(world, mode) for mode in ("starttls", "tls", "plain"))
    mail = {"from": "Muster <muster@example.com>", "to": ["a@example.com", "b@example.com"]}
    server.api("POST", "/api/v1/alert-channels", {"name": "ops", "kind": "mail", "destination": mail | {"url": f"smtp://{plain.address}"}})

    def error(scheme, smtp, **changes):
        login = {"url": f"{scheme}://{smtp.address}", "username": USER, "secret": PASSWORD, "ca_pem": smtp.ca.read_text()}
        server.api("PATCH", "/api/v1/alert-channels/ops", {"destination": mail | login | changes})
        return server.api("POST", "/api/v1/alert-channels/ops/test")["error"]

    for got, want in [
        (error("smtp", plain), "STARTTLS is not supported"),
        (error("smtp", starttls, ca_pem=None), "certificate"),
        (error("smtps", tls, ca_pem=starttls.ca.read_text()), "certificate"),
        (error("smtp", starttls, secret="wrong"), "authentication failed"),
        (error("smtp", starttls, username=None, secret=None), "Authentication required"),
    ]:
        check(want in (got or ""), f"expected {want!r} in {got!r}")
    anonymous = {"username": None, "secret": None, "ca_pem": None}
    equal([error("smtp", starttls), error("smtps", tls), error("smtp+insecure", plain, **anonymous)], [None] * 3, "the errors")
    for smtp in (starttls, tls, plain):
        (got,) = wait_for("the mail", smtp.mails)
        equal((got["to"], got["headers"]["subject"]), (mail["to"], "[TEST] Alert channel ops"), "the mail")
        check("admin sent this test" in got["text"] and got["headers"]["content-type"].startswith("text/plain"), got)

    plain.child.kill()
    got = error("smtp", plain)
    check("cannot connect to the mail server" in got, got)
    listed = server.api("GET", "/api/v1/alert-channels")
    equal(listed["items"][0]["last_delivery"]["error"], got, "the listed error")
    check(PASSWORD not in f"{listed}{server.api('GET', '/api/v1/audit')}{server.child.tail(1000)}", "the password is shown")


def test_mail_reaches_each_recipient_that_works_exactly_once(world):
    server, smtp = Muster(world), MailServer(world, "plain")
    works, busy, unknown, corrected = (f"{name}@example.com" for name in ("works", "busy", "unknown", "corrected"))
    smtp.refuse({busy: "452 4.2.2 Mailbox full", unknown: "550 5.1.1 No such user"})
    mail = {"url": f"smtp+insecure://{smtp.address}", "from": "muster@example.com"}
    server.api("POST", "/api/v1/alert-channels", {"name": "ops", "kind": "mail", "destination": mail | {"to": [unknown, works, busy]}})
    server.api("PATCH", "/api/v1/alert-rules/channel_failing", {"delay_seconds": 0, "resolve_after_seconds": 0})

    def channel():
        return server.api("GET", "/api/v1/alert-channels")["items"][0]

    def subjects(address):
        return [it["headers"]["subject"] for it in smtp.mails() if address in it["to"]]

    # A webhook that points at a mail server fails, which is an alert.
    expected = []
    for name in ("first", "second"):
        server.api("POST", "/api/v1/webhooks", {"name": name, "url": f"http://{smtp.address}/"})
        server.api("POST", f"/api/v1/webhooks/{name}/test")
        expected.append(f"[WARNING] Channel failing: webhook/{name} [channel_failing]")
        wait_for(f"the {name} mail", lambda: subjects(works) == expected)
    (condition,) = channel()["conditions"]
    check(condition["status"] == "false" and unknown in condition["detail"] and "No such user" in condition["detail"], condition)
    check("Next: muster webhooks test first" in smtp.mails()[0]["text"], smtp.mails())

    smtp.refuse({unknown: "550 5.1.1 No such user"})
    wait_for("the retry after 452", lambda: sorted(subjects(busy)) == expected)
    server.api("PATCH", "/api/v1/alert-channels/ops", {"destination": mail | {"to": [corrected, works, busy]}})
    wait_for("the recovery", lambda: channel()["conditions"][0]["status"] == "true" and len(subjects(corrected)) > 1)
    equal([sorted(subjects(it)) for it in (works, busy, corrected, unknown)], [expected] * 3 + [[]], "the mails of each recipient")
