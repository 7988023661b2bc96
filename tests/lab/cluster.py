"""A control plane with several joined hosts."""

import http.client
import pathlib
import shutil
from collections.abc import Sequence
from typing import Any

import grounds
import sockets
from machines import Host
from plane import Plane, join
from witness import Poller
from world import World, check, equal, wait_for

Json = dict[str, Any]


class Cluster:
    """Hosts h1, h2 and so on. `flags` go to the server. Without `joined` the test joins the hosts itself."""

    def __init__(self, world: World, hosts: int = 3, engine: str = grounds.ENGINE, flags: Sequence[str] = (), *, joined: bool = True) -> None:
        self.world = world
        self.lab = grounds.lab(world, hosts, engine)
        self.lab.load()
        self.hosts: list[Host] = self.lab.hosts()
        self.plane = Plane(world, self.lab, flags)
        for host in self.hosts if joined else ():
            join(self.plane, host)

    def replace_plane(self, program: pathlib.Path) -> None:
        """Starts over with an empty control plane from another binary."""
        self.plane.stop()
        shutil.rmtree(self.plane.data)
        self.plane.program = program
        self.plane.start()

    def running(self, project: str, service: str) -> list[tuple[Host, Json]]:
        """The running containers of a service on the hosts that have power, as the engines list them."""
        labels = [f"muster.project={project}", f"muster.service_name={service}", "muster.kind=replica"]
        return [(host, it) for host in self.hosts if host.pid for it in host.engine.containers(label=labels) if it["State"] == "running"]

    def one(self, project: str, service: str) -> tuple[Host, Json]:
        """The only running container of a service, inspected."""
        found = self.running(project, service)
        equal(len(found), 1, f"running containers of {project}/{service}")
        host, container = found[0]
        return host, host.engine.inspect(container["Id"])

    def host_of(self, project: str, service: str) -> Host:
        return self.one(project, service)[0]

    def namespace(self, project: str, service: str) -> str:
        return sockets.namespace_of(*self.one(project, service))

    def attempt(self, project: str, service: str, *argv: str) -> tuple[int, str]:
        """Runs a command in the service's only container: exit code and output."""
        host, container = self.one(project, service)
        code, output = host.run("docker", "exec", container["Id"], *argv, check=False)
        return code, output

    def inside(self, project: str, service: str, *argv: str) -> str:
        """The output of a command that must succeed."""
        code, output = self.attempt(project, service, *argv)
        check(code == 0, f"{' '.join(argv)} in {project}/{service} exited with {code}: {output}")
        return output

    def poll(self, host: Host, port: int, path: str = "/") -> Poller:
        return Poller(self.world, self.lab.wire.path, host.ip, port, path)

    def get(self, host: Host, domain: str, path: str = "/") -> tuple[int, str]:
        """Requests a domain from a host's ingress over plain HTTP: status and body, or 0 and the error."""
        connection = http.client.HTTPConnection(domain)
        [tcp] = sockets.make(self.lab.wire.path)
        # The ingress may hold a request for a minute.
        tcp.settimeout(70)
        with tcp:
            try:
                tcp.connect((host.ip, 80))
                connection.sock = tcp
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode().strip()
            except (OSError, http.client.HTTPException) as error:
                return 0, repr(error)

    def mesh(self) -> dict[str, Json]:
        """Mesh health by host name."""
        return {host["name"]: host for host in self.plane.api("GET", "/api/v1/mesh")["hosts"]}

    def until_meshed(self) -> None:
        def healthy() -> bool:
            mesh = self.mesh()
            check(all(host["state"] == "healthy" for host in mesh.values()), str(mesh))
            return True

        wait_for("a healthy mesh", healthy, 90, pause=0.3)
