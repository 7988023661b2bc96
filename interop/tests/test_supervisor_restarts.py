"""The results that `muster supervisor` reports for restart commands, with Muster's server and signed messages."""

import json

from muster import Muster
from supervised import script, start_supervisor
from world import check, equal, wait_for


def test_supervisor_completes_a_restart_once_the_program_runs_again_and_reports_a_failed_one(world):
    server = Muster(world)
    starts, broken, held = (world.folder / name for name in ("starts", "broken", "held"))
    anchor, settings = world.folder / "anchor.pem", world.folder / "supervisor.yaml"
    anchor.write_text(server.api("GET", "/api/v1/attestation")["trust_anchor"])
    program = script(world.folder / "program", f"echo >> {starts}; test -e {broken} && echo 'no space' && exit 7; exec sleep 600")
    settings.write_text(json.dumps({
        "server": {"endpoint": server.url("ws"), "headers": {"Authorization": f"Bearer {server.enrolment}"}},
        "attestation": {"trust_anchor_file": str(anchor)},
        "capabilities": {"accepts_restart_command": True},
        "agent": {
            "mode": "generic", "executable": program, "config_apply_timeout": "1s", "startup_timeout": "5m",
            "health": {"command": ["test", "!", "-e", str(held)]},
            "description": {"identifying_attributes": {"service.name": "edge"}},
        },
        "storage": {"directory": str(world.folder / "storage")},
    }))
    start_supervisor(world, settings)
    uid = server.until("edge", "to be healthy", lambda agent: agent["healthy"], 60)["instance_uid"]
    check(server.api("GET", f"/api/v1/agents/{uid}")["signed_messages"], "its messages are signed")

    def restart():
        return server.api("POST", "/api/v1/restarts", {"agents": [uid], "timeout_seconds": 600})["id"]

    def until(number, state):
        def probe():
            [agent] = server.api("GET", f"/api/v1/restarts/{number}")["agents"]
            equal(agent["state"], state, f"the state of {agent}")
            return agent
        return wait_for(f"restart {number} to be {state}", probe)

    held.touch()
    first = restart()
    wait_for("the second start", lambda: len(starts.read_text()) == 2)
    until(first, "executing")
    # The result goes to a new connection.
    server.child.kill()
    server.start()
    held.unlink()
    check(until(first, "restarted")["reports_result"], "the result is reported")

    broken.touch()
    detail = until(restart(), "failed")["detail"]
    check("exited with code 7" in detail, detail)
