"""Single files and dumps out of backups, and dumps from other servers into a project's database."""

import base64
import bz2
import dataclasses
import gzip
import json
import lzma

import database_images
import databases
from cluster import Cluster
from databases import MARIADB, MONGO, MYSQL, POSTGRES, Client
from world import check, equal, full_only

unready = database_images.unready

WEB = {"image": "lab/busybox:1", "command": ["sleep", "36000"], "stop_grace_period": "0s", "volumes": ["/uploads"], "x-muster": {"backup": False}}
# Another database, whose owner, grantee and policy a new server knows nothing of.
OLD_POSTGRES = """sql "CREATE ROLE u8heroku"; sql "CREATE ROLE anon"; sql 'CREATE DATABASE old OWNER u8heroku'
psql -qU shop old -c "SET ROLE u8heroku; CREATE TABLE notes (n int PRIMARY KEY, body text);
  INSERT INTO notes SELECT n, U&'caf\\\\00e9' FROM generate_series(1, 5000) n;
  GRANT SELECT ON notes TO anon; CREATE POLICY own ON notes TO anon USING (true)" """
MYSQL_ROOT = """root() { MYSQL_PWD=$MYSQL_ROOT_PASSWORD "$@" -u root; }
client=$(command -v mariadb || command -v mysql) dumper=$(command -v mariadb-dump || command -v mysqldump)
"""
OLD_MYSQL = MYSQL_ROOT + """root $client -e "CREATE USER legacy; CREATE DATABASE old; GRANT ALL ON old.* TO legacy; USE old;
  CREATE TABLE notes (n int PRIMARY KEY); INSERT INTO notes VALUES (1), (2), (3), (4), (5);
  CREATE DEFINER = legacy VIEW seen AS SELECT n FROM notes; DROP TABLE shop.notes" """


def start(world, database, **others):
    cluster = Cluster(world, hosts=1)
    database_images.load(cluster.lab, database.image)
    cluster.plane.deployed("shop", *databases.project({"db": database}, backup=False, **others))
    client = Client(cluster.hosts[0], "shop", "db", database)
    client.fill(3)
    return cluster, client


def output_of(client, command):
    return base64.b64decode(client.run(f"{command} >/tmp/dump 2>/dev/null; base64 </tmp/dump"))


def load(cluster, content, *flags):
    (cluster.world.folder / "dump").write_bytes(content)
    code, out, err = cluster.plane.tool("backups", "import", "shop/db", "dump", "--yes", *flags, seconds=400)
    return code, out + err


def loaded(cluster, content, *flags):
    code, said = load(cluster, content, *flags)
    equal(code, 0, f"the exit code of the import: {said}")


def refused(cluster, client, content, cause):
    before = client.count()
    code, said = load(cluster, content)
    check(code == 1 and cause in said, f"the import ended with {code}: {said}")
    equal(client.count(), before, "the rows after a refused import")


def download(cluster):
    cluster.plane.must("backups", "create", "shop/db", "--mode", "dump", seconds=240)
    cluster.plane.must("backups", "download", "shop/db", "--to", "own", "--force")
    return (cluster.world.folder / "own").read_bytes()


def check_one_file(cluster):
    def inside(script):
        return cluster.inside("shop", "web", "sh", "-ec", f"cd /uploads; {script}").strip()

    plane = cluster.plane
    odd = "\"$(printf 'a b/caf\\351')\""
    inside(f"mkdir 'a b'; echo first >{odd}; chown 33:34 {odd}; chmod 640 {odd}; echo first >other")
    plane.must("backups", "create", "shop/web")
    inside(f"rm {odd}; echo second >{odd}; echo second >other; echo second >'a b/new'")
    [entry] = plane.table("backups", "files", "shop/web", "a b")
    equal(plane.must("backups", "download", "shop/web", entry["path"], "--to", "-"), "first\n", "the downloaded file")
    restore = json.loads(plane.must("backups", "restore-file", "shop/web", entry["path"], "--yes", "-o", "json"))
    equal(inside(f"stat -c '%a %u:%g' {odd}; cat {odd} other 'a b/new'; ls -A | wc -l").split(),
          ["640", "33:34", "first", "second", "second", "2"], "the volume after the restore of one file")
    plane.must("backups", "restore-file", restore["previous_backup"], entry["path"], "--yes")
    equal(inside(f"cat {odd}"), "second", "the file after the way back")


def test_one_file_comes_back_and_a_heroku_dump_comes_in(world):
    cluster, client = start(world, POSTGRES, web=WEB)
    check_one_file(cluster)
    client.run(OLD_POSTGRES)
    archive = output_of(client, "pg_dump -U shop -Fc old")
    refused(cluster, client, archive[:-2000], "cut off")
    loaded(cluster, gzip.compress(archive))
    equal(client.count(), 5000, "the rows that the app reads")
    client.run("write 0")


@full_only
def test_postgresql_loads_plain_dumps_of_one_database_of_a_cluster_and_of_muster(world):
    cluster, client = start(world, POSTGRES)
    client.run(OLD_POSTGRES)
    plain = output_of(client, "pg_dump -U shop --clean old")
    client.run("""sql 'DROP TABLE notes'; psql -qU shop -c "ALTER ROLE shop PASSWORD 'other'" """)
    whole = output_of(client, "pg_dumpall -U shop")
    client.run(f"""psql -qU shop -c "ALTER ROLE shop PASSWORD '{databases.PASSWORD}'"; prepare""")
    refused(cluster, client, plain[:len(plain) // 2], "cut off")
    for content in (plain.decode().replace("\n", "\r\n").encode("utf-16"), lzma.compress(whole)):
        loaded(cluster, content)
        equal(client.when_up("sql 'SELECT count(*), min(length(body)) FROM notes'"), "5000|4", "the rows that the app reads")
        cluster.plane.must("backups", "undo", "shop", "--yes", seconds=240)
        equal(client.count(), 0, "the rows after the undo")

    client.run("write 1")
    own = download(cluster)
    client.run("write 2")
    loaded(cluster, own)
    equal(client.count(), 1, "the rows of a downloaded dump")


def check_mysql(world, database):
    cluster, client = start(world, database)
    own = download(cluster)
    client.run(OLD_MYSQL)
    single = output_of(client, MYSQL_ROOT + "root $dumper old")
    whole = output_of(client, MYSQL_ROOT + "root $dumper --all-databases")
    client.run("prepare")
    refused(cluster, client, single[:-300], "cut off")
    for content in (bz2.compress(single), whole):
        loaded(cluster, content)
        client.when_up("write 6")
        equal(client.run("sql 'SELECT count(*) FROM seen'"), "6", "the rows of a view with another definer")
    loaded(cluster, own)
    equal(client.count(), 3, "the rows of a downloaded dump")


@full_only
def test_mariadb_loads_the_dump_of_another_database(world):
    check_mysql(world, MARIADB)


@full_only
def test_mysql_loads_the_dump_of_another_database(world):
    check_mysql(world, MYSQL)


@full_only
def test_a_dump_goes_into_the_database_that_the_app_has_created(world):
    only_root = dataclasses.replace(MYSQL, settings={"environment": {"MYSQL_ROOT_PASSWORD": "secret"}}, client=MYSQL_ROOT + """
        sql() { root $client -h $host -Ne "$1"; }
        prepare() { sql 'CREATE DATABASE IF NOT EXISTS ghost; CREATE TABLE IF NOT EXISTS ghost.notes (n int)'; }
        write() { sql "INSERT INTO ghost.notes VALUES ($1)"; }; count() { sql 'SELECT count(*) FROM ghost.notes'; }""")
    cluster, client = start(world, only_root)
    dump = output_of(client, "root $dumper --databases ghost").replace(b"ghost", b"ghost_prod")
    client.run("write 4")
    loaded(cluster, dump)
    equal(client.count(), 3, "the rows that the app reads")


@full_only
def test_mongodb_loads_the_archive_of_another_database(world):
    cluster, client = start(world, MONGO)
    own = download(cluster)
    root = "--quiet -u root -p root-$password --authenticationDatabase admin -d old"
    client.run(f"""seq 5 | sed 's/.*/{{"n": &}}/' | mongoimport {root} -c notes""")
    archive = output_of(client, f"mongodump {root} --archive --gzip")
    refused(cluster, client, gzip.decompress(archive)[:-20], "cut off")
    code, said = load(cluster, archive, "--dry-run")
    check(code == 0 and "old is loaded as old" in said and "database shop has tables" in said, said)
    loaded(cluster, archive, "--database", "shop")
    equal(client.count(), 5, "the documents that the app reads")
    loaded(cluster, own)
    equal(client.count(), 3, "the documents of a downloaded dump")
