"""A tag moves in a real registry, while the host keeps its old copy of that tag."""

from cluster import Cluster
from grounds import on_each_engine
from world import check, equal, full_only, starts_first, wait_for

SERVICE = "{{image: '{}', stop_grace_period: 0s, environment: {{A: {}}}, x-muster: {{image_updates: {{action: {}, interval: 10s}}}}}}"


@full_only
@starts_first
@on_each_engine
def test_image_updates_deploy_or_alert_and_neither_a_rollback_nor_an_update_is_undone(world, engine):
    cluster = Cluster(world, 1, engine)
    plane, [host] = cluster.plane, cluster.hosts
    address = plane.api("GET", "/api/v1/images")["address"]
    image, docker = f"{address}/shop/web:stable", ("docker", "--config", "/run/docker-config")
    token = plane.api("POST", "/api/v1/api-tokens", {"label": "ci", "role": "operator"})["token"]
    host.run("install", "-D", plane.ca, f"/etc/docker/certs.d/{address}/ca.crt")
    host.run(*docker, "login", address, "--username", "ci", "--password-stdin", text=token)

    def push(version):
        host.run("docker", "tag", f"lab/web:{version}", image)
        host.run(*docker, "push", image)
        host.run("docker", "tag", "lab/web:v1", image)

    def deploy(value):
        plane.deployed("shop", f"services: {{auto: {SERVICE.format(image, 1, 'deploy')}, told: {SERVICE.format(image, value, 'notify')}}}")

    def until_running(*versions):
        def probe():
            equal(plane.api("GET", "/api/v1/projects/shop")["deployment"], None, "the deployment in progress")
            equal(tuple(cluster.inside("shop", it, "cat", "/www/index.html").strip() for it in ("auto", "told")), versions, "versions")
            return True

        wait_for(f"the versions {versions}", probe, 120, 0.5)

    push("v1")
    deploy(1)
    equal([it["state"] for it in plane.table("images", "check", "shop")], ["up to date"] * 2, "the states")
    push("v2")
    until_running("v2", "v1")
    plane.must("services", "rollback", "shop/auto", "--yes")
    both = {("image_outdated", "shop/auto"), ("image_outdated", "shop/told")}
    wait_for("the alerts", lambda: both <= {(it["rule"], it["subject"]) for it in plane.table("alerts")}, 120, 0.5)
    plane.must("images", "update", "shop/told", "--yes")
    deploy(2)
    until_running("v1", "v2")
    equal([it["created_by"] for it in plane.table("deployments", "list")].count("image update"), 1, "automatic deployments")

    plane.must("images", "rm", "shop/web:stable", "--yes")
    code, _, said = plane.tool("images", "update", "shop", "--yes")
    check(code == 1 and "cannot check" in said, f"a tag that is gone: {code} {said}")
