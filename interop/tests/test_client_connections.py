"""Our client on opamp-go: connection settings, certificates, proxies, custom messages, restart and components."""

import base64
import signal
import uuid

import peers
from client_harness import Ca, Session, b64, bearer, proxy, run
from world import World, check, equal, wait_for


def test_conn_38_our_client_rotates_its_token_and_reverts_a_bad_one(world: World) -> None:
    session = Session(world, "ws", "--connection-settings")
    equal(session.first["peer"]["authorization"], "Bearer old", "initial token")
    for scheme, method, token in (("http", "POST", "old"), ("ws", "GET", "new")):
        peer = session.applies(destinationEndpoint=session.server.url(scheme), headers=bearer(token))
        equal((peer["method"], peer["authorization"], peer["error"]), (method, f"Bearer {token}", ""), "after the commit")
        equal(session.rejects("401", headers=bearer("wrong"))["authorization"], f"Bearer {token}", "after the revert")
    session.rejects("reserved header", headers={"headers": [{"key": "Content-Length", "value": "1"}]})
    session.rejects("scheme", destinationEndpoint=session.server.url("ftp"))
    equal(session.restart()["peer"]["authorization"], "Bearer new", "after a restart")
    stored = world.folder / "state/opamp-connection"
    equal(stored.stat().st_mode & 0o777, 0o600, "file mode")
    check(b"Bearer old" not in stored.read_bytes() and b"wrong" not in stored.read_bytes(), "other tokens are forgotten")


def test_our_client_recovers_from_a_revoked_stored_token_when_restarted(world: World) -> None:
    session = Session(world, "ws", "--connection-settings")
    session.applies(destinationEndpoint=session.server.url("http"), headers=bearer("new"))
    session.agent.stop()
    session.server.child.kill()
    session.server.flags = ("-token", "fresh")
    session.server.start()
    peers.our_agent(world, *session.arguments, "--token", "fresh")
    wait_for("a cleared status", lambda: {} in session.received("connectionSettingsStatus"))
    equal(session.rejects("401", headers=bearer("new"))["authorization"], "Bearer fresh", "token after a revert")


def test_conn_15_our_client_resumes_a_candidate_after_sigkill(world: World) -> None:
    session = Session(world, "ws", "--connection-settings")
    second = peers.GoServer(world, "-token", "new", label="second")
    second.child.signal(signal.SIGSTOP)
    digest = session.offer(opamp={"destinationEndpoint": second.url("ws"), "headers": bearer("new")})
    wait_for("the disconnect", lambda: session.received("agentDisconnect"))
    session.agent.kill()
    second.child.signal(signal.SIGCONT)
    session.server = second
    session.start()
    session.outcome(digest, "APPLIED")


def test_tofu_1_our_client_uses_replaces_and_drops_an_offered_certificate(world: World) -> None:
    ca = Ca(world)
    session = Session(world, "wss", "--connection-settings", ca=ca)
    check(not session.first["peer"]["certificate"] and "agentDescription" in session.first["message"], "first use")
    first, second = ca.issue(2), ca.issue(3)
    equal(session.applies(certificate=first)["certificate"], "2", "serial")
    for reason, bad in (
        ("PEM", {"cert": b64("garbage")}),
        ("none of the agent's private keys", {"cert": second["cert"]}),
        ("client certificate", {**second, "privateKey": first["privateKey"]}),
        ("cannot connect", Ca(world, "foreign").issue(9)),
    ):
        equal(session.rejects(reason, certificate=bad)["certificate"], "2", "serial after a bad offer")
    equal(session.applies(certificate=second)["certificate"], "3", "serial")
    check(base64.b64decode(first["privateKey"]) not in (world.folder / "state/opamp-connection").read_bytes(), "the old key is gone")
    equal(session.restart()["peer"]["certificate"], "3", "serial after a restart")
    equal(session.applies()["certificate"], "", "serial after an offer without a certificate")


def test_csr_4_our_client_requests_a_certificate_for_each_instance_uid(world: World) -> None:
    ca = Ca(world)
    session = Session(world, "wss", "--csr", "--cert", ca.cert, "--key", ca.key, ca=ca)
    equal(session.first["peer"]["certificate"], "1", "bootstrap certificate")

    def requests() -> list[bytes]:
        return [base64.b64decode(it["opamp"]["certificateRequest"]["csr"]) for it in session.received("connectionSettingsRequest")]

    def csr(index: int) -> bytes:
        return wait_for("a new CSR", lambda: list(dict.fromkeys(requests()))[index:])[0]

    def issue(serial: int, request: bytes, uid: uuid.UUID) -> None:
        equal(session.applies(certificate=ca.sign(serial, request))["certificate"], str(serial), "serial")
        check(str(uid) in run(ca.folder, "openssl req -in csr -verify -noout -subject"), "the CSR names the instance_uid")

    first = csr(0)
    session.restart()
    wait_for("the same CSR after a restart", lambda: requests() == [first, first])
    issue(2, first, uuid.UUID(session.first["uid"]))
    issue(3, first, uuid.UUID(session.first["uid"]))  # renewed by the server, for the same key
    equal(session.restart()["peer"]["certificate"], "3", "serial after a restart")
    session.send(agentIdentification={"newInstanceUid": b64(uuid.UUID(int=1).bytes)})
    issue(4, csr(1), uuid.UUID(int=1))
    session.send(agentIdentification={"newInstanceUid": b64(uuid.UUID(int=2).bytes)})
    csr(2)
    session.send(errorResponse={"type": 1, "errorMessage": "denied"})
    equal(session.agent.event("certificate_refused")["reason"], "denied", "reason")


def test_csr_2_our_client_sends_its_csr_over_ordinary_tls_only_to_a_verified_server(world: World) -> None:
    ca, foreign = Ca(world), Ca(world, "foreign")
    server = peers.GoServer(world, *ca.server_flags)
    doubter = peers.our_agent(world, server.url("wss"), "--csr", "--state-dir", world.folder / "doubter", "--ca", foreign.file)
    doubter.line("is not trusted")
    doubter.stop()
    equal(server.messages(), [], "messages to a server that is not trusted")
    peers.our_agent(world, server.url("wss"), "--csr", "--state-dir", world.folder / "state", "--ca", ca.file)
    peer = server.child.event("message", where=lambda it: "connectionSettingsRequest" in it["message"])["peer"]
    check(peer["tls"] and not peer["certificate"], f"the CSR's connection: {peer}")


def test_tls_4_our_client_applies_tls_settings_without_weakening_verification(world: World) -> None:
    old, new = Ca(world), Ca(world, "new")
    session = Session(world, "wss", "--connection-settings", ca=old)
    first, second = session.server, peers.GoServer(world, *new.server_flags, label="second")
    session.rejects("plain text", destinationEndpoint=first.url("ws"))
    session.rejects("insecure_skip_verify", tls={"insecureSkipVerify": True})
    session.rejects("issued by", destinationEndpoint=second.url("wss"), certificate=new.issue(2))  # ca_cert is no trust root
    session.rejects("TLS version", tls={"minVersion": "1.3", "maxVersion": "1.2"})
    session.rejects("cipher suite", tls={"cipherSuites": ["TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"]})
    session.applies(second, destinationEndpoint=second.url("wss"), tls={"caPemContents": new.file.read_text()})
    suite = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"
    for peer in (session.applies(tls={"maxVersion": "TLSv1.2", "cipherSuites": [suite]}), session.applies(headers=bearer("new"))):
        equal((peer["tls"], peer["cipher"]), ("TLS 1.2", suite), "TLS parameters")
    equal(session.applies(tls={"minVersion": "1.3"})["tls"], "TLS 1.3", "TLS version")
    session.rejects("issued by", destinationEndpoint=first.url("wss"))


def test_tls_5_our_client_trusts_system_cas_beside_an_offered_one_only_on_request(world: World) -> None:
    system = Ca(world)
    session = Session(world, "wss", "--connection-settings", ca=system)
    session.agent.stop()
    world.start("system", [peers.our_agent_binary(), *session.arguments], env={"SSL_CERT_FILE": str(system.file)}).event("connected")
    tls = {"caPemContents": Ca(world, "other").file.read_text()}
    session.rejects("issued by", tls=tls)
    session.applies(tls={**tls, "includeSystemCaCertsPool": True})


def test_proxy_6_our_client_connects_through_http_https_and_socks5_proxies(world: World) -> None:
    ca = Ca(world)
    session = Session(world, "wss", "--connection-settings", ca=ca)
    address, seen = proxy(world, session.server)
    session.applies(proxy={"url": f"http://u:p@{address}", "connectHeaders": bearer("proxy")})
    for part in (f"CONNECT {session.server.address} ", "Basic dTpw", "Bearer proxy"):
        check(part.encode() in seen[0], f"{part} in {seen}")
    session.applies(headers=bearer("new"))
    equal(seen, [seen[0]] * 2, "handshakes after an offer without a proxy")
    session.applies(proxy={"url": f"socks5://user:secret@{address}", "connectHeaders": bearer("proxy")})
    check(b"\x04user\x06secret\x05\x01\x00\x01\x7f\x00\x00\x01" in seen[2], f"SOCKS5 handshake: {seen}")
    secure, seen_secure = proxy(world, session.server, ca)
    session.applies(proxy={"url": f"https://{secure}"}, certificate=ca.issue(2))
    check(b"Bearer" not in seen_secure[0], "earlier CONNECT headers are forgotten")
    check("secret" not in session.rejects("proxy URL", proxy={"url": f"ftp://u:secret@{address}"})["error"], "no password in errors")
    session.applies(proxy={})
    equal((len(seen), len(seen_secure)), (3, 1), "handshakes after the proxy was removed")


def test_conn_34_our_client_applies_and_reverts_other_connections(world: World) -> None:
    session = Session(world, "ws", "--connection-settings")

    def endpoints() -> list[str]:
        return [event["endpoint"] for event in session.agent.of("other_connection")]

    session.outcome(session.offer(otherConnections={"queue": {"destinationEndpoint": "one:1"}}), "APPLIED")
    session.outcome(session.offer(otherConnections={"queue": {"destinationEndpoint": "fail"}}), "FAILED")
    session.outcome(session.offer(otherConnections={"queue": {"destinationEndpoint": "two"}}, opamp={"headers": bearer("wrong")}), "FAILED")
    wait_for("both reverts", lambda: endpoints() == ["one:1", "one:1", "two", "one:1"])
    session.restart()
    wait_for("the stored settings", lambda: endpoints() == ["one:1"])


def test_cust_2_our_client_handles_custom_messages_restart_and_components(world: World) -> None:
    name = "com.example.echo/v2"

    def exercise(scheme: str) -> None:
        session = Session(world, scheme, "--custom-capability", name, "--component", "receivers/otlp")
        messages = [{"capability": name, "type": "echo", "data": b64(bytes([255, number]))} for number in range(20)]
        session.agent.event("server_capabilities")
        session.send(flags=2)
        for message in messages:
            session.send(customMessage=message)
        session.send(command={})
        wait_for("the echoes in order", lambda: session.received("customMessage") == messages)
        wait_for("a new start time", lambda: len({health["startTimeUnixNano"] for health in session.received("health")}) == 2)
        equal(session.received("customCapabilities"), [{"capabilities": [name]}], "announcements")
        equal([it.get("components") for it in session.received("availableComponents")], [None, {"receivers": {"subComponentMap": {"otlp": {}}}}], "components")
        session.agent.stop()

    exercise("ws")
    exercise("http")
