"""A test of the recovery beside the running server, with `--drill` and without it."""

import copy
import dataclasses
import re
import shlex
import subprocess
import urllib.parse

import database_images
import databases
import s3
import test_backups
import wire
from databases import POSTGRES, Client
from journey import follow
from test_install import says
from test_recovery import FILE, GUIDE, NOTE, PATIENCE, Site
from world import Failed, check, equal, full_only, wait_for

unready = test_backups.unready

# Version 2 of `web` is healthy only while `note` serves the post.
BLOG = """services:
  note: {{image: 'lab/busybox:1', command: [httpd, -f, -h, /data], init: true, volumes: ['data:/data']}}
  web:
    image: lab/web:v{version}
    depends_on: [note]
    healthcheck: {{test: 'grep v1 /www/index.html || wget -qO- http://note/note | grep post', interval: 3s, start_period: 15m}}
volumes: {{data: {{}}}}
"""


def test_journey_a_drill_leaves_production_alone(world):
    follow(
        world, Site(world, s3.Seaweed),
        production_has_a_backup,
        the_server_is_backed_up_during_a_deployment,
        a_drill_restores_the_data_and_writes_nothing,
        two_servers_on_one_bucket_both_say_so,
        a_recovery_asks_which_server_is_meant,
    )


def start_second_server(site, name, *flags):
    """Runs the command that `muster recover` has printed, with other values for these flags."""
    argv = shlex.split(re.search(r"^  muster (server .*)", site.printed, re.M)[1])
    for flag, value in zip(flags[::2], flags[1::2], strict=True):
        argv[argv.index(flag) + 1] = value
    url = argv[argv.index("--public-url") + 1]
    plane = copy.copy(site.plane)
    plane.console, plane.token = urllib.parse.urlsplit(url), None
    plane.child = site.world.start(name, plane.command(*argv))
    ask = site.lab.client("curl", "-ks", "--noproxy", "*", url)
    wait_for(name, lambda: subprocess.run(ask, capture_output=True).returncode == 0, PATIENCE, pause=0.3)
    return plane


def installation(plane):
    return plane.api("GET", "/api/v1/server-backup")["installation"]


def foreign_keys(site):
    """The target's keys, except the real server's own backups."""
    own = installation(site.plane)
    return [key for key in re.findall("<Key>(muster/.*?)</Key>", str(site.bucket.request(f"{s3.BUCKET}?list-type=2"))) if own not in key]


def production_has_a_backup(site):
    site.plane.deployed("app", NOTE.replace("backup: daily", "backup: false"))
    site.inside("app", "note", "sh", "-c", "echo real >/data/note")
    site.backup = test_backups.back_up(site.plane, "app/data", "--target", "offsite", "--mode", "live")
    equal(site.backup["installation"], installation(site.plane), "the backup's installation")


def the_server_is_backed_up_during_a_deployment(site):
    site.plane.deployed("blog", BLOG.format(version=1))
    site.inside("blog", "note", "sh", "-c", "echo post >/data/note")
    test_backups.back_up(site.plane, "blog/data", "--target", "offsite", "--mode", "live")
    site.inside("blog", "note", "sh", "-c", "echo draft >/data/note")
    site.plane.must("deploy", "--file", site.plane.files("blog", BLOG.format(version=2), None), "--yes", "--no-wait")
    wait_for("the new release", lambda: len(site.running("blog", "web")) == 2, PATIENCE, pause=0.5)
    site.save_file()


def has_recovered(plane):
    restores = [it["state"] for it in plane.api("GET", "/api/v1/restores")["items"]]
    services = {name: it["state"] for name, it in plane.services("blog").items()}
    if (restores, services) != (["succeeded"] * 2, {"note": "running", "web": "healthy"}):
        raise Failed(f"restores: {restores}, services: {services}\n{plane.tool('status')[1]}")
    return True


def a_drill_restores_the_data_and_writes_nothing(site):
    says(GUIDE, f"muster recover {FILE} --drill\n")
    directory, keys = site.world.folder / "drill", foreign_keys(site)
    says(site.recover("--drill", "--data-dir", directory), "This is a drill")
    drill = start_second_server(site, "drill")
    site.replace_host(site.hosts[1])
    wait_for("both projects", lambda: has_recovered(drill), PATIENCE, pause=1)
    equal([drill.must("exec", f"{it}/note", "--", "cat", "/data/note") for it in ("app", "blog")], ["real\n", "post\n"], "the notes")
    equal([it["id"] for it in drill.api("GET", "/api/v1/holds")["items"]], ["history:server"], "the holds")
    own = test_backups.back_up(drill, "app/data", "--target", "offsite", "--mode", "live")
    equal((own["target"], own["data_set"]), ("server", site.backup["data_set"]), "the target and the data set of its backup")
    drill.must("volumes", "rm", site.backup["id"], "--purge", "--yes")
    wait_for("the deletion", lambda: all(it["state"] != "deleting" for it in drill.table("backups", "list")), PATIENCE, pause=0.5)
    says(drill.tool("holds", "release", "history:server", "--yes")[2], "without --drill")
    drill.stop()
    equal((sum(key.endswith(".age") for key in keys), foreign_keys(site)), (2, keys), "the bucket")
    says(site.recover("--data-dir", directory, fails=True), "is not empty")


def two_servers_on_one_bucket_both_say_so(site):
    address = f"{wire.CLIENT}:5060"
    says(site.recover("--public-url", f"https://{address}", "--data-dir", site.world.folder / "second"), "use --drill")
    second = start_second_server(site, "second", "--listen", address, "--opamp-listen", "127.0.0.1:0")
    site.second = installation(second)
    # Each lists the bucket before a backup, and otherwise only once a minute.
    for plane in (second, site.plane, second):
        plane.must("backups", "recovery-file", seconds=PATIENCE)
    for plane, other in ((site.plane, site.second), (second, installation(site.plane))):
        wait_for("the warning", lambda plane=plane, other=other: f"{other}) also writes" in plane.tool("status")[1], PATIENCE, pause=1)
    second.stop()


def a_recovery_asks_which_server_is_meant(site):
    real = installation(site.plane)
    site.lose_server()
    says(site.recover(fails=True), f"--installation {real}", f"--installation {site.second}", f"recovered from {real}")
    check(not site.plane.data.exists(), "it wrote a data directory without an answer")
    says(site.recover("--installation", real), f"installation {real}:", "is restored")


@full_only
def test_a_drill_recovers_from_a_server_backup_taken_during_restores(world):
    site = Site(world, s3.Seaweed)
    plane = site.plane
    # This restore waits before its switch. The spare's new volume has no gate.
    settings = POSTGRES.settings | {"volumes": [f"db:{POSTGRES.data}", "gate:/gate:ro"]}
    gated = dataclasses.replace(POSTGRES, settings=settings, init={"gate.sh": "if [ -e /gate/closed ]; then sleep 3600; fi\n"})
    text, files = databases.project({"db": gated}, backup=False)
    database_images.load(site.lab, POSTGRES.image)
    plane.deployed("shop", text.replace('"volumes": {', '"volumes": {"gate": {}, '), files)
    Client(site.hosts[0], "shop", "db", POSTGRES).fill(3)
    test_backups.back_up(plane, "shop/db")
    [gate] = [it["Source"] for it in site.one("shop", "db")[1]["Mounts"] if it["Destination"] == "/gate"]
    site.hosts[0].run("touch", f"{gate}/closed")
    plane.must("backups", "restore", "shop/db", "--yes", "--no-wait")
    # This one waits after its switch, while the service loads the dump.
    plane.deployed("app", NOTE.replace("backup: daily", "backup: false"))
    site.inside("app", "note", "sh", "-c", "echo real >/data/note")
    test_backups.back_up(plane, "app/data", "--dump-command", "cat /data/note", "--restore-command", "cat >/data/note")
    plane.must("backups", "restore", "app/data", "--restore-command", "sleep 3600", "--yes", "--no-wait")
    wait_for("both restores", lambda: sorted(it["state"] for it in plane.api("GET", "/api/v1/restores")["items"]) == ["copying", "loading"], PATIENCE)
    site.save_file()

    site.recover("--drill", "--data-dir", world.folder / "drill")
    drill = start_second_server(site, "drill")
    site.replace_host(site.hosts[1])

    def has_data():
        note = drill.tool("exec", "app/note", "--", "cat", "/data/note")[1]
        rows = drill.tool("exec", "shop/db", "--", "sh", "-c", POSTGRES.script("db", "count"))[1]
        equal((note, rows), ("real\n", "3\n"), f"the data, with {drill.tool('status')[1]}{drill.api('GET', '/api/v1/restores')['items']}")
        return True

    wait_for("the data", has_data, PATIENCE, pause=2)
