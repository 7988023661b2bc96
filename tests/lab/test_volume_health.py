"""The conditions of a volume and its dumps, with PostgreSQL, Docker Compose, busybox and dash."""

import shutil

import debian_images
from cluster import Cluster
from grounds import ENGINES
from muster import binary
from test_adopt import DIRECTORY, STACK, compose_up
from world import check, equal, full_only, wait_for


@full_only
def test_an_adopted_database_reports_a_second_server_a_broken_dump_and_a_pruned_volume(world):
    cluster = Cluster(world, 1, ENGINES[-1])
    plane, host = cluster.plane, cluster.hosts[0]
    debian_images.unpack_postgresql()
    cluster.lab.load(debian_images.archive(), [host])
    host.run(str(binary()), "agent", "host-access", "allow")
    compose_up(cluster, host)
    adopt = ("adopt", "h1", "wiki", "-f", plane.files("wiki", STACK, None))
    wait_for("host access", lambda: plane.tool(*adopt, "--dry-run")[0] == 0, 90, pause=1)
    plane.must(*adopt, "--yes", seconds=240)

    def until_health(text):
        wait_for(text, lambda: check(text in (listed := plane.must("volumes", "list")), listed) or True, 60, pause=0.3)

    def dump(database):
        command = f"pg_dump -h 127.0.0.1 -U postgres {database} | gzip"
        code, _, err = plane.tool("backups", "create", "wiki/pg", "--dump-command", "PGPASSWORD=secret " + command, "--restore-command", "cat")
        return code, "wrongname" in err

    until_health("inactive (no backup)")
    equal((dump("wrongname"), dump("postgres")), ((1, True), (0, False)), "dumps with busybox")
    host.run("docker", "cp", "/usr/bin/dash", f"{cluster.one('wiki', 'db')[1]['Id']}:/bin/dash")
    cluster.inside("wiki", "db", "ln", "-sf", "dash", "/bin/sh")
    equal((dump("wrongname"), dump("postgres")), ((1, True), (0, False)), "dumps with dash and without bash")
    check("db is a database" in plane.tool("backups", "create", "wiki/pg", "--mode", "live")[2], "no warning about a live copy")

    host.run("env", "-C", DIRECTORY, shutil.which("docker-compose"), "up", "--detach", "db", env={"DOCKER_API_VERSION": "1.41"})
    until_health("run `docker stop wiki-db-1` on h1")
    wait_for("the alert", lambda: any(it["rule"] == "volume_shared" and it["state"] == "firing" for it in plane.table("alerts", "list")), 30)
    check("critical" in plane.must("services", "list"), "the service is not critical")
    host.run("docker", "rm", "--force", "wiki-db-1")

    plane.must("services", "scale", "wiki/db=0", "--yes")
    wait_for("the volume to be free", lambda: host.run("docker", "volume", "rm", "wiki_pg", check=False)[0] == 0, 60, pause=0.5)
    until_health("does not have volume wiki/pg")

    dumps = [it for it in plane.table("backups", "list") if (it["mode"], it["state"]) == ("dump", "succeeded")]
    plane.must("services", "scale", "wiki/db=1", "--yes", seconds=240)
    code, _, err = plane.tool("backups", "restore", dumps[0]["id"], "--restore-command", "gunzip | psql wrongname | cat", "--yes", seconds=240)
    check(code == 1 and "the dump did not load" in err, err)
