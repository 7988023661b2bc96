"""Everything that each release stored (tests/compat/*/*.tar.gz) works with the binary under test."""

import contextlib
import functools
import json
import pathlib
import re
import sqlite3
import subprocess
import time

import database_images
import databases
import high_availability
import projects
import released_data
import released_data_sets as data_sets
import released_expiry
import released_previews as previews
import released_recovery
import released_sources as sources
import released_stores as stores
import released_usage
import surface
import wire
from continuous import Shop
from grounds import lab
from muster import binary
from plane import RECORDS, Plane
from released_state import HOST_FILES, inventory, start_agent
from test_recovery import Site
from visitor import until_status
from world import FULL, check, equal, starts_first, wait_for

# The oldest release had no blob store, volume backups, supervisor or PostgreSQL.
WITH_STORES = surface.RELEASES[1:]
# The first two had no stored project sources, Git sources or variables.
WITH_SOURCES = surface.RELEASES[2:]
# The first three had no dump scripts, chunks, kept logs or samples.
WITH_DATA = surface.RELEASES[3:]
# The first four had no recovery file, continuous backups or project records.
WITH_RECOVERY = surface.RELEASES[4:]
# The first five had no data sets or manifests in dumps.
WITH_DATA_SETS = surface.RELEASES[5:]
# The first six had no previews, usage counts or backup notes.
WITH_PREVIEWS = surface.RELEASES[6:]
STARTED_AT = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())


def oldest_and_newest(releases):
    """Only `make test-full` takes those in between. The test of the backups opens the database of every release."""
    return releases if FULL else [releases[0], releases[-1]]


def for_releases(releases):
    """Runs the test once for each release, which it gets as its second argument."""
    def decorate(function):
        function.variants = [functools.partial(function, release=release) for release in releases]
        for variant in function.variants:
            variant.long = getattr(function, "long", False)
            variant.__name__ = f"{function.__name__} ({variant.keywords['release']})"
        return function

    return decorate


def unpack(world, release, archive="state.tar.gz"):
    subprocess.run(["tar", "-xf", surface.FIXTURES / release / archive, "-C", world.folder], check=True)
    expected = json.loads((world.folder / "expected.json").read_text())
    if "previews" in expected:
        database = world.folder / "plane-data/muster.db"
        expected["renewal"] = released_expiry.renewal(database)
        released_expiry.run(database, expected["renewal"])
    return expected


def install_host_files(world, host):
    for file in HOST_FILES:
        host.run("install", "-Dm", "600", world.folder / "host" / pathlib.Path(file).name, file)


def install_proofs(host, proofs):
    """Creates the volumes without their data. `swapped` also lacks its stamp, as if it had been created again by hand."""
    for name, proof in proofs["volumes"].items():
        host.run("docker", "volume", "create", *(f"--label={key}={value}" for key, value in proof["labels"].items()), name)
        directory = host.run("docker", "volume", "inspect", "--format", "{{.Mountpoint}}", name)[1].strip()
        for stamp in proof["stamps"] if name != "swapped" else []:
            host.run("touch", f"{directory}/../{stamp}")
    host.run("mkdir", "-p", data_sets.MARKERS)
    host.run("touch", *(f"{data_sets.MARKERS}/{it}" for it in proofs["markers"]))


def install_backup_notes(world, host, expected):
    """Leaves out those of `sets/own`, as if its disk had returned to a snapshot."""
    (world.folder / "backup-notes" / expected["data_sets"]["backups"][expected["lines"]["current"]]).unlink()
    host.run("cp", "-r", world.folder / "backup-notes", data_sets.BACKUP_NOTES)


def start_server(world, ground, expected, *flags):
    """Checks the stored objects through the saved context, then the password, the enrolment token and the client's state."""
    plane = Plane(world, ground, ["--agent-expiry", "0", *flags])
    equal(plane.first, {}, "newly generated credentials")
    plane.first = expected["credentials"]
    # The server checks its volume backups in the background.
    wait_for("the stored objects", lambda: has_inventory(plane, expected["inventory"]), 60)
    if "data_sets" in expected:
        same_data_sets(plane, expected)
    if "previews" in expected:
        # Its release did not check what the masking job left, so the copy no longer counts as masked.
        equal(previews.describe(plane), expected["previews"]["preview"] | {"is_masked": False}, "the preview")
        wait_for("the usage counts", lambda: equal(released_usage.counts(plane), expected["usage"], "the usage counts") or True, 60, pause=0.3)
    start_agent(plane)
    agent = plane.until("web", "to reconnect", lambda it: (it["state"], it["config"]["state"]) == ("connected", "in sync"), 60)
    same_identity(agent, expected)
    return plane


def new_backups(plane):
    """The IDs of those that the default schedules have started, which they may do at any time."""
    return {it["id"] for it in plane.api("GET", "/api/v1/backups")["items"] if it["created_at"] > STARTED_AT}


def has_inventory(plane, released):
    found = inventory(plane, released)
    if "backups" in found:
        new = new_backups(plane)
        found["backups"] = [it for it in found["backups"] if it[0] not in new]
    for noun, items in released.items():
        equal(found[noun], items, f"the stored {noun}")
    return True


def has_data_sets(plane, expected):
    found = data_sets.identities(plane)
    for backup in new_backups(plane):
        found["backups"].pop(backup, None)
    equal(found, expected["data_sets"], "the data sets")
    return True


def same_data_sets(plane, expected):
    """The server learns those of unknown backup files in the background."""
    wait_for("the data sets", lambda: has_data_sets(plane, expected), 60, pause=0.3)


def without_backup_files(expected):
    """Volume backups on the server's disk are not in its database, so a server that lacks them says so."""
    for backup in expected["inventory"].get("backups", []):
        backup[-1] = "missing"
    return expected


def cache_starts_replicas(world):
    """The agent restores only the networks from a cache that is older than 30 days. This leaves an hour's margin."""
    saved_at = int(re.search(rb'"saved_at_s":(\d+)', (world.folder / "host/state.cache").read_bytes())[1])
    return time.time() - saved_at < 30 * 86400 - 3600


def same_identity(agent, expected):
    recorded = [uid for uid, name in expected["inventory"]["agents"] if name == agent["name"]]
    equal([agent["instance_uid"]], recorded, f"the identity of {agent['name']}")


def check_blobs_and_secrets(plane):
    """Pulls the image. New agents, which have nothing stored, get the package and the secret."""
    equal(stores.registry(plane, "GET", "manifests/1"), stores.manifest(), "the manifest")
    for blob in (stores.IMAGE_CONFIG, stores.LAYER):
        equal(stores.registry(plane, "GET", f"blobs/{stores.digest(blob)}"), blob, "a blob of the image")
    agent = stores.start_edge(plane, plane.enrolment, "new-edge")
    supervisor = stores.start_supervisor(plane.world, plane.lab, plane.enrolment, "new-supervisor")
    agent.event("package", where=lambda it: it["status"] == "INSTALLED")
    equal((plane.world.folder / "new-edge/packages/tool/current/tool").read_bytes(), stores.PACKAGE, "the package")
    stores.until_loaded(plane.world, "new-supervisor")
    agent.stop()
    supervisor.stop()


def check_proofs(plane, host, expected):
    """The host accepts a released label and stamp, and nothing less."""
    wait_for("the missing stamp", lambda: "substituted" in data_sets.reasons(plane, "swapped"), 120, pause=0.3)
    for name in ("own", "stamped"):
        equal(data_sets.reasons(plane, name) & {"substituted", "not_found"}, set(), f"the faults of {name}")
    has_data_sets(plane, expected)
    # An agent that no longer knew the marker of `shop/data` would have written another by now.
    volume = data_sets.volumes(plane, "shop")["data"]["id"]
    found = [it.name for it in host.path(data_sets.MARKERS).glob(f"*{volume}*")]
    equal(found, [it for it in expected["proofs"]["markers"] if volume in it], "the volume's markers")


def check_backup_notes(plane):
    def probe():
        ahead = [(it["project"], it["volume"]) for it in plane.api("GET", "/api/v1/backups")["items"] if it["line"] == "ahead"]
        equal(ahead, [("sets", "own")], "the backups that the host does not know")
        return True

    wait_for("the missing note", probe, 120, pause=0.3)


def check_access(plane, host, expected):
    """Every client of the release still gets in, and the preview's data stays behind its login. Its forge is down."""
    for url, login, wanted in (
        ("forum.test", previews.LOGIN, 200), ("forum.test", "", 401),
        ("pr-1.forum.test", expected["previews"]["login"], 200), ("pr-1.forum.test", "", 401),
        ("staging.forum.test", "", 200), ("forum.test:8090", "", 200), ("open.test:5432", "", 200),
    ):
        until_status(host, url, wanted, login)
    check("KEY" in plane.must("env", "list", previews.PRODUCTION, "--previews"), "the variables of previews")


def check_exposure_hold(plane, host):
    """One answer closes both ports, and gives the staging production's login."""
    [hold] = [it for it in plane.table("holds", "list") if it["kind"] == "exposure"]
    for service, port in (("open/db", 5432), ("forum/web", 8090)):
        check(any(service in it and f"port {port}" in it for it in hold["effects"]), str(hold))
    check(any(previews.STAGING in it for it in hold["effects"]), str(hold))
    check(not any("shop/" in it for it in hold["effects"]), str(hold))
    plane.must("approve", hold["id"], "--yes")
    for url in ("open.test:5432", "forum.test:8090"):
        until_status(host, url, 0)
    equal(host.run("curl", "--silent", "--noproxy", "*", "http://127.0.0.1:5432/")[1], "v1\n", "the database's answer on its host")
    for url in ("forum.test", "staging.forum.test"):
        until_status(host, url, 401)
        until_status(host, url, 200, previews.LOGIN)


def check_preview_removal(plane, host):
    plane.must("previews", "rm", previews.PREVIEW, "--yes")
    wait_for("the preview's removal", lambda: previews.PREVIEW not in host.run("docker", "ps", "--all")[1], 120, pause=0.5)


def check_volumes(plane, host, expected):
    """The host is a new machine, so the uploaded file and the volume's content can only come from the server."""
    def read(project, service, path):
        found = host.engine.containers(label=[f"muster.project={project}", f"muster.service_name={service}"], status=["running"])
        return [host.run("docker", "exec", it["Id"], "cat", path)[1] for it in found]

    plane.must("services", "scale", "site/box=1", "--yes")
    equal(read("site", "box", "/page.txt"), [stores.PAGE], "the uploaded file")
    [backup] = [backup for backup, project, volume, *_ in expected["inventory"]["backups"] if (project, volume) == ("shop", "data")]
    plane.must("backups", "restore", backup, "--yes")
    equal(read("shop", "db", "/data/id"), [expected["volume_content"]], "the restored volume")


def check_sealed(plane, host):
    """The files and environments that were plain text are encrypted now, and still reach a new container."""
    def environments():
        found = host.engine.containers(label=["muster.service_name=worker"], status=["running"])
        inspected = json.loads(host.run("docker", "inspect", *(it["Id"] for it in found))[1])
        return {tuple(sorted(it["Config"]["Env"])) for it in inspected}

    with contextlib.closing(sqlite3.connect(f"file:{plane.data}/muster.db?mode=ro", uri=True)) as database:
        plain = "SELECT source FROM project WHERE source <> '' UNION SELECT spec FROM service_release WHERE spec LIKE '%\"env\"%'"
        equal(database.execute(plain).fetchall(), [], "plain text in the database")
    check("environment:" in plane.must("projects", "export", "shop"), "the stored Compose file")
    before = environments()
    plane.must("services", "restart", "shop/worker", "--yes")
    check(environments() == before and all("QUEUE=orders" in it for it in before), "the environment of a new container")


def check_redeploy(plane, host):
    """The project's files are not in the fixture, so all that the container gets comes from the stored source.
    The service was stopped by hand, which lasts until `--reset`."""
    plane.must("projects", "redeploy", "notes", "--set", "STATE=final", "--reset", "--yes")
    (note,) = host.engine.containers(label=["muster.service_name=note"], status=["running"])
    environment = host.engine.inspect(note["Id"])["Config"]["Env"]
    equal({"AUTHOR=ann", "FORMAT=text", "TOPIC=releases", "STATE=final"} - set(environment), set(), "missing variables")
    for path in ("/note.txt", "/style.txt", "/run/secrets/pin"):
        equal(host.run("docker", "exec", note["Id"], "cat", path)[1], sources.NOTES_FILES[f"{pathlib.Path(path).stem}.txt"], path)


def check_assignments_and_variables(plane, expected):
    """A later release may add fields to a strategy."""
    found = sources.assignments(plane)
    for config, settings in expected["sources"]["assignments"].items():
        equal({field: found[config].get(field) for field in settings}, settings, f"the assignment of {config}")
    stores.start_supervisor(plane.world, plane.lab, plane.enrolment, "gateway")
    stores.until_loaded(plane.world, "gateway", sources.RENDERED)


def check_sources(plane, expected):
    """Exports the project, renders the stored revisions, and pushes with the stored hook secret and Git token."""
    exported = plane.world.folder / "exported"
    plane.must("projects", "export", "notes", exported)
    for name, text in {"compose.yaml": sources.NOTES, "note.env": sources.NOTES_FILES["note.env"]}.items():
        equal((exported / name).read_text(), text, f"the exported {name}")
    check("releases" in plane.must("env", "list", "notes", "--show-values"), "the project variable")
    check_assignments_and_variables(plane, expected)

    repository = sources.serve_repository(plane)
    variables = "fleet/muster-variables.yaml"
    head = sources.commit(repository, {variables: (repository / variables).read_text().replace("variables:", "variables:\n  sample: 25")})
    with contextlib.closing(plane.link()) as link:
        headers = {"x-gitlab-token": expected["sources"]["hook_secret"], "content-type": "application/json"}
        link.request("POST", "/api/v1/sources/fleet/hook", json.dumps({"ref": "refs/heads/main"}), headers)
        status = link.getresponse().status
    check(200 <= status < 300, f"the push hook answered {status}")
    stores.until_loaded(plane.world, "gateway", sources.RENDERED.replace("10", "25"))
    wait_for("the new commit", lambda: plane.api("GET", "/api/v1/sources/fleet")["commit"] == head, pause=0.2)


def renew_kept_log(world, host):
    """A log is kept for a week from its container's removal, so this dates that removal and the file to now."""
    host.run("cp", "-r", world.folder / "logs", released_data.LOG_ARCHIVE)
    with contextlib.closing(sqlite3.connect(world.folder / "plane-data/muster.db", isolation_level=None)) as database:
        database.execute("UPDATE past_replica SET ended_at = ?", [int(time.time() * 1000)])


def check_log_and_upload(plane, host):
    equal(released_data.log(plane), released_data.LOG, "the log of a removed container")
    plane.must("services", "scale", "book/reader=1", "--yes")
    (reader,) = host.engine.containers(label=["muster.service_name=reader"], status=["running"])
    check(host.run("docker", "exec", reader["Id"], "cat", "/book.txt")[1] == released_data.UPLOAD, "the upload differs")


def check_dumps(plane, host, expected):
    """Restores them into a new project. Only the full suite has the large images from conda-forge."""
    chosen = {name: it for name, it in released_data.DATABASES.items() if FULL or not database_images.IMAGES[it.image].is_conda}
    database_images.load(plane.lab, *(it.image for it in chosen.values()))
    plane.must("deploy", "--file", plane.files("loaded", *databases.project(chosen, backup=False)), "--yes", seconds=400)
    plane.must("backups", "restore", *(expected["dumps"][name] for name in chosen), "--project", "loaded", "--kind", "production", "--yes", seconds=600)
    for name, database in chosen.items():
        equal(databases.Client(host, "loaded", name, database).count(), released_data.ROWS, f"the rows in {name}")
    for name, backup in expected.get("short_dumps", {}).items():
        if name in chosen:
            code, out, err = plane.tool("backups", "restore", backup, "--project", "loaded", "--kind", "production", "--yes", seconds=240)
            check(code == 1 and released_data.SHORT_DUMPS[name][1] in out + err, f"the short dump of {name} ended with {code}: {out}{err}")


def check_sample(plane, expected):
    exported = plane.must("agents", "samples", "export", "sampled", expected["sample"])
    equal(json.loads(exported), json.loads((plane.world.folder / "config-tests/sample.json").read_text()), "the saved sample")


@for_releases(oldest_and_newest(surface.RELEASES))
@starts_first
def test_compat_released_data_directory_context_client_state_host_identity_and_cache(world, release):
    # The stored releases pin the image IDs of Docker's classic store.
    expected, ground = unpack(world, release), lab(world, 1, "20")
    ground.load()
    host = ground.host(1)
    install_host_files(world, host)
    if release in WITH_DATA:
        renew_kept_log(world, host)
    if release in WITH_DATA_SETS:
        install_proofs(host, expected["proofs"])
    if release in WITH_PREVIEWS:
        install_backup_notes(world, host, expected)
        previews.tag_open_image(host)

    def replicas():
        return {it["Id"] for it in host.engine.containers(label=["muster.kind=replica"], status=["running"])}

    def running():
        found = host.engine.containers(label=["muster.kind=replica", "muster.project=shop"], status=["running"])
        return {container["Labels"]["muster.service_name"]: container["Id"] for container in found}

    def secret(container):
        return host.run("docker", "exec", container, "cat", "/run/secrets/db_password")[1]

    # No server runs yet, so networks and containers can only come from the cache.
    world.start("host", host.command(binary(), "agent", "run"))
    wait_for("the cached networks", lambda: sum("muster.project" in (it["Labels"] or {}) for it in host.engine.networks()) >= 2, pause=0.3)
    if cache_starts_replicas(world):
        wait_for("the cached project", lambda: set(running()) == {"web", "worker", "db"}, pause=0.3)
        equal(secret(running()["db"]), projects.PASSWORD, "the secret from the cache")
        if release in WITH_PREVIEWS:
            until_status(host, "open.test:5432", 200)
    before = replicas()

    plane = start_server(world, ground, expected)
    plane.until_host(host.name, "online", 120)
    wait_for("the project", lambda: set(running()) == {"web", "worker", "db"}, pause=0.3)
    plane.must("services", "scale", "shop/worker=2", "--yes")
    workers = [it["Id"] for it in host.engine.containers(label=["muster.service_name=worker"])]
    equal([secret(worker) for worker in workers], [projects.PASSWORD] * 2, "the secret from the database")
    if release in WITH_PREVIEWS:
        check_access(plane, host, expected)
        check_exposure_hold(plane, host)
    check(before <= replicas(), "the upgraded server replaces no container")
    check_sealed(plane, host)
    if release == surface.RELEASES[-1]:
        released = set((surface.BASELINE / "metrics.txt").read_text().splitlines())
        wait_for("the released metrics", lambda: equal(sorted(released - surface.metrics(plane)), [], "missing") or True, pause=0.5)
    if release in WITH_DATA_SETS:
        check_proofs(plane, host, expected)
    if release in WITH_PREVIEWS:
        check_backup_notes(plane)
        check_preview_removal(plane, host)
    if release in WITH_STORES:
        check_volumes(plane, host, expected)
    if release in WITH_SOURCES:
        check_redeploy(plane, host)
        check_sources(plane, expected)
    if release in WITH_DATA:
        check_sample(plane, expected)
        check_log_and_upload(plane, host)
        check_dumps(plane, host, expected)


@for_releases(oldest_and_newest(WITH_STORES))
def test_compat_released_blob_store_supervisor_storage_and_client_packages_and_connection(world, release):
    expected, ground = unpack(world, release), lab(world, 1, "none")
    # No server runs yet, so the configuration can only come from the supervisor's storage.
    stores.start_supervisor(world, ground, expected["credentials"]["enrolment_token"])
    stores.until_loaded(world)
    plane = start_server(world, ground, expected)
    check_blobs_and_secrets(plane)

    # Only the stored connection settings have a token that works.
    edge = stores.start_edge(plane, expected["revoked_token"])
    same_identity(plane.until("edge", "to reconnect", lambda it: it["state"] == "connected", 60), expected)
    equal((world.folder / "edge/packages/tool/current/tool").read_bytes(), stores.PACKAGE, "the installed package")
    plane.must("assignments", "rm", "package/tool", "--clear", "--yes")
    edge.event("package", where=lambda it: it["status"] == "REMOVED")
    equal([(it["version"], it["status"]) for it in edge.of("package")], [("1.0", "REMOVED")], "package events")
    back = plane.until("supervisor", "to reconnect", lambda it: (it["state"], it["config"]["state"]) == ("connected", "in sync"), 90)
    same_identity(back, expected)


@for_releases(oldest_and_newest(WITH_STORES))
def test_compat_released_postgresql_database_and_shared_blob_store(world, release):
    expected, ground = unpack(world, release), lab(world, 1, "none")
    postgres = high_availability.Postgres(world, wire.CLIENT, ground.client())
    stores.postgres_tool(ground, postgres, "psql", "--set", "ON_ERROR_STOP=1", "--single-transaction", "--file", world.folder / "postgres.sql")
    if release in WITH_PREVIEWS:
        stores.postgres_tool(ground, postgres, "psql", "--command", expected["renewal"])
    sqlite = (world.folder / "plane-data").rename(world.folder / "sqlite")
    (world.folder / "plane-data").mkdir(mode=0o700)
    (sqlite / "master.key").rename(world.folder / "plane-data/master.key")
    plane = start_server(world, ground, expected, *stores.postgres_flags(world, postgres))
    check_blobs_and_secrets(plane)
    if release in WITH_SOURCES:
        check_sources(plane, expected)
    if release in WITH_DATA:
        check_sample(plane, expected)


@for_releases(oldest_and_newest(WITH_SOURCES))
def test_compat_released_manifest_and_variables_file_mean_the_same_to_a_new_server(world, release):
    expected = unpack(world, release)
    (world.folder / "plane-data").rename(world.folder / "unused")
    plane = Plane(world, lab(world, 1, "none"))
    sources.serve_repository(plane)
    sources.add_source(plane)
    sources.until_synced(plane, expected["sources"]["commit"])
    check_assignments_and_variables(plane, expected)


@for_releases(surface.RELEASES)
def test_compat_released_backup_restores_with_its_key_file(world, release):
    expected, data = unpack(world, release), world.folder / "plane-data"
    key = data.rename(world.folder / "lost") / "master.key"
    done = subprocess.run(
        [binary(), "restore", world.folder / "backup.tar.gz", "--data-dir", data, "--key-file", key], capture_output=True, text=True,
    )
    check(done.returncode == 0, done.stderr)
    if release in WITH_PREVIEWS:
        released_expiry.run(data / "muster.db", released_expiry.renewal(data / "muster.db"))
    plane = start_server(world, lab(world, 1, "none"), without_backup_files(expected), "--key-file", key)
    plane.must("holds", "release", "history:server", "--yes")
    if release in WITH_STORES:
        check_blobs_and_secrets(plane)
    if release in WITH_SOURCES:
        check_sources(plane, expected)
    if release in WITH_DATA:
        check_sample(plane, expected)


@for_releases(WITH_DATA_SETS)
def test_compat_released_backup_files_name_their_data_sets(world, release):
    expected = unpack(world, release)
    with contextlib.closing(sqlite3.connect(world.folder / "plane-data/muster.db", isolation_level=None)) as database:
        # The masked dump of the previews is not a backup.
        database.execute("DELETE FROM volume_backup WHERE project NOT LIKE '%.copy-%'")
    plane = start_server(world, lab(world, 1, "none"), expected)
    lines = {name: plane.api("GET", f"/api/v1/backups/{backup}")["line"] for name, backup in expected["lines"].items()}
    equal(lines, {"earlier": "other_data_set", "current": "current"}, "the lines of the backups")


@for_releases(oldest_and_newest(WITH_RECOVERY))
def test_compat_released_recovery_file_bucket_continuous_backup_and_project_records(world, release):
    site = Site(world, released_recovery.start_bucket, hosts=1, empty=True)
    plane, host, bucket = site.plane, site.hosts[0], world.folder / "bucket"
    site.lose_server()
    expected = unpack(world, release, "recovery.tar.gz")
    site.bucket.objects = {f"/{file.relative_to(bucket)}": file.read_bytes() for file in bucket.rglob("*") if file.is_file()}
    database_images.load(site.lab, databases.POSTGRES.image)
    # A host that lacks a container of its records stays held, so this one starts it from its cache before there is a server.
    install_host_files(world, host)
    host.run("cp", "-r", world.folder / "host/records", RECORDS)
    has_container = cache_starts_replicas(world)
    if has_container:
        agent = world.start("host without a server", host.command(binary(), "agent", "run"))
        wait_for("the cached project", lambda: host.engine.containers(label=["muster.project=later"], status=["running"]), 120, pause=0.3)
        agent.kill()

    site.recover()
    plane.first = expected["credentials"]
    site.start_as_printed()
    equal([it["name"] for it in plane.table("projects", "list")], ["shop"], "the projects in the bucket")
    if release in WITH_DATA_SETS:
        same_data_sets(plane, expected)

    world.start("host", host.command(binary(), "agent", "run"))
    wait_for("the project that only the host knows", lambda: plane.services("later"), 240, pause=0.5)
    if not has_container:
        # In the cache's last hour, the agent still starts the container, and the server may release the host first.
        code, _, said = plane.tool("holds", "release", "host:h1", "--yes")
        check(code == 0 or not plane.host("h1")["adopting"], said)
    wait_for("the host's release", lambda: not plane.host("h1")["adopting"], 240, pause=0.5)
    check(released_recovery.LATER.strip() in plane.must("projects", "export", "later"), "its Compose file")
    plane.must("holds", "release", "history:server", "--yes")

    loaded = Shop(site, 15, name="loaded", backup=False)
    loaded.deploy()
    Shop(site, 15).restore(expected["between"], "--project", "loaded", "--kind", "production")
    equal(loaded.sql("SELECT note FROM notes"), "early", "the rows at that time")
