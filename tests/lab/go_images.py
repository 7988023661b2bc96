"""Images of the interop build's Go programs. Like the contrib Collector's, they have no shell and no /etc/passwd."""

import re
import subprocess
from collections.abc import Iterable

from machines import Host
from world import BIN, World


def load(world: World, hosts: Iterable[Host], program: str) -> None:
    """`collector` becomes lab/otelcol:1, and `tracedapp` lab/traced:1."""
    tag, change = {"collector": ("lab/otelcol:1", "USER 10001"), "tracedapp": ("lab/traced:1", 'CMD ["/tracedapp"]')}[program]
    linked = subprocess.run(["ldd", BIN / program], capture_output=True, text=True, check=False).stdout
    archive = world.folder / f"{program}.tar"
    files = ["--transform=s/^collector$/otelcol-contrib/", "-C", str(BIN), program, *re.findall(r"/\S+", linked)]
    subprocess.run(["tar", "-chf", archive, *files], check=True, capture_output=True)
    for host in hosts:
        host.run("docker", "import", "--change", change, archive, tag)
