"""A scoped team's containers and the LAN, which is a private address on the lab's own wire."""

import projects
import sockets
import wire
from grounds import OneHost
from world import equal, full_only, wait_for

LAN = "192.168.77.1"
PORT = 7000


def app(port):
    return f"""services:
  web:
    image: lab/web:v1
    ports: ["{port}:80"]
{projects.WELL}  other:
    image: lab/web:v2
{projects.WELL}"""


@full_only
def test_a_teams_container_reaches_the_internet_and_its_own_project_but_not_the_lan(world):
    ground = OneHost(world)
    plane, host = ground.plane, ground.host
    ground.lab.wire.ip(f"addr add {LAN}/32 dev bridge\n")
    plane.deployed("old", app(8080))
    user = {"name": "ann", "role": "operator", "password": "a long enough password", "scope": {"projects": ["old", "new"]}}
    plane.api("POST", "/api/v1/users", user)
    plane.deployed("new", app(8081))

    def reached(project):
        targets = {"internet": (wire.CLIENT, PORT), "lan": (LAN, PORT), "old": (host.ip, 8080), "new": (host.ip, 8081)}
        names = []
        for name, address in targets.items():
            with sockets.make(sockets.namespace_of(host, ground.one(project, "other")))[0] as client:
                client.settimeout(3)
                names += [name] if client.connect_ex(address) == 0 else []
        return names

    with sockets.listen(ground.lab.wire.path, PORT):
        wait_for("the published ports", lambda: reached("old") == ["internet", "lan", "old", "new"], 30, pause=1)
        equal(reached("new"), ["internet", "new"], "what the team's new project reaches")
        ground.leads_to("new", "other", "web", "web")
        started = ground.starts("new")
        plane.must("deploy", "--file", plane.files("new", app(8081), None), "--yes", "--wait", "--allow-host-access")
        wait_for("the LAN", lambda: "lan" in reached("new"), 30, pause=1)
        equal(ground.starts("new"), started, "the containers")
