"""A new server takes over the living hosts of a lost one, as docs/guide/recover.md describes it."""

import re

import database_images
import test_backups
from cluster import Cluster
from databases import POSTGRES, Client
from journey import follow
from muster import binary
from plane import RECORDS, join_with
from test_install import says
from test_recovery import DATABASE, FILE, GUIDE, HOST_COPY, PATIENCE
from world import check, equal, full_only, wait_for

unready = test_backups.unready

DOMAIN = "shop.test"
SHOP = """services:
  note:
    image: lab/busybox:1
    command: [sleep, '36000']
    init: true
    volumes: ['data:/data', './motd:/etc/motd:ro']
    secrets: [key]
    environment: {COLOUR: '${COLOUR:-none}'}
    x-muster: {placement: {host: h1}, backup: {restore_test: false}}
  web:
    image: lab/web:v1
    init: true
    ports: ['0.0.0.0:8080:80']
    x-muster: {placement: {host: h2}, domains: {name: shop.test, port: 80, https: false}}
secrets: {key: {external: true}}
volumes: {data: {}}
"""
BESIDE = {"motd": "hello\n"}


def containers(site):
    """What changes if a container is restarted or replaced, or gets another volume."""
    found = [site.one("shop", name)[1] for name in ("note", "web")]
    return [(it["Id"], it["State"]["StartedAt"], sorted(mount["Source"] for mount in it["Mounts"])) for it in found]


def volume_in_use(site):
    return next(mount["Name"] for mount in site.one("shop", "note")[1]["Mounts"] if mount["Destination"] == "/data")


def the_site_answers(site):
    equal(site.get(site.hosts[0], DOMAIN), (200, "v1"), "the domain, through the mesh")
    equal(site.inside("shop", "note", "wget", "-qO-", "http://web").strip(), "v1", "the other host's service, by name")
    return True


def join_command(site, *flags):
    return re.search(r"^  (curl .*)", site.plane.must("hosts", "add", "--no-wait", *flags), re.M)[1]


def take_over(site, *flags):
    """Takes over all hosts while a visitor polls the published port. Returns what the last one said."""
    before, visitor = containers(site), site.poll(site.hosts[1], 8080)
    said = ""
    for host in site.hosts:
        said = join_with(host, join_command(site, *flags))
        the_site_answers(site)
    wait_for("both hosts", lambda: [it["in_sync"] and not it["adopting"] for it in site.plane.hosts()] == [True, True], PATIENCE, pause=0.3)
    visitor.unbroken()
    the_site_answers(site)
    equal(containers(site), before, "the containers, their start times and their mounts")
    in_use = [it["docker_name"] for it in site.plane.table("volumes", "list") if it["name"] == "data" and it["state"] == "in_use"]
    equal(in_use, [volume_in_use(site)], "the volume in use")
    return said


def a_restore_leaves_two_volumes_of_one_name(site):
    site.plane.must("secrets", "set", "shop/key", text="sesame")
    site.plane.must("env", "set", "shop", "COLOUR=red", "--no-deploy")
    site.plane.deployed("shop", SHOP, BESIDE)
    site.inside("shop", "note", "sh", "-c", "echo old >/data/note")
    backup = wait_for("a backup", lambda: test_backups.back_up(site.plane, "shop/data"), PATIENCE, pause=1)
    site.plane.must("backups", "restore", backup["id"], "--yes", seconds=PATIENCE)
    site.inside("shop", "note", "sh", "-c", "echo new >/data/note")
    wait_for("the site", lambda: the_site_answers(site), PATIENCE, pause=0.3)
    (site.world.folder / FILE).write_text(site.plane.must("backups", "recovery-file"))
    says(site.hosts[0].run("find", HOST_COPY, RECORDS)[1], ".db.zst.age", "prj_")


def the_plain_join_command_changes_nothing_and_names_the_flag(site):
    site.replace_plane(binary())
    code, said = site.hosts[0].run("sh", "-c", f"cd /run/join && {join_command(site)}", check=False, seconds=180)
    check(code != 0, said)
    says(said, "shop", "--take-over")
    equal(site.plane.hosts(), [], "the new server's hosts")
    the_site_answers(site)


def the_recovery_file_opens_the_records(site):
    says(GUIDE, f"muster hosts add --recovery-file {FILE}\n")
    said = take_over(site, "--recovery-file", FILE)
    says(said, "project/shop imported from its record")
    check("uploaded files" not in said, said)
    says(site.plane.must("env", "list", "shop"), "COLOUR")
    says(site.plane.deployed("shop", SHOP, BESIDE), "up to date")


@full_only
def without_it_the_project_is_rebuilt(site):
    says(GUIDE, "muster hosts add --take-over\n")
    site.replace_plane(binary())
    says(take_over(site, "--take-over"), "project/shop rebuilt from its containers", "lost: its Compose files")


@full_only
def its_files_deploy_onto_its_data_which_can_be_restored(site):
    volume = volume_in_use(site)
    site.plane.deployed("shop", SHOP, BESIDE)
    equal(volume_in_use(site), volume, "the volume")
    equal(site.inside("shop", "note", "cat", "/data/note", "/etc/motd", "/run/secrets/key"), "new\nhello\nsesame", "the data, the upload and the secret")
    backup = wait_for("a backup", lambda: test_backups.back_up(site.plane, "shop/data"), PATIENCE, pause=1)
    # The host still has the volume that the first restore replaced.
    site.plane.must("backups", "restore", backup["id"], "--yes", seconds=PATIENCE)
    equal(site.inside("shop", "note", "cat", "/data/note"), "new\n", "the restored data")


def test_journey_a_new_server_takes_over_two_hosts_without_restarting_a_container(world):
    follow(
        world, Cluster(world, 2),
        a_restore_leaves_two_volumes_of_one_name,
        the_plain_join_command_changes_nothing_and_names_the_flag,
        the_recovery_file_opens_the_records,
        without_it_the_project_is_rebuilt,
        its_files_deploy_onto_its_data_which_can_be_restored,
    )


@full_only
def test_a_host_that_has_left_its_lost_server_brings_its_containers_to_the_next(world):
    site = Cluster(world, 1)
    (host,) = site.hosts
    site.plane.must("secrets", "set", "shop/key", text="sesame")
    site.plane.deployed("shop", SHOP.replace("host: h2", "host: h1"), BESIDE)
    before, visitor = containers(site), site.poll(host, 8080)
    site.replace_plane(binary())
    host.run("muster", "agent", "leave", "--yes")
    says(host.run("sh", "-c", f"cd /run/join && {join_command(site)}", check=False, seconds=180)[1], "--take-over")
    says(join_with(host, join_command(site, "--take-over")), "project/shop rebuilt from its containers")
    wait_for("the release", lambda: (it := site.plane.host("h1"))["in_sync"] and not it["adopting"], PATIENCE, pause=0.3)
    visitor.unbroken()
    equal(containers(site), before, "the containers")
    site.inside("shop", "note", "sh", "-c", "echo kept >/data/note")
    backup = wait_for("a backup", lambda: test_backups.back_up(site.plane, "shop/data"), PATIENCE, pause=1)
    site.inside("shop", "note", "rm", "/data/note")
    site.plane.must("backups", "restore", backup["id"], "--yes", seconds=PATIENCE)
    equal(site.inside("shop", "note", "cat", "/data/note", "/etc/motd"), "kept\nhello\n", "the restored data and the upload")
    site.plane.must("volumes", "rm", "--replaced", "--yes")
    wait_for("the trash", lambda: all(state != "replaced" for *_, state in test_backups.volumes(site.plane)), PATIENCE, pause=0.3)


@full_only
def test_a_database_with_an_uploaded_script_is_restored_after_its_host_lost_all_volumes(world):
    site = Cluster(world, 1)
    plane, (host,) = site.plane, site.hosts
    database_images.load(site.lab, POSTGRES.image)
    database = DATABASE.replace("./init:/docker-entrypoint-initdb.d", "./init.sh:/docker-entrypoint-initdb.d/init.sh")
    plane.deployed("shop", "services:\n" + database, {"init.sh": "true\n"})
    Client(host, "shop", "db", POSTGRES).fill(3)
    backup = wait_for("a backup", lambda: test_backups.back_up(plane, "shop/data"), PATIENCE, pause=1)
    host.kill_unit("muster-agent", stay=True)
    host.run("sh", "-c", "docker rm -f $(docker ps -aq -f label=muster.project=shop) && docker volume rm $(docker volume ls -q -f name=muster-shop-)")
    host.start_unit("muster-agent")
    wait_for("the volume of the script", lambda: any("project.data" in it["Name"] for it in host.engine.volumes()), PATIENCE, pause=0.5)
    plane.must("backups", "restore", backup["id"], "--yes", seconds=PATIENCE)
    equal(Client(host, "shop", "db", POSTGRES).count(), 3, "the rows")
    equal(site.inside("shop", "db", "cat", "/docker-entrypoint-initdb.d/init.sh"), "true\n", "the script")
