"""What a host says of a machine that is not as Muster needs it, and a host's own registry credentials."""

import json

import sockets
from grounds import OneHost, on_each_engine
from plane import join
from private_registry import PrivateRegistry
from world import check, equal, full_only, wait_for

HELPER = """#!/bin/sh
[ "$1 $(cat)" = "get REGISTRY" ] && printf '{"Username":"robot","Secret":"%s"}' "$(cat /etc/lab-password)" && test -e /etc/lab-password
"""


@on_each_engine
def test_joining_with_busybox_names_what_will_not_work_and_a_deployment_shows_dockers_warnings(world, engine):
    ground = OneHost(world, engine, joined=False)
    host, plane = ground.host, ground.plane
    host.run("ln", "-s", "/bin/busybox", "/usr/local/bin/sha256sum")
    host.run("ln", "-s", "/bin/false", "/usr/local/bin/openssl")
    host.run("sh", "-c", "ip link add vpc0 type bridge && ip address add 10.212.0.7/32 dev vpc0")
    listener = sockets.listen(host.netns, 443)
    said = join(plane, host)
    for words in ("10.212.0.7/32 on vpc0", "--network-range", "listens on port 443", "muster agent doctor"):
        check(words in said, f"joining does not say {words!r}: {said}")
    host.run("muster", "agent", "host-access", "allow")

    def doctor():
        code, out = host.run("sh", "-c", "muster agent doctor -o json 2>/dev/null", check=False)
        states = {it["check"]: it["state"] for it in json.loads(out)["checks"]}
        return code, [states[name] for name in ("docker", "addresses", "ports")]

    equal(doctor(), (1, ["ok", "failed", "warning"]), "the doctor")
    # Docker warns of this under either cgroup version.
    file = plane.files("warned", "services: {web: {image: 'lab/web:v1', oom_kill_disable: true}}", None)
    deploy = ("deploy", "-f", file, "--yes", "--allow-host-access")
    wait_for("the server to learn of host access", lambda: plane.tool(*deploy, "--dry-run")[0] == 0, 30)
    code, out, err = plane.tool(*deploy)
    check(code == 0 and "Docker warns" in out + err, out + err)
    listener.close()
    host.run("ip", "link", "delete", "vpc0")
    equal(doctor(), (0, ["ok", "ok", "ok"]), "the doctor after the fixes")


@full_only
@on_each_engine
def test_each_pull_asks_the_hosts_credential_helper_and_a_broken_one_is_named(world, engine):
    ground = OneHost(world, engine, joined=False)
    host, plane = ground.host, ground.plane
    registry = PrivateRegistry(world, host.netns, "robot:monday")
    write = ("sh", "-c", 'install -D /dev/stdin "$0"')
    host.run(*write, "/usr/local/bin/docker-credential-lab", text=HELPER.replace("REGISTRY", registry.address))
    host.run(*write, "/etc/lab-docker/config.json", text=json.dumps({"credHelpers": {registry.address: "lab"}}))
    # A lab host shares /root with the machine.
    host.run(*write, "/etc/systemd/system/muster-agent.service.d/lab.conf", text="[Service]\nEnvironment=DOCKER_CONFIG=/etc/lab-docker\n")
    join(plane, host)
    text = f"services: {{web: {{image: '{registry.address}/app', pull_policy: always, stop_grace_period: 0s}}}}"
    for day in ("monday", "tuesday"):
        registry.login = f"robot:{day}"
        registry.push(day)
        host.run(*write, "/etc/lab-password", text=day)
        plane.deployed(day, text)
        equal(ground.inside(day, "web", "cat", "/www/index.html").strip(), day, "the image")
    host.run("rm", "/etc/lab-password")
    plane.deploying("wednesday", text).line("docker-credential-lab on the host failed", 60)
