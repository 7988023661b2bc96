"""Which image a release is pinned to, with the classic and the containerd image store."""

from cluster import Cluster
from grounds import on_each_engine
from world import equal, full_only

APP = "services: {{web: {{image: '{}', stop_grace_period: 0s, deploy: {{replicas: {}}}, x-muster: {{placement: {{host: {}}}}}}}}}"


@full_only
@on_each_engine
def test_r44_a_local_image_is_pinned_per_host_and_one_from_a_registry_for_all(world, engine):
    cluster = Cluster(world, 2, engine)
    plane, (h1, h2) = cluster.plane, cluster.hosts

    def serves(project, image, host):
        """The version that a new replica serves on this host. Scaling keeps a release's pins."""
        for replicas in (0, 1):
            plane.deployed(project, APP.format(image, replicas, host.name))
        equal(cluster.host_of(project, "web").name, host.name, "the host")
        return cluster.inside(project, "web", "cat", "/www/index.html").strip()

    h1.run("docker", "tag", "lab/web:v1", "mine")
    h2.run("docker", "tag", "lab/web:v2", "mine")
    equal([serves("local", "mine", host) for host in (h1, h2)], ["v1", "v2"], "each host's own image")
    h1.run("docker", "tag", "lab/web:v2", "mine")
    equal(serves("local", "mine", h1), "v1", "the image after its tag has moved")

    # The first host has the image without Muster having pulled it.
    address = plane.api("GET", "/api/v1/images")["address"]
    image, docker = f"{address}/shop/web:stable", ("docker", "--config", "/run/docker-config")
    token = plane.api("POST", "/api/v1/api-tokens", {"label": "ci", "role": "operator"})["token"]
    h1.run("install", "-D", plane.ca, f"/etc/docker/certs.d/{address}/ca.crt")
    h1.run(*docker, "login", address, "--username", "ci", "--password-stdin", text=token)
    for version, host in (("v1", h1), ("v2", h2)):
        h1.run("docker", "tag", f"lab/web:{version}", image)
        h1.run(*docker, "push", image)
        equal(serves("shop", image, host), "v1", f"the image on {host.name}")
