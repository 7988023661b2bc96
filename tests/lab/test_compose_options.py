"""Compose keys take effect on a real engine: container options, host access, networks and modes."""

import json
import shutil

from grounds import ENGINES, OneHost, on_each_engine
from muster import binary
from plane import join
from world import check, equal, full_only, wait_for

IDLE = {"image": "lab/busybox:1", "command": "sleep 600"}
# Compose key: (value, path in `docker inspect`, what is found there).
CONFINED = {
    "cap_add": (["NET_ADMIN"], "HostConfig.CapAdd", ["NET_ADMIN"]),
    "cap_drop": (["MKNOD"], "HostConfig.CapDrop", ["MKNOD"]),
    "cpu_period": (50000, "HostConfig.CpuPeriod", 50000),
    "cpu_quota": (25000, "HostConfig.CpuQuota", 25000),
    "cpu_shares": (512, "HostConfig.CpuShares", 512),
    "cpuset": ("0", "HostConfig.CpusetCpus", "0"),
    "dns": ("198.18.0.254", "HostConfig.Dns.1", "198.18.0.254"),
    "dns_opt": (["ndots:2"], "HostConfig.DnsOptions", ["ndots:2"]),
    "dns_search": ("example.test", "HostConfig.DnsSearch.1", "example.test"),
    "domainname": ("example.test", "Config.Domainname", "example.test"),
    "entrypoint": ("env", "Config.Entrypoint", ["env"]),
    "environment": ({"A": "5$"}, "Config.Env.0", "A=5$"),
    "expose": ([99], "Config.ExposedPorts", {"99/tcp": {}}),
    "extra_hosts": (["peer:198.18.0.9"], "HostConfig.ExtraHosts", ["peer:198.18.0.9"]),
    "group_add": ([44], "HostConfig.GroupAdd", ["44"]),
    "hostname": ("box", "Config.Hostname", "box"),
    "init": (False, "HostConfig.Init", False),
    "ipc": ("shareable", "HostConfig.IpcMode", "shareable"),
    "labels": ({"team": "a"}, "Config.Labels.team", "a"),
    "logging": ({"driver": "none"}, "HostConfig.LogConfig.Type", "none"),
    "mem_limit": ("64m", "HostConfig.Memory", 64 << 20),
    "mem_reservation": ("32m", "HostConfig.MemoryReservation", 32 << 20),
    "memswap_limit": (-1, "HostConfig.MemorySwap", -1),
    "oom_score_adj": (500, "HostConfig.OomScoreAdj", 500),
    "pids_limit": (99, "HostConfig.PidsLimit", 99),
    "platform": ("linux/amd64", "Platform", "linux"),
    "read_only": (True, "HostConfig.ReadonlyRootfs", True),
    "restart": ("on-failure:2", "HostConfig.RestartPolicy.MaximumRetryCount", 2),
    "runtime": ("runc", "HostConfig.Runtime", "runc"),
    "shm_size": ("8m", "HostConfig.ShmSize", 8 << 20),
    "stdin_open": (True, "Config.OpenStdin", True),
    "stop_grace_period": ("2s", "Config.StopTimeout", 2),
    "stop_signal": ("SIGKILL", "Config.StopSignal", "SIGKILL"),
    "sysctls": ({"net.core.somaxconn": 99}, "HostConfig.Sysctls", {"net.core.somaxconn": "99"}),
    "tmpfs": (["/run:uid=1000"], "HostConfig.Tmpfs", {"/run": "uid=1000"}),
    "tty": (True, "Config.Tty", True),
    "ulimits": ({"nofile": 999}, "HostConfig.Ulimits.0.Soft", 999),
    "user": ("nobody", "Config.User", "nobody"),
    "volumes": ([{"type": "tmpfs", "target": "/t", "tmpfs": {"mode": 0o700}}], "HostConfig.Mounts.0.TmpfsOptions.Mode", 0o700),
    "working_dir": ("/tmp", "Config.WorkingDir", "/tmp"),
}
WEB = {
    "cpus": (0.5, "HostConfig.NanoCpus", 500_000_000),
    "healthcheck": ({"interval": "2s"}, "Config.Healthcheck.Interval", 2 * 10**9),
    "ports": (["80", "8081:81"], "Config.ExposedPorts", {"80/tcp": {}, "81/tcp": {}}),
    "volumes": (["data:/var:nocopy"], "HostConfig.Mounts.0.VolumeOptions.NoCopy", True),
}
UNCONFINED = {
    "cgroup": ("host", "HostConfig.CgroupnsMode", "host"),
    "cgroup_parent": ("apps", "HostConfig.CgroupParent", "apps"),
    "device_cgroup_rules": (["c 1:3 mr"], "HostConfig.DeviceCgroupRules", ["c 1:3 mr"]),
    "devices": (["/dev/null:/dev/sink"], "HostConfig.Devices.0.PathInContainer", "/dev/sink"),
    "ipc": ("host", "HostConfig.IpcMode", "host"),
    "network_mode": ("host", "HostConfig.NetworkMode", "host"),
    "pid": ("host", "HostConfig.PidMode", "host"),
    "privileged": (True, "HostConfig.Privileged", True),
    "security_opt": (["seccomp=unconfined"], "HostConfig.SecurityOpt.0", "seccomp=unconfined"),
    "userns_mode": ("host", "HostConfig.UsernsMode", "host"),
    "uts": ("host", "HostConfig.UTSMode", "host"),
    "volumes": (["/:/hostfs:ro", "/var/lib/new/dir:/new", "/var/run/docker.sock:/sock"], "HostConfig.Mounts.0.Source", "/"),
}


def keys(table):
    return {key: value for key, (value, _, _) in table.items()}


def took_effect(container, table):
    for key, (_, path, expected) in table.items():
        found = container
        for step in path.split("."):
            found = found[int(step) if step.isdigit() else step]
        equal(found, expected, key)


def fetched(ground, project, service, name):
    return ground.inside(project, service, "timeout", "10", "wget", "-qO-", f"http://{name}/", check_code=False)[1].strip()


@on_each_engine
def test_compose_options_reach_the_engine_and_host_access_needs_both_permissions(world, engine):
    ground = OneHost(world, engine)
    plane = ground.plane
    services = {
        "initContainer.1": {**IDLE, **keys(CONFINED), "command": ["sh", "-c", "sleep 600"]},
        "web": {"image": "lab/web:v1", "container_name": "Front_Page", **keys(WEB)},
        "terminal": {**IDLE, "tty": True, "command": ["sh", "-c", "echo hello; sleep 600"]},
        "once": {**IDLE, "command": "echo ok", "restart": "no"},
    }
    text = json.dumps({"services": services, "volumes": {"data": {}}})
    plane.deployed("keys", text)
    took_effect(ground.one("keys", "initContainer.1"), CONFINED)
    took_effect(ground.one("keys", "web"), WEB)
    equal(ground.page(30000, seconds=20), "v1", "the automatic port")
    equal(fetched(ground, "keys", "initContainer.1", "Front_Page"), "v1", "a container_name")
    wait_for("a service that exits with 0 to complete", lambda: plane.services("keys")["once"]["state"] == "completed", 30)
    check("hello" in plane.must("logs", "keys/terminal"), "the output of a TTY is missing")
    check("nothing to do" in plane.deployed("keys", text), "unchanged files were deployed again")

    # For `privileged`, engine 20 asks for capabilities that the machine around the lab may not have.
    unconfined = {key: case for key, case in UNCONFINED.items() if (key, engine) != ("privileged", "20")}
    file = plane.files("root", json.dumps({"services": {"tool": {**IDLE, **keys(unconfined)}}}), None)
    deploy = ("deploy", "-f", file, "--yes", "--allow-host-access")
    code, _, said = plane.tool(*deploy[:-1])
    for part in (*unconfined.keys() - {"volumes"}, "/var/run/docker.sock", "host-access allow", "--allow-host-access"):
        check(code == 1 and part in said, f"{part} is not in: {said}")
    code, _, said = plane.tool(*deploy)
    check(code == 1 and "does not permit host access" in said, said)
    ground.host.run(str(binary()), "agent", "host-access", "allow")
    wait_for("the server to learn of it", lambda: plane.tool(*deploy, "--dry-run")[0] == 0, 30)
    plane.must(*deploy)
    took_effect(ground.one("root", "tool"), unconfined)
    audited = [entry["after"] for entry in plane.api("GET", "/api/v1/audit")["items"] if entry["action"] == "project.deploy"]
    check("pid: host" in audited[0]["host_access"]["tool"] and "host_access" not in audited[1], audited)


@full_only
def test_compose_projects_share_external_networks_and_volumes_and_services_share_a_namespace(world):
    ground = OneHost(world, ENGINES[-1], hosts=2)
    plane = ground.plane

    def edge(version):
        return json.dumps({
            "services": {
                "proxy": {"image": f"lab/web:{version}", "networks": {"front": {"ipv4_address": "172.29.0.2"}}},
                "sidecar": {**IDLE, "network_mode": "service:proxy", "volumes": ["media:/m"]},
            },
            "volumes": {"media": {"name": "media"}},
            "networks": {"front": {"name": "shared", "ipam": {"config": [{"subnet": "172.29.0.0/16"}]}}},
        })

    plane.deployed("edge", edge("v1"))
    plane.deployed("everywhere", json.dumps({"services": {"node": {**IDLE, "deploy": {"mode": "global"}}}}))
    join(plane, ground.hosts[1])
    wait_for("a global replica on the new host", lambda: plane.services("everywhere")["node"]["ready"] == 2, 60)
    equal([len(ground.ours("everywhere", host=host)) for host in ground.hosts], [1, 1], "global replicas")

    ground.host.run("docker", "run", "--rm", "-v", "legacy:/v", "lab/busybox:1", "sh", "-c", "echo old > /v/file")
    plane.deployed("blog", json.dumps({
        "services": {
            "site": {"image": "lab/web:v2", "networks": ["shared", "default"], "volumes": ["legacy:/v", "media:/m"]},
            "db": {"image": "lab/web:v1", "labels": {"traefik.docker.network": "blog_default"}},
        },
        "networks": {"shared": {"external": True}},
        "volumes": {"legacy": {"external": True}, "media": {"external": True}},
    }))
    equal(ground.inside("blog", "site", "cat", "/v/file").strip(), "old", "the external volume")
    equal([fetched(ground, "blog", "site", name) for name in ("proxy", "172.29.0.2", "db")], ["v1"] * 3, "from the site")
    equal(fetched(ground, "edge", "proxy", "site"), "v2", "from the proxy")
    db = ground.one("blog", "db")
    equal([db["Config"]["Labels"]["traefik.docker.network"]], list(db["NetworkSettings"]["Networks"]), "the network label")
    private = plane.services("blog")["db"]["replicas"][0]["addresses"][0]
    check(all(fetched(ground, "edge", "proxy", name) != "v1" for name in ("db", private)), "a private network is reachable")

    plane.deployed("edge", edge("v2"))
    wait_for("the sidecar to follow", lambda: fetched(ground, "edge", "sidecar", "127.0.0.1") == "v2", 60)
    plane.must("projects", "rm", "edge", "--volumes", "--purge", "--yes")
    equal(fetched(ground, "blog", "site", "db"), "v1", "after the network's creator is gone")
    plane.must("projects", "rm", "blog", "--volumes", "--purge", "--yes")
    wait_for("the purge", lambda: plane.table("trash", "list") == [], 30)
    ground.host.run("docker", "volume", "inspect", "legacy", "media")


@full_only
@on_each_engine
def test_init_services_complete_once_while_servers_return_and_compose_leaves_them_alone(world, engine):
    ground = OneHost(world, engine)
    plane, host = ground.plane, ground.host

    def script(text):
        return {**IDLE, "command": ["sh", "-c", text], "volumes": ["runs:/runs"]}

    text = json.dumps({"volumes": {"runs": {}}, "services": {
        "init": script("echo init >>/runs/log"),
        "slow": script("until test -e /runs/go; do sleep 0.2; done; echo slow >>/runs/log"),
        "server": script("trap 'exit 0' TERM; while :; do sleep 0.2; done"),
        "killed": IDLE,
        "web": {"image": "lab/web:v1"},
    }})
    plane.deployed("app", text)
    ground.inside("app", "server", "touch", "/runs/go")
    expected = {"init": "completed", "slow": "completed", "server": "running", "killed": "running", "web": "healthy"}

    def settled():
        states = {name: it["state"] for name, it in plane.services("app").items()}
        return len(ground.ours("app")) == 3 and states == expected

    wait_for("both jobs to complete", settled, 60)
    equal([fetched(ground, "app", "server", name) for name in ("app-web-1", "web.app_default")], ["v1"] * 2, "names")
    equal(ground.one("app", "web")["Config"]["Labels"]["com.docker.compose.service"], "web", "the service label")
    before = ground.starts("app")
    compose = ("env", "-C", "/", shutil.which("docker-compose"), "-p", "app", "-f", str(plane.files("app", text, None)))
    host.run(*compose, "down", "--remove-orphans", "--volumes", env={"DOCKER_API_VERSION": "1.41"})
    equal(ground.starts("app"), before, "the containers after docker compose down")

    stopped = [ground.one("app", name)["Id"] for name in ("server", "killed")]
    host.run("docker", "stop", *stopped)
    wait_for("the stopped servers to return", settled, 60)
    host.run("systemctl", "restart", "docker", seconds=120)
    wait_for("the servers to return with the engine", settled, 90)
    equal(sorted(ground.inside("app", "server", "cat", "/runs/log").split()), ["init", "slow"], "runs of the jobs")
    wait_for("the restart policy of a running container",
             lambda: {host.engine.inspect(it)["HostConfig"]["RestartPolicy"]["Name"] for it in stopped} == {"on-failure"}, 60)
