"""Message attestation against the peer of attestation_peer.py: it verifies our server's messages, and signs for our client."""

import os
import uuid

import peers
from attestation_peer import (
    ACCEPTS_FIRST_USE,
    CHAIN,
    CHAIN_ERROR,
    FIRST_USE_ANCHOR,
    KEYS,
    OFFERS_SIGNATURES,
    PAYLOAD,
    REQUIRES_SIGNATURES,
    SIGNATURE,
    TRUST_CHAIN,
    AgentLink,
    Root,
    SigningServer,
    Verifier,
    bits,
    decode,
    encode,
)
from muster import Muster
from world import check, equal, wait_for

TRANSPORTS = ("wss", "https")
REPORTS_STATUS = 0x1


def first_report(uid, capabilities):
    name = encode({1: b"service.name", 2: encode({1: uid.hex().encode()})})
    return {1: uid, 3: encode({1: name}), 4: REPORTS_STATUS | capabilities}


def first_answer(world, server, scheme, uid, capabilities=REQUIRES_SIGNATURES):
    return AgentLink(world, server.url(scheme), server.ca, server.enrolment).exchange(first_report(uid, capabilities))


def server_anchor(server):
    return server.api("GET", "/api/v1/attestation")["trust_anchor"].encode()


def test_attestation_our_server_signs_for_agents_that_ask_with_no_set_up(world):
    server = Muster(world, tls=True)
    anchor = server_anchor(server)
    for scheme in TRANSPORTS:
        uid = os.urandom(16)
        link = AgentLink(world, server.url(scheme), server.ca, server.enrolment)
        verifier = Verifier(world, uid, anchor)
        first = verifier.open(link.exchange(first_report(uid, REQUIRES_SIGNATURES)))
        check(bits(first, 7) & OFFERS_SIGNATURES, f"the server offers signatures: {first}")
        after_gap = verifier.open(link.exchange({1: uid, 2: 9, 4: REPORTS_STATUS | REQUIRES_SIGNATURES}))
        check(bits(after_gap, 6) & 1, f"a signed request for the full state: {after_gap}")

        newcomer = Verifier(world, os.urandom(16))
        newcomer.open(first_answer(world, server, scheme, newcomer.uid, REQUIRES_SIGNATURES | ACCEPTS_FIRST_USE))
        equal(newcomer.anchor.split(), anchor.split(), "the anchor for first use")

        plain = decode(first_answer(world, server, scheme, os.urandom(16), 0))
        check(PAYLOAD not in plain and not bits(plain, 7) & OFFERS_SIGNATURES, f"a plain message for other agents: {plain}")

    server.child.stop()
    server.start()
    verifier = Verifier(world, os.urandom(16), anchor)
    verifier.open(first_answer(world, server, "wss", verifier.uid))


def test_attestation_our_server_signs_for_a_listed_gateway_and_with_an_operators_chain(world):
    server = Muster(world, tls=True)
    server.api("POST", "/api/v1/attestation/names", {"name": "gateway.example"})
    verifier = Verifier(world, os.urandom(16), server_anchor(server), host="-verify_hostname gateway.example")
    verifier.open(first_answer(world, server, "wss", verifier.uid))

    root = Root(world)
    for key in KEYS:
        signer = root.signer(key, names="IP:127.0.0.1,DNS:gateway.example")
        chain = {"root": root.anchor.read_text(), "chain": signer.chain.decode(), "key": signer.key.read_text(), "force": True}
        server.api("POST", "/api/v1/attestation/chain", chain)
        for scheme in TRANSPORTS:
            verifier = Verifier(world, os.urandom(16), root.anchor.read_bytes())
            verifier.open(first_answer(world, server, scheme, verifier.uid))
            equal(verifier.chain.split(), signer.chain.split(), f"the chain of a {key} key")


def offer(uid, label):
    """A configuration whose hash is the label."""
    files = encode({1: encode({1: b"", 2: encode({1: b"level: debug"})})})
    return {1: uid, 3: encode({1: files, 2: label.encode()}), 7: 0x7 | OFFERS_SIGNATURES}


def applied(agent):
    return [bytes.fromhex(event["hash"]).decode() for event in agent.of("remote_config")]


def start_agent(world, server, scheme, *flags):
    return peers.our_agent(world, f"{scheme}://{server.address}/v1/opamp", *server.agent_flags, *flags)


def answers_with(signer, label):
    return lambda uid: signer.envelope(offer(uid, label))


def test_attestation_our_client_accepts_each_key_type_and_a_rotation_without_reconnecting(world):
    root = Root(world)
    server = SigningServer(world, lambda uid: {1: uid})
    for scheme in TRANSPORTS:
        server.answer = lambda uid: {1: uid}
        agent = start_agent(world, server, scheme, "--trust-anchor", root.anchor)
        uid = uuid.UUID(agent.event("started")["instance_uid"]).bytes
        second = wait_for("a report after a heartbeat response", lambda uid=uid: [it for it in server.reports if it[1] == uid][1:])[0]
        equal(bits(second, 4) & (REQUIRES_SIGNATURES | ACCEPTS_FIRST_USE), REQUIRES_SIGNATURES, "capabilities")
        for key in KEYS:
            server.answer = answers_with(root.signer(key), key)
            wait_for(f"the configuration that a {key} key signed", lambda key=key, agent=agent: key in applied(agent))
        equal(agent.of("attestation_failed") + agent.of("disconnected"), [], "refusals")
        agent.stop()


def bad_answers(world, root):
    """What each bad message is, the cause that the client must give, and how to make it for an agent."""
    good = root.signer()

    def changed(field, value):
        return lambda uid: {**good.envelope(offer(uid, "bad")), field: value(uid)}

    def without(field):
        return lambda uid: {number: value for number, value in good.envelope(offer(uid, "bad")).items() if number != field}

    return [
        ("an altered message", "BadSignature", changed(PAYLOAD, lambda uid: encode(offer(uid, "altered")))),
        ("no signature", "NoSignature", without(SIGNATURE)),
        ("no chain", "NoChain", without(TRUST_CHAIN)),
        ("the server's error", "Server", changed(TRUST_CHAIN, lambda _: encode({CHAIN_ERROR: b"the key is unavailable"}))),
        ("another root's chain", "UntrustedChain", answers_with(Root(world, "other").signer(), "bad")),
        ("an expired leaf", "Expired", answers_with(root.signer(days=(-3, -1)), "bad")),
        ("another server's leaf", "WrongHost", answers_with(root.signer(names="DNS:other.example"), "bad")),
        ("a TLS certificate", "NotForCodeSigning", answers_with(root.signer(usage="serverAuth"), "bad")),
        ("a leaf for any purpose", "NotForCodeSigning", answers_with(root.signer(usage=""), "bad")),
        ("another agent's message", "OtherAgent", lambda _: good.envelope(offer(os.urandom(16), "bad"))),
        ("an unsigned message", "Unsigned", lambda uid: offer(uid, "bad")),
        ("a heartbeat response with an unknown field", "Unsigned", lambda uid: {1: uid, 99: 1}),
    ]


def test_attestation_our_client_refuses_each_bad_message_with_its_cause_and_changes_nothing(world):
    root = Root(world)
    server = SigningServer(world, lambda uid: {1: uid})
    for what, cause, answer in bad_answers(world, root):
        for scheme in TRANSPORTS:
            server.answer = answer
            closed = server.closed_sockets
            agent = start_agent(world, server, scheme, "--trust-anchor", root.anchor)
            refusal = agent.event("attestation_failed")
            check(refusal["cause"].startswith(cause), f"{what} over {scheme}: {refusal}")
            if scheme == "wss":
                wait_for(f"the end of the connection after {what}", lambda closed=closed: server.closed_sockets > closed)
            agent.kill()
            equal(applied(agent), [], f"what was applied of {what}")
    equal([report for report in server.reports if decode(report.get(7, b""))], [], "reports of a configuration")


def test_attestation_our_client_trusts_the_first_anchor_only_by_choice_and_only_once(world):
    def offers_anchor(root, label):
        signer = root.signer()
        chain = encode({CHAIN: signer.chain, FIRST_USE_ANCHOR: root.anchor.read_bytes()})
        signed = answers_with(signer, label)
        return lambda uid: {**signed(uid), TRUST_CHAIN: chain}

    first = Root(world)
    server = SigningServer(world, offers_anchor(first, "first"))
    flags = ("--trust-on-first-use", "--state-dir", world.folder / "state")
    agent = start_agent(world, server, "wss", *flags)
    wait_for("the first configuration", lambda: "first" in applied(agent))
    check(bits(server.reports[0], 4) & ACCEPTS_FIRST_USE, "the agent asks for an anchor")
    agent.stop()
    wait_for("the end of the first connection", lambda: server.closed_sockets)

    server.answer = offers_anchor(Root(world, "second"), "second")
    seen = len(server.reports)
    for agent_flags in (flags, ("--trust-anchor", first.anchor)):
        agent = start_agent(world, server, "wss", *agent_flags)
        check(agent.event("attestation_failed")["cause"].startswith("UntrustedChain"), "the second anchor is ignored")
        agent.kill()
        equal(applied(agent), [], "what was applied")
    check(not any(bits(report, 4) & ACCEPTS_FIRST_USE for report in server.reports[seen:]), "an agent with an anchor asks for none")
