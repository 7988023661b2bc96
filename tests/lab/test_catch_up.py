"""A server whose database fell behind catches up from the records that its hosts keep."""

import datetime
import shutil

import grounds
import projects
from journey import follow
from plane import RECORDS, join
from test_journey_database import Shop, the_app_reads_its_database_with_its_password
from witness import Poller
from world import check, equal, full_only, wait_for

PATIENCE = 240
PAGE_PORT = 8090
SERVICES = (("shop", "web"), ("shop", "db"), ("page", "web"))


@full_only
def test_a_server_whose_directory_is_reverted_catches_up_without_a_command(world):
    follow(
        world, Shop(world, grounds.ENGINE),
        the_app_reads_its_database_with_its_password,
        the_directory_is_copied,
        a_project_is_added_and_the_database_is_moved_and_updated,
        the_revert_restarts_no_container_and_fails_no_request,
        exec_a_backup_and_a_deployment_work,
    )


def until_equal(what, probe, expected):
    wait_for(what, lambda: equal(probe(), expected, what) or True, PATIENCE, pause=0.5)


def until_in_sync(shop):
    until_equal("the hosts", lambda: [(it["state"], it["adopting"], it["in_sync"]) for it in shop.plane.hosts()], [("online", False, True)] * 2)


def until_recorded(shop, project, service):
    """Waits until the service's host has a project record that is newer than the service's container."""
    host, container = shop.one(project, service)
    started = datetime.datetime.fromisoformat(container["State"]["StartedAt"]).timestamp()
    wait_for(f"the record of {project}", lambda: any(it.stat().st_mtime > started for it in host.path(RECORDS).glob("prj_*[0-9a-f]")), PATIENCE, pause=0.3)


def containers(shop):
    found = [shop.one(*it) for it in SERVICES]
    return [(host.name, it["Id"], it["State"]["StartedAt"]) for host, it in found]


def lists(shop):
    columns = {
        "projects": ("name",), "services": ("project", "name", "release", "state"),
        "volumes": ("project", "name", "host", "state"), "trash": ("id",),
    }
    return {noun: sorted([it[key] for key in keys] for it in shop.plane.table(noun, "list")) for noun, keys in columns.items()}


def holds(shop):
    return {it["id"]: it["effects"] for it in shop.plane.api("GET", "/api/v1/holds")["items"]}


def the_directory_is_copied(shop):
    join(shop.plane, shop.hosts[1])
    shop.until_meshed()
    shop.plane.stop()
    shop.copy = shutil.copytree(shop.plane.data, shop.world.folder / "copy")
    shop.plane.start()
    until_in_sync(shop)


def a_project_is_added_and_the_database_is_moved_and_updated(shop):
    shop.muster("deploy", "--file", shop.plane.files("page", projects.page(port=PAGE_PORT), None), "--yes")
    until_recorded(shop, "page", "web")
    shop.muster("services", "move", "shop/db", "--to", "h2", "--yes")
    shop.stack["services"]["db"]["command"] += ["-c", "max_connections=77"]
    shop.deploy()
    shop.check_data()
    until_equal("the services", lambda: {it["state"] for it in shop.plane.table("services", "list")}, {"healthy"})
    until_in_sync(shop)
    until_recorded(shop, "shop", "db")


def the_revert_restarts_no_container_and_fails_no_request(shop):
    plane, running, listed, failures = shop.plane, containers(shop), lists(shop), len(shop.customers.errors)
    poller = Poller(shop.world, shop.lab.wire.path, shop.host_of("page", "web").ip, PAGE_PORT, pause=0.1)
    plane.stop()
    shutil.rmtree(plane.data)
    shutil.copytree(shop.copy, plane.data)
    plane.start()

    until_equal("the lists", lambda: lists(shop), listed)
    wait_for("no hold but the history's", lambda: check(list(held := holds(shop)) == ["history:server"], str(held)) or True, PATIENCE, pause=0.5)
    until_in_sync(shop)
    shop.check_data()
    answered = len(poller.answers)
    wait_for("more requests", lambda: poller.failures or len(poller.answers) > answered + 20, PATIENCE)
    poller.unbroken()
    equal((containers(shop), lists(shop)), (running, listed), "the containers and the lists")
    equal(shop.customers.errors[failures:], [], "failed orders")


def exec_a_backup_and_a_deployment_work(shop):
    _, *others = containers(shop)
    equal(shop.sql("SHOW max_connections"), "77", "the setting from after the copy")
    shop.muster("backups", "create", "shop/data", "--mode", "dump")
    shop.stack["services"]["web"]["environment"]["VERSION"] = "2"
    shop.deploy()
    equal(shop.inside("shop", "web", "sh", "-c", "echo $VERSION"), "2\n", "the app's version")
    shop.check_data()
    equal((containers(shop)[1:], list(holds(shop))), (others, ["history:server"]), "the other containers, and the holds")
