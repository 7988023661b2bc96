"""Our client on opamp-go, with packages made by tar and signed by minisign."""

import hashlib

from client_harness import Json, Session, b64, bearer, file_server, run
from world import World, check, equal, wait_for


class Repository:
    """Signed packages, and an agent that trusts the key "trusted"."""

    def __init__(self, world: World, scheme: str) -> None:
        self.folder, self.installed = world.folder / "repository", world.folder / "packages"
        (self.folder / "tree/bin").mkdir(parents=True)
        (self.folder / "tree/bin/link").symlink_to("../version")
        for key in ("trusted", "foreign"):
            run(self.folder, f"minisign -G -W -p {key}.pub -s {key}.key")
        self.url, self.requested = file_server(world, self.folder)
        self.session = Session(world, scheme, "--packages", self.installed, "--package-key", (self.folder / "trusted.pub").read_text())

    def package(self, version: str, sign: str = "-s trusted.key", **file: object) -> Json:
        (self.folder / "tree/version").write_text(version)
        run(self.folder, f"tar -czf {version} -C tree .")
        run(self.folder, f"minisign -S {sign} -m {version}")
        described = {
            "downloadUrl": f"{self.url}/{version}",
            "contentHash": b64(hashlib.sha256((self.folder / version).read_bytes()).digest()),
            "signature": b64((self.folder / f"{version}.minisig").read_bytes()),
            "headers": bearer("download"),
        }
        return {"version": version, "hash": b64(version), "file": {**described, **file}}

    def sync(self, packages: Json) -> Json:
        """Offers the packages and returns their final statuses."""
        digest = b64(str(next(self.session.hashes)))
        self.session.send(packagesAvailable={"packages": packages, "allPackagesHash": digest})

        def finished() -> bool:
            last = self.session.received("packageStatuses")[-1]
            states = {status.get("status") for status in last.get("packages", {}).values()}
            return last.get("serverProvidedAllPackagesHash") == digest and states <= {None, "PackageStatusEnum_InstallFailed"}

        wait_for("the sync to finish", finished)
        return self.session.received("packageStatuses")[-1].get("packages", {})

    def version(self, path: str) -> str:
        return (self.installed / path / "bin/link").read_text()


def test_dl_1_our_client_installs_upgrades_and_removes_packages(world: World) -> None:
    repository = Repository(world, "http")
    one, two, addon = (repository.package(version) for version in ("1", "2", "a"))
    repository.sync({"": one, "addon": addon})
    equal(repository.sync({"": two, "addon": addon})[""]["agentHasVersion"], "2", "reported version")
    equal([repository.version(path) for path in ("_default/current", "_default/previous", "addon/current")], ["2", "1", "a"], "files")
    before = repository.session.received("packageStatuses")[-1]
    equal(repository.session.restart()["message"]["packageStatuses"], before, "statuses after a restart")
    equal(list(repository.sync({"": {**one, "hash": b64("same file")}})), [""], "reported packages")
    equal(repository.version("_default/current"), "1", "files after a downgrade")
    check(not (repository.installed / "addon").exists(), "the add-on is deleted")
    equal(repository.requested, ["/1", "/a", "/2"], "downloads")


def test_sec_18_our_client_keeps_its_package_when_an_offer_is_bad(world: World) -> None:
    repository = Repository(world, "ws")
    good = repository.package("1")
    repository.sync({"app": good})
    for reason, bad in (
        ("hash mismatch", repository.package("2", contentHash=b64(bytes(32)))),
        ("signature does not match", repository.package("3", signature=good["file"]["signature"])),
        ("does not trust", repository.package("4", "-s foreign.key")),
        ("no signature", repository.package("5", signature="")),
        (".minisig", repository.package("6", signature=b64("garbage"))),
        ("legacy", repository.package("7", "-l -s trusted.key")),
        ("403", repository.package("8", headers={})),
        ('the word "fail"', repository.package("fail")),
    ):
        status = repository.sync({"app": bad})["app"]
        check(reason in status.get("errorMessage", ""), f"{reason!r} in {status}")
        equal((status["agentHasVersion"], repository.version("app/current")), ("1", "1"), "version")
        equal(len(list((repository.installed / "app").iterdir())), 3, "manifest, link and one version")
