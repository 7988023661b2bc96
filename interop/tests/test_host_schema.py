"""The JSON Schema of Muster's own host wire format, checked with the jsonschema package against real messages."""

import json
import socket
import ssl
import subprocess

from muster import Muster, binary
from strict_format import Style
from strict_link import JOIN_PATH, TEXT, WebSocket
from test_strict_agent import SHOP
from world import CACHE, INTEROP, ROOT, check, equal

TRANSCRIPTS = ROOT / "crates/host/host-proto/transcripts/v1.0"


def errors(pairs):
    command = [CACHE / "python/bin/python", INTEROP / "python/validate.py", ROOT / "docs/api/host-protocol.schema.json"]
    return json.loads(subprocess.run(command, input=json.dumps(pairs), stdout=subprocess.PIPE, text=True, check=True).stdout)


def recorded(sender, files="*"):
    lines = [json.loads(line) for file in TRANSCRIPTS.glob(f"{files}.jsonl") for line in file.read_text().splitlines()]
    return [line["message"] for line in lines if line["from"] == sender]


def test_the_host_schema_accepts_recorded_sessions_and_refuses_damaged_messages(world):
    valid = [("ToServer", it) for it in recorded("agent")] + [("ToAgent", it) for it in recorded("server")]
    equal(len({(definition, it["type"]) for definition, it in valid}), 26, "message types")
    hello = recorded("agent", "first-connection")[0]
    damaged = [
        hello | {"type": "hello_ack"},
        hello | {"data": hello["data"] | {"generation": "1"}},
        hello | {"data": {name: value for name, value in hello["data"].items() if name != "identity"}},
        hello | {"data": hello["data"] | {"facts": hello["data"]["facts"] | {"public_ips": [1]}}},
    ]
    found = errors([("ToServer", it) for it in damaged] + valid)
    check(all(found[: len(damaged)]), f"a damaged message is valid: {found}")
    equal(found[len(damaged) :], [None] * len(valid), "errors")


def test_the_host_schema_accepts_what_the_server_sends_for_a_deployment(world):
    server, hello = Muster(world, tls=True), recorded("agent", "first-connection")[0]
    server.api("PATCH", "/api/v1/ingress", {"dns_check": False, "acme_directory": "https://127.0.0.1:9/directory"})
    hello["data"]["facts"] |= {"ingress": True, "docker": hello["data"]["facts"]["docker"] | {"host_access": False}}
    # The recorded agent is outdated, and would get no replicas.
    hello["data"]["agent"]["version"] = subprocess.check_output([binary(), "version", "-o", "name"], text=True).strip()
    identity = hello["data"]["identity"]
    identity["wg_public_key"] = "B" * 42 + "A="
    token = server.api("POST", "/api/v1/join-tokens", {})["token"]
    request = {"join_token": token, "facts": hello["data"]["facts"], **{key: identity[key] for key in ("machine_id", "instance_id", "wg_public_key")}}
    status, joined = server.call("POST", JOIN_PATH, request)
    check(status < 300, f"the join: {joined}")

    address = ("127.0.0.1", server.console.port)
    connection = ssl.create_default_context(cafile=server.ca).wrap_socket(socket.create_connection(address, 60), server_hostname=address[0])
    link = WebSocket.connect(connection, {"Authorization": f"Bearer {joined['host_token']}", "Sec-WebSocket-Protocol": "hostagent.v1"}, Style())
    world.later(link.close)
    link.send(TEXT, json.dumps(hello).encode())
    messages = [json.loads(link.receive()[1]) for _ in ("hello_ack", "desired_state")]
    (world.folder / "compose.yaml").write_text(f"name: shop\n{SHOP}")
    env = {"MUSTER_URL": server.ready["console"], "MUSTER_TOKEN": server.token, "MUSTER_FINGERPRINT": server.api("GET", "/api/v1/overview")["ca_fingerprint"]}
    deploy = world.start("deploy", [binary(), "deploy", "--yes", "--no-wait"], env=env, cwd=world.folder)
    equal(deploy.process.wait(60), 0, "the exit code of the deployment")
    while len(messages[-1]["data"].get("replicas", [])) < 2:
        messages.append(json.loads(link.receive()[1]))
    pairs = [("JoinRequest", request), ("JoinResponse", joined)] + [("ToAgent", it) for it in messages]
    equal(errors(pairs), [None] * len(pairs), "errors")
