"""The app of notes.yaml, as a client on the wire sees it."""

import functools
import pathlib
import subprocess

import database_images
from guest import PATIENCE
from pebble import self_signed
from stock import Stock
from world import World, check, equal, wait_for

IMAGE = "postgres:15"


class Notes:
    def __init__(self, world: World, stock: Stock) -> None:
        self.stock = stock
        self.rows: set[str] = set()
        database_images.load(stock.lab, IMAGE)
        stock.guest.run("docker load", subprocess.check_output(stock.peer.command("docker", "save", f"lab/{IMAGE}")))
        self.certificate, key = self_signed(world.folder, "notes", "DNS:*.notes.test")
        stock.plane.must("ingress", "certificates", "upload", self.certificate, key)
        stock.deploy("notes", pathlib.Path(__file__).with_name("notes.yaml").read_text())

    def paths(self) -> dict[str, tuple[str, str]]:
        """For each path that traffic takes, an address and a URL that lists the rows."""
        guest, peer = self.stock.guest.ip, self.stock.peer.ip
        return {
            "the guest's ingress, DNS and bridge": (guest, "https://near.notes.test/cgi-bin/notes"),
            "the guest's published port": (guest, "http://near.notes.test:8080/cgi-bin/notes"),
            "the peer's container to the guest's": (peer, "https://far.notes.test/cgi-bin/notes"),
            "the guest's container to the peer's": (guest, "https://near.notes.test/cgi-bin/relay"),
            "the peer's ingress to the guest's container": (peer, "https://near.notes.test/cgi-bin/notes"),
            "the guest's ingress to the peer's container": (guest, "https://far.notes.test/cgi-bin/notes"),
        }

    def get(self, address: str, url: str) -> str:
        """The body, or curl's error."""
        curl = ["curl", "-fsS", "--noproxy", "*", "--max-time", "30", "--cacert", self.certificate, "--connect-to", f"::{address}:", url]
        done = subprocess.run(self.stock.lab.client(*curl), capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def add(self, row: str) -> None:
        self.rows.add(row)
        url = f"https://near.notes.test/cgi-bin/notes?{row}"
        wait_for(f"the new row {row}", lambda: self._lists_rows(self.stock.guest.ip, url), PATIENCE, pause=3)

    def until_served(self) -> None:
        """Waits until every path returns every row, and the server agrees that all is well."""
        check(self.rows, "there is no row to look for")
        for path, request in self.paths().items():
            wait_for(f"the rows through {path}", functools.partial(self._lists_rows, *request), PATIENCE, pause=3)
        wait_for("healthy services and a healthy mesh", self._is_healthy, PATIENCE, pause=2)

    def _lists_rows(self, address: str, url: str) -> bool:
        equal(set(self.get(address, url).splitlines()), self.rows, url)
        return True

    def _is_healthy(self) -> bool:
        plane = self.stock.plane
        equal([it["state"] for it in plane.api("GET", "/api/v1/mesh")["hosts"]], ["healthy"] * 2, "the mesh")
        equal({name: it["state"] for name, it in plane.services("notes").items()}, dict.fromkeys(("db", "near", "far"), "running"), "services")
        return True
