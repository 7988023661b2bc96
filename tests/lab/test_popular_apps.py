"""Stand-ins for popular self-hosted apps, with the traits and times of the simulator's table and default settings."""

import functools
import re
import tomllib

import database_images
from cluster import Cluster
from stand_ins import Release, Site, Visitors, load_nginx, together
from world import ROOT, check, equal, full_only, stays

unready = database_images.unready

TABLE = ROOT / "crates/assembly/simulator/apps.toml"
# Together they have every trait. Each has a way in which its bad release fails.
CRASHES, FAILS_PAGES = {"crashes": True}, {"failing_pages": "all"}
APPS = {
    "nextcloud": CRASHES, "wordpress": FAILS_PAGES, "ghost": FAILS_PAGES, "gitea": FAILS_PAGES, "vaultwarden": CRASHES,
    "n8n": FAILS_PAGES, "keycloak": CRASHES, "umami": FAILS_PAGES, "mastodon": FAILS_PAGES, "jellyfin": CRASHES,
}


def site_of(cluster, app):
    health_check = app.get("health_check")
    if health_check:
        health_check = health_check | {key: f"{health_check[key]}s" for key in ("interval", "start_period")}
    return Site(
        cluster, app["name"], behind_nginx=app["behind_proxy"], has_volume=app["own_volume"], has_job=app["migrates"] == "job",
        health_check=health_check,
    )


def release_of(app, version):
    return Release(
        version=version,
        schema=1 if app["migrates"] == "never" else version,
        start_seconds=app["start_seconds"],
        migration_seconds=app["upgrade_seconds"] - app["start_seconds"],
        migrates_at_start=app["migrates"] != "job",
        **{key: value for key, value in app.items() if key in (
            "while_starting", "root_status", "database", "sqlite_file", "migration_table", "upgrades_volume", "refuses_newer_data",
        )},
    )


def deploys_upgrades_and_comes_back(app, cluster):
    site, good = site_of(cluster, app), release_of(app, 2)
    site.deploy(release_of(app, 1))
    with Visitors(site) as visitors:
        site.deploy(good)
        visitors.until_served(100)
        stays("the upgrade is done", lambda: site.deployment()["state"] == "done", 60, pause=2)
        deployment = site.fail(release_of(app, 3).but(**APPS[app["name"]]))
    site.check_no_start_on_newer_data(good)
    if app["migrates"] == "never":
        equal((deployment["state"], deployment["next_step"]), ("rolled back", None), f"the end of {deployment}")
    else:
        command = re.search(r"`muster ([^`]+)`", deployment["next_step"] or "")
        check(command, f"no advice in {deployment}")
        site.muster(*command[1].split(), "--yes")
    site.until_serving(good)
    equal(site.sql(good, f'SELECT max(version) FROM "{good.migration_table}"'), str(good.schema), "the version of the data")
    site.check_no_start_on_newer_data(good)


@full_only
def test_ten_popular_apps_deploy_upgrade_and_come_back_from_a_bad_upgrade_with_one_command(world):
    table = {app["name"]: app for app in tomllib.loads(TABLE.read_text())["app"]}
    cluster = Cluster(world, 1)
    database_images.load(cluster.lab, "postgres:15", "mariadb:10.11")
    load_nginx(cluster)
    together(cluster, named={name: functools.partial(deploys_upgrades_and_comes_back, table[name]) for name in APPS})
