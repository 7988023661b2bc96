"""HTTP requests to a host from another machine. Every name leads to that host."""

import subprocess

from machines import Host
from world import equal, wait_for


def visit(host: Host, url: str, login: str = "") -> tuple[int, str]:
    """The status and the body, or 0 without an answer. `login` is USER:PASSWORD."""
    curl = ["curl", "--silent", "--max-time", "10", "--write-out", "%{http_code}", "--connect-to", f"::{host.ip}:", url]
    if login:
        curl += ["--user", login]
    output = subprocess.run(host.lab.client(*curl), capture_output=True, text=True, check=False).stdout
    return int(output[-3:]), output[:-3]


def until_status(host: Host, url: str, status: int, login: str = "") -> str:
    """Returns the body."""
    def probe() -> list[str]:
        found, body = visit(host, url, login)
        equal(found, status, f"the status of {body[:200]!r}")
        return [body]

    [body] = wait_for(f"{url} {'with' if login else 'without'} a login", probe, 120, pause=0.3)
    return str(body)
