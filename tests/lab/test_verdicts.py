"""A release is judged by what its visitors get, also behind the project's own nginx."""

import functools

from cluster import Cluster
from stand_ins import Release, Site, Visitors, load_nginx, together
from world import check, equal, full_only, starts_first

GOOD = Release()
NEXT = Release(version=2)
# It must also cover the start of a container on a slow machine.
DEADLINE = "45s"
HEALTH_CHECK = {"interval": "2s", "timeout": "20s"}


def with_nginx(world, hosts=1):
    cluster = Cluster(world, hosts)
    load_nginx(cluster)
    return cluster


def never_gets_a_visitor(site, bad, cause, deadline=DEADLINE):
    site.deploy(GOOD)
    with Visitors(site) as visitors:
        deployment = site.fail(bad, deadline)
        visitors.check_unharmed("v1")
    check(deployment["state"] == "rolled back" and cause in deployment["reason"], str(deployment))


def behind_nginx_an_app_that_moves_to_another_port_is_rolled_back(cluster):
    never_gets_a_visitor(Site(cluster, "port", behind_nginx=True), NEXT.but(port=8000), "does not open port 80")


@full_only
def behind_nginx_an_app_that_answers_400_is_rolled_back(cluster):
    never_gets_a_visitor(Site(cluster, "hosts", behind_nginx=True), NEXT.but(every_status="400"), "answers with 400, against 200 before")


@full_only
def an_app_that_turns_200_into_403_is_rolled_back(cluster):
    never_gets_a_visitor(Site(cluster, "own"), NEXT.but(every_status="403"), "answers with 403, against 200 before")


def updates_without_a_failed_request(site, old, new):
    site.deploy(old)
    with Visitors(site) as visitors:
        site.deploy(new)
        visitors.check_unharmed("v1", "v2")


@full_only
def behind_nginx_a_start_of_20_seconds_fails_no_request(cluster):
    updates_without_a_failed_request(Site(cluster, "slow", behind_nginx=True), GOOD, NEXT.but(start_seconds=20))


@full_only
def behind_nginx_an_open_port_gets_no_visitor_before_it_answers(cluster):
    updates_without_a_failed_request(Site(cluster, "cold", behind_nginx=True), GOOD, NEXT.but(start_seconds=15, warm_up_seconds=8))


def an_app_with_a_volume_stops_first_and_fails_no_request(cluster):
    updates_without_a_failed_request(Site(cluster, "held", has_volume=True), GOOD, NEXT.but(start_seconds=3, while_starting="503"))


def seconds_of_harm(site):
    """A release that fails half of its real pages rolls back. Returns the time from its first failed request to its last."""
    site.deploy(GOOD)
    with Visitors(site) as visitors:
        deployment = site.fail(NEXT.but(failing_pages="half"))
        equal(deployment["state"], "rolled back", f"the state of {deployment}")
        equal([site.page() for _ in range(5)], [(200, "v1")] * 5, "pages after the rollback")
        visitors.until_served()
    equal({status for _, status, _ in visitors.failures}, {500}, "the statuses of the failed requests")
    return visitors.seconds_of_harm()


def a_release_that_fails_half_of_its_real_pages_is_rolled_back(cluster):
    seconds_of_harm(Site(cluster, "half"))


@starts_first
def test_a_release_is_compared_with_the_one_before_from_where_visitors_enter(world):
    together(
        with_nginx(world),
        behind_nginx_an_app_that_moves_to_another_port_is_rolled_back,
        behind_nginx_an_app_that_answers_400_is_rolled_back,
        behind_nginx_a_start_of_20_seconds_fails_no_request,
        behind_nginx_an_open_port_gets_no_visitor_before_it_answers,
        an_app_that_turns_200_into_403_is_rolled_back,
        an_app_with_a_volume_stops_first_and_fails_no_request,
        a_release_that_fails_half_of_its_real_pages_is_rolled_back,
    )


def behind_nginx_an_app_that_answers_403_is_rolled_back(cluster):
    site = Site(cluster, "index", behind_nginx=True, health_check=HEALTH_CHECK)
    never_gets_a_visitor(site, NEXT.but(every_status="403"), "answers with 403, against 200 before", deadline=None)


def an_app_without_a_health_check_may_start_for_90_seconds(cluster):
    updates_without_a_failed_request(Site(cluster, "jvm"), GOOD, NEXT.but(start_seconds=90))


def an_app_may_start_for_longer_than_its_health_check_allows(cluster):
    site = Site(cluster, "checked", health_check={"interval": "10s", "retries": 3})
    updates_without_a_failed_request(site, GOOD, NEXT.but(start_seconds=40))


def behind_nginx_an_app_may_answer_503_while_it_starts(cluster):
    updates_without_a_failed_request(Site(cluster, "loading", behind_nginx=True), GOOD, NEXT.but(start_seconds=70, while_starting="503"))


def an_app_may_always_answer_401_at_its_root(cluster):
    updates_without_a_failed_request(Site(cluster, "api"), GOOD.but(root_status=401), NEXT.but(root_status=401))


@full_only
def test_the_default_limits_pass_slow_releases_and_stop_wrong_ones(world):
    together(
        with_nginx(world),
        behind_nginx_an_app_that_answers_403_is_rolled_back,
        an_app_without_a_health_check_may_start_for_90_seconds,
        an_app_may_start_for_longer_than_its_health_check_allows,
        behind_nginx_an_app_may_answer_503_while_it_starts,
        an_app_may_always_answer_401_at_its_root,
    )


SETUPS = {
    "plain": {},
    "checked": {"health_check": HEALTH_CHECK},
    "nginx": {"behind_nginx": True},
    "nginx-checked": {"behind_nginx": True, "health_check": HEALTH_CHECK},
}


@full_only
def test_half_failing_pages_roll_back_in_each_setup_and_the_seconds_of_harm_are_printed(world):
    def measure(name, cluster):
        for attempt in range(1, 4):
            seconds = seconds_of_harm(Site(cluster, f"{name}-{attempt}", **SETUPS[name]))
            world.steps.append((f"of failed requests: {name}", seconds))

    together(with_nginx(world), named={name: functools.partial(measure, name) for name in SETUPS})


def a_move_and_a_restore_end_when_the_site_answers(name, cluster):
    site = Site(cluster, name, behind_nginx=name == "nginx", has_volume=True)
    site.deploy(GOOD.but(start_seconds=10))
    cluster.inside(name, "app", "sh", "-c", "echo photo >/data/upload")
    [other] = [host for host in cluster.hosts if host is not cluster.host_of(name, "app")]
    site.muster("services", "move", f"{name}/app", "--to", other.name, "--yes")
    equal(site.page(), (200, "v1"), "a page after the move")
    site.muster("backups", "create", f"{name}/files")
    cluster.inside(name, "app", "rm", "/data/upload")
    site.muster("backups", "restore", f"{name}/files", "--yes")
    equal(site.page(), (200, "v1"), "a page after the restore")
    equal(cluster.inside(name, "app", "cat", "/data/upload"), "photo\n", "the upload")


@full_only
def test_a_move_and_a_restore_wait_for_a_slow_app_without_a_health_check(world):
    cluster = with_nginx(world, hosts=2)
    cluster.until_meshed()
    together(cluster, named={name: functools.partial(a_move_and_a_restore_end_when_the_site_answers, name) for name in ("nginx", "direct")})
