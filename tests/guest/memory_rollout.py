"""A rollout whose revision makes the agent of an installed supervisor run out of memory."""

import json

from guest import PATIENCE
from stock import Stock
from world import check, equal, wait_for

UNIT = "muster-supervisor"
STATE = f"/var/lib/{UNIT}/data"
PROGRAM = "/usr/local/bin/buffer"
# It stands in for a Collector: under load, it fills a buffer of the configured size, even if it is told to stop meanwhile.
SCRIPT = f"""#!/bin/sh -e
[ "$1" != components ] || exit 0
read -r size <"$1"
until [ -e {STATE}/load ]; do sleep 1; done
echo "$size" >{STATE}/size
exec perl -e '$SIG{{TERM}} = sub {{ $stop = 1 }}; sleep 5; $buffer = "x" x (shift() << 20); sleep 1 until $stop' "$size"
"""
SMALL_MIB, LIMIT_MIB, LARGE_MIB = 1, 128, 256


def install(stock: Stock, name: str) -> None:
    """Runs the console's command, which keeps the settings that it finds. The agent's service.name is `name`."""
    guest, plane = stock.guest, stock.plane
    settings = {
        "server": {"endpoint": plane.url("ws"), "headers": {"Authorization": "Bearer ${env:OPAMP_TOKEN}"}, "tls": {"ca_file": f"/etc/{UNIT}/ca.pem"}},
        "capabilities": {"accepts_remote_config": True},
        "agent": {
            "mode": "generic", "executable": PROGRAM, "args": ["{config_dir}/size"], "remote_files": ["size"],
            "description": {"identifying_attributes": {"service.name": name}},
        },
        "storage": {"directory": f"/var/lib/{UNIT}"},
    }
    guest.write(PROGRAM, SCRIPT.encode(), "755")
    guest.write(f"/etc/{UNIT}/supervisor.yaml", json.dumps(settings).encode())
    # Exhausting the whole guest would disturb the other tests.
    guest.write(f"/etc/systemd/system/{UNIT}.service.d/memory.conf", f"[Service]\nMemoryMax={LIMIT_MIB}M\n".encode())
    command = plane.api("GET", "/api/v1/supervisor/install")["command"]
    guest.run(f"export OPAMP_TOKEN={plane.enrolment} && {command} --executable {PROGRAM}")


def uninstall(stock: Stock) -> None:
    stock.guest.run("muster uninstall supervisor --delete-data --yes")


def rolls_back(stock: Stock, name: str) -> None:
    guest, plane = stock.guest, stock.plane

    def save(size: int) -> None:
        file = plane.world.folder / "size"
        file.write_text(f"{size}\n")
        plane.must("configs", "apply", name, "--file", file)

    def until_running(revision: int) -> None:
        def runs() -> bool:
            agent = plane.named(name)
            equal((agent["healthy"], agent["config"]["state"], agent["config"]["revision"]), (True, "in sync", revision), "the agent")
            return True

        wait_for(f"revision {revision} to run", runs, PATIENCE, pause=1)

    plane.until(name, "connected", lambda it: it["state"] == "connected", PATIENCE)
    save(SMALL_MIB)
    plane.must("assignments", "create", name, "--selector", f"service.name={name}", "--soak", "1s", "--yes", "--wait", seconds=PATIENCE)
    until_running(1)
    save(LARGE_MIB)
    plane.must("assignments", "set-revision", name, "2", "--soak", "30m", "--on-failure", "rollback", "--yes")
    until_running(2)
    guest.run(f"dmesg --clear && touch {STATE}/load")
    wait_for("the kernel's kill", lambda: "Memory cgroup out of memory" in guest.run("dmesg"), PATIENCE, pause=2)

    def rolled_back() -> bool:
        [assignment] = [it for it in plane.api("GET", "/api/v1/assignments")["items"] if it["config"] == name]
        equal(assignment["state"], "rolled back", "the assignment")
        return True

    wait_for("the rollback", rolled_back, PATIENCE, pause=1)
    until_running(1)
    equal(guest.run(f"cat {STATE}/size"), str(SMALL_MIB), "the size that the program last started with")
    shown = plane.must("assignments", "show", name)
    check("unhealthy" in shown, f"the rollback does not blame the agent's health: {shown}")
