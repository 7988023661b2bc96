"""The built-in registry with real engines: push, deploy, garbage collection, and a restore of the server."""

from cluster import Cluster
from grounds import ENGINES
from plane import join
from world import check, equal, full_only

APP = """name: shop
services:
  web:
    image: {image}
    stop_grace_period: 0s
"""


@full_only
def test_join_4_images_that_docker_pushes_run_on_hosts_and_survive_collection_and_a_restore(world):
    cluster = Cluster(world, hosts=2, engine=ENGINES[-1], joined=False)
    plane, (host, laptop) = cluster.plane, cluster.hosts
    join(plane, host)
    address = plane.api("GET", "/api/v1/images")["address"]
    check(f'"{address}"' in host.run("cat", "/etc/5050/agent.json")[1], "the join response lacks the registry's address")
    trusted = f"/etc/docker/certs.d/{address}"
    laptop.run("install", "-D", plane.ca, f"{trusted}/ca.crt")

    def docker(*argv, **options):
        return laptop.run("docker", "--config", "/run/docker-config", *argv, **options)

    def push(source, tag):
        docker("tag", source, f"{address}/shop/web:{tag}")
        return docker("push", f"{address}/shop/web:{tag}", check=False)

    def version():
        return cluster.inside("shop", "web", "cat", "/www/index.html").strip()

    check(push("lab/web:v1", "stable")[0] != 0, "an anonymous push was accepted")
    token = plane.api("POST", "/api/v1/api-tokens", {"label": "ci", "role": "operator"})["token"]
    docker("login", address, "--username", "ci", "--password-stdin", text=token)
    equal(push("lab/web:v1", "stable")[0], 0, "the push")
    host.run("docker", "rmi", *(f"lab/web:{tag}" for tag in ("v1", "v2", "sick", "exits")))
    plane.deployed("shop", APP.format(image="muster.internal/shop/web:stable"))
    first = version()
    for source, tag in (("lab/web:v2", "stable"), ("lab/web:v2", "2"), ("lab/web:sick", "unused")):
        equal(push(source, tag)[0], 0, f"the push of {tag}")
    plane.deployed("shop", APP.format(image=f"{address}/shop/web:2"))
    check(version() != first, "the second image does not run")

    plane.must("images", "rm", "shop/web:unused", "--yes")
    check("1 manifest deleted" in plane.must("images", "prune", "--older-than", "0", "--yes"), "the unused image stayed")
    images = plane.table("images", "list")
    equal([(it["tags"], it["releases"]) for it in images], [(["2", "stable"], ["shop/web#2"]), ([], ["shop/web#1"])], "the images")
    old = f"shop/web@{images[1]['digest']}"
    code, _, err = plane.tool("images", "rm", old, "--yes")
    check(code == 1 and "release shop/web#1" in err, err)

    backup = plane.backup("server")
    plane.stop()
    plane.restore(backup)
    laptop.run("docker", "image", "prune", "--all", "--force")
    equal(docker("run", "--rm", f"{address}/{old}", "cat", "/www/index.html")[1].splitlines()[-1], first, "the first release's image")
    check("1 manifest deleted" in plane.must("images", "prune", "--older-than", "0", "--keep-releases", "1", "--yes"), "the old image stayed")
    laptop.run("docker", "image", "prune", "--all", "--force")
    check(docker("pull", f"{address}/{old}", check=False)[0] != 0, "a pruned image can be pulled")
    docker("pull", f"{address}/shop/web:2")
