"""A server with two hosts: the guest, and a native lab host as its mesh peer."""

import grounds
import wire
from guest import PATIENCE, Guest
from muster import binary
from plane import Plane, join
from world import World

# The commands that turn each firewall on, with SSH and the manual's ports open, and off.
FIREWALLS = {
    "none": ("true", "true"),
    "ufw": ("ufw allow 22,80,443/tcp && ufw allow 5050/udp && ufw --force enable", "ufw disable"),
    # Docker looks for firewalld only when it starts.
    "firewalld": (
        "firewall-offline-cmd --add-port=80/tcp --add-port=443/tcp --add-port=5050/udp"
        " && systemctl enable --now firewalld && systemctl restart docker",
        "systemctl disable --now firewalld && systemctl restart docker",
    ),
}


class Stock:
    def __init__(self, world: World) -> None:
        self.lab = grounds.lab(world, 1)
        self.peer = self.lab.host(1)
        self.guest = Guest(world, self.lab)
        self.firewall = "none"
        self.plane = Plane(world, self.lab)
        # The guest downloads and hashes the server's binary.
        self.plane.program = world.folder / "muster"
        wire.run("strip", "-o", str(self.plane.program), str(binary()))
        self.plane.restart()
        join(self.plane, self.peer)
        self.guest.run(self.plane.join_command(self.guest.name))
        self.plane.until_host(self.guest.name, "online", PATIENCE)

    def use_firewall(self, name: str) -> None:
        if name != self.firewall:
            self.guest.run(f"{FIREWALLS[self.firewall][1]} && {FIREWALLS[name][0]}")
            self.firewall = name

    def deploy(self, project: str, text: str) -> None:
        self.plane.must("deploy", "--file", self.plane.files(project, text, None), "--yes", "--wait", seconds=PATIENCE)

    def container(self, project: str, service: str) -> str:
        """The ID of a service's running container on the guest."""
        return self.guest.run(f"docker ps -q -f label=muster.project={project} -f label=muster.service_name={service} | grep .")
