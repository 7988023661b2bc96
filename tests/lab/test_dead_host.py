"""A host dies under a writer and one command brings its app back, as docs/guide/dead-host.md describes it."""

import re

import database_images
import s3
import test_continuous
import wire
from continuous import PATIENCE, Shop
from journey import follow
from plane import join
from test_install import says
from test_recovery import Site
from world import ROOT, check, equal, full_only, starts_first, wait_for

unready = test_continuous.unready

GUIDE = (ROOT / "docs/guide/dead-host.md").read_text()
COMMAND = "muster hosts recover h1"
IDLE = {
    "image": "lab/busybox:1", "command": ["sleep", "36000"], "init": True, "healthcheck": {"test": ["CMD", "true"], "interval": "3s"},
    "depends_on": {"db": {"condition": "service_healthy"}},
}
OTHERS = {
    "web": {**IDLE, "volumes": ["./uploads:/uploads"], "x-muster": {"backup": "daily"}},
    "cache": {**IDLE, "volumes": ["./cache:/cache"], "x-muster": {"backup": False}},
}


def hosts_of_services(shop):
    return {shop.cluster.host_of("shop", name).name for name in ("db", *OTHERS)}


def an_app_with_uploads_is_backed_up_under_a_writer(shop):
    site = shop.cluster
    shop.deploy(**OTHERS)
    shop.sql("CREATE TABLE notes (n serial, at timestamptz)")
    test_continuous.start_writer(shop)
    writing_since = shop.now()
    site.inside("shop", "web", "sh", "-c", "echo photo >/uploads/photo")
    # The schedule's first backup may be running.
    wait_for("a backup of the uploads", lambda: shop.must("backups", "create", "shop/./uploads"), PATIENCE, pause=1)
    join(site.plane, site.hosts[1])
    shop.until_covered(writing_since)
    shop.old_volume = shop.volume()


def the_status_names_the_command_and_the_loss(shop):
    site = shop.cluster
    shop.last_write = shop.sql("SELECT max(at) FROM notes")
    site.hosts[0].kill()

    def status():
        said = site.plane.tool("status")[1]
        says(said, COMMAND, "loses up to")
        return said

    print(wait_for("the advice", status, PATIENCE, pause=1))


def one_command_brings_it_back_with_at_most_a_minute_lost(shop):
    site = shop.cluster
    check(COMMAND in GUIDE, f"the guide does not have `{COMMAND}`")
    code, out, err = site.plane.tool(*COMMAND.split()[1:], "--yes", seconds=PATIENCE)
    print(err + out)
    equal(code, 0, err + out)
    says(err, "volume data of shop returns to", "volume ./cache of shop starts empty")
    wait_for("all services on h2", lambda: hosts_of_services(shop) == {"h2"}, PATIENCE, pause=0.5)
    lost = float(shop.sql(f"SELECT extract(epoch FROM '{shop.last_write}' - max(at)) FROM notes"))
    check(lost <= 60, f"{lost} s of writes are lost")
    announced = re.search(r"volume data of .* up to (\d+) (s|min)", err)
    check(lost <= int(announced[1]) * {"s": 1, "min": 60}[announced[2]], f"{lost} s are lost, but the plan said: {err}")
    equal(site.inside("shop", "web", "cat", "/uploads/photo"), "photo\n", "the upload")
    equal(shop.volume()["data_set"], shop.old_volume["data_set"], "the data set")


def the_old_host_returns_without_its_containers_and_keeps_its_data(shop):
    old = shop.cluster.hosts[0]
    old.boot()
    shop.deploy(**OTHERS | {"web": OTHERS["web"] | {"environment": {"VERSION": "2"}}})
    wait_for("no containers on h1", lambda: not old.engine.containers(label=["muster.project=shop"]), PATIENCE, pause=0.5)
    equal(hosts_of_services(shop), {"h2"}, "the services' hosts")
    left = {volume["name"]: volume["state"] for volume in shop.cluster.plane.table("volumes", "list") if volume["host"] == "h1"}
    equal(left, {"data": "replaced", "project.data": "replaced"}, "the volumes on h1")
    check(shop.old_volume["docker_name"] in [volume["Name"] for volume in old.engine.volumes()], "the old volume is gone")


@full_only
def uploads_return_after_their_docker_volume_is_removed(shop):
    site, host = shop.cluster, shop.cluster.hosts[1]
    containers = [site.one("shop", name)[1]["Id"] for name in OTHERS]
    [volume] = [it["Name"] for it in host.engine.volumes() if "project.data" in it["Name"]]
    host.run("systemctl", "stop", "muster-agent")
    host.run("docker", "rm", "--force", *containers)
    host.run("docker", "volume", "rm", volume)
    host.run("systemctl", "start", "muster-agent")
    wait_for("all services", lambda: hosts_of_services(shop), PATIENCE, pause=0.5)
    equal(site.inside("shop", "web", "cat", "/uploads/photo"), "photo\n", "the upload")


@starts_first
def test_journey_one_command_brings_an_app_back_from_a_dead_host(world):
    site = Site(world, s3.Seaweed, 2)
    for host in site.hosts:
        wire.run("mount", "-o", "remount,size=6g", str(host.folder / "disk"))
    database_images.load(site.lab, "postgres:15")
    follow(
        world, Shop(site, 15),
        an_app_with_uploads_is_backed_up_under_a_writer,
        the_status_names_the_command_and_the_loss,
        one_command_brings_it_back_with_at_most_a_minute_lost,
        the_old_host_returns_without_its_containers_and_keeps_its_data,
        uploads_return_after_their_docker_volume_is_removed,
    )
