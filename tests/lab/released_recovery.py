"""Records what outlives a release's server: the recovery file, a bucket with a continuous backup, and a host's project
records. Run it through tests/compat/generate."""

import functools
import json
import pathlib
import shutil
import sys
import tarfile

import database_images
import released_data_sets
import s3
from continuous import Shop
from databases import POSTGRES
from plane import AGENT, RECORDS
from released_state import HOST_FILES
from test_recovery import FILE, Site
from world import World, wait_for

# The recovery file and the server's database name the endpoint. Each lab has a loopback interface of its own.
start_bucket = functools.partial(s3.Faulty, port=8334)
LATER = "services:\n  note: {image: 'lab/busybox:1', command: [sleep, '36000'], init: true, environment: {NOTE: kept}}\n"


def record_continuous_backup(site: Site) -> str:
    """Returns a time between two writes that only the log has. The image differs between machines, so no replica is left."""
    database_images.load(site.lab, POSTGRES.image)
    shop = Shop(site, 15)
    shop.deploy()
    shop.until_covered()
    shop.sql("CREATE TABLE notes AS SELECT 'early' AS note")
    between = shop.now()
    shop.sql("INSERT INTO notes VALUES ('late')")
    shop.until_covered(shop.now())
    shop.must("services", "scale", "shop/db=0", "--yes")
    return between


def record(world: World, fixtures: pathlib.Path) -> None:
    site = Site(world, start_bucket, hosts=1)
    host, folder = site.hosts[0], world.folder
    between = record_continuous_backup(site)
    data_sets = released_data_sets.identities(site.plane)
    site.save_file()
    for key, content in site.bucket.objects.copy().items():
        file = folder / f"bucket{key}"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)

    # The bucket is saved, so only the host knows this project.
    site.plane.deployed("later", LATER)
    wait_for("both project records", lambda: len(list(host.path(RECORDS).glob("prj_*[0-9a-f]"))) >= 2, 120, pause=0.5)
    host.run("systemctl", "stop", AGENT)
    shutil.copytree(host.path(RECORDS), folder / "host/records")
    for name in HOST_FILES:
        shutil.copy(host.path(name), folder / "host")
    (folder / "expected.json").write_text(json.dumps({"credentials": site.plane.first, "between": between, "data_sets": data_sets}))
    with tarfile.open(fixtures / "recovery.tar.gz", "w:gz") as archive:
        for name in (FILE, "bucket", "host", "expected.json"):
            archive.add(folder / name, name)


if __name__ == "__main__":
    with World("fixtures") as scratch:
        record(scratch, pathlib.Path(sys.argv[1]))
