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
