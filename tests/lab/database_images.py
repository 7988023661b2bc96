"""Database images that behave like the official ones, made from Debian's and conda-forge's packages.

They take the same variables and have the same data directories, volumes, users, ports and stop signals. Their entry
points, in `entrypoints/`, take the same steps on a new volume.
"""

import dataclasses
import fcntl
import io
import pathlib
import re
import shutil
import subprocess
import tarfile
from collections.abc import Mapping, Sequence
from typing import Any

import images
import wire
from debian_images import unpack
from labs import Lab
from machines import Host

HERE = pathlib.Path(__file__).resolve().parent
# conda writes the real path into its programs, also if the cache is behind a symbolic link.
CACHE = (HERE.parents[1] / "interop" / ".cache" / "databases").resolve()
POSTGRES_TOOLS = "initdb pg_ctl psql pg_dump pg_dumpall pg_restore pg_isready pg_basebackup pg_receivewal pgbench"
MYSQL_CONFIG = """[client]
socket = /run/mysqld/mysqld.sock
[mysqld]
socket = /run/mysqld/mysqld.sock
datadir = /var/lib/mysql
skip-name-resolve
innodb-log-file-size = 16M
"""
# By entry point.
PORTS = {"postgres": 5432, "mysql": 3306, "mongo": 27017, "redis": 6379, "clickhouse": 9000}
HOMES = {"postgres": "/var/lib/postgresql", "mysql": "/var/lib/mysql", "mongo": "/data/db", "redis": "/data", "clickhouse": "/var/lib/clickhouse"}
LOCALE = "/usr/lib/locale/C.utf8"
# A few zones are enough for MySQL's time zone tables.
ZONES = "share/zoneinfo/Etc"


@dataclasses.dataclass(frozen=True)
class Image:
    # conda-forge's if the first has a version, else Debian's.
    packages: str
    entrypoint: str
    user: str
    # The server comes first.
    programs: str
    volumes: tuple[str, ...]
    # Patterns for the other files that it needs.
    files: str = ""
    env: tuple[str, ...] = ()

    @property
    def is_conda(self) -> bool:
        return "=" in self.packages


def _postgres(major: int, packages: str, files: str) -> Image:
    volume = "/var/lib/postgresql" if major >= 18 else "/var/lib/postgresql/data"  # noqa: PLR2004
    data = volume if volume.endswith("data") else f"{volume}/{major}/docker"
    return Image(packages, "postgres", "postgres", f"postgres {POSTGRES_TOOLS}", (volume,), files, (f"PGDATA={data}", f"PG_MAJOR={major}"))


CONDA_POSTGRES = "share/*.bki share/*.sql share/*.sample share/*.txt share/extension share/ts* share/timezonesets share/zoneinfo/E* "
CONDA_POSTGRES += "share/zoneinfo/UTC lib/plpgsql.so lib/dict_snowball.so lib/utf8_and_iso8859_1.so"
IMAGES = {
    "postgres:15": _postgres(
        15, "postgresql-15 postgresql-client-15 postgresql-15-cron libpq5 libxml2 libicu72 tzdata",
        "usr/share/postgresql usr/share/zoneinfo/E* "
        + " ".join(f"usr/lib/postgresql/15/lib/{it}.so" for it in ("plpgsql", "dict_snowball", "cube", "earthdistance", "pg_cron")),
    ),
    "postgres:14": _postgres(14, "postgresql=14", CONDA_POSTGRES),
    "postgres:17": _postgres(17, "postgresql=17", CONDA_POSTGRES),
    "postgres:18": _postgres(18, "postgresql=18", CONDA_POSTGRES),
    "mariadb:10.11": Image(
        "mariadb-server mariadb-server-core mariadb-client mariadb-client-core libmariadb3 liburing2 libnuma1 libpmem1 libndctl6 libdaxctl1 "
        "libaio1 libkmod2 libncurses6 libedit2 libbsd0 tzdata",
        "mysql", "mysql", "mariadbd mariadb mariadb-dump mariadb-admin mariadb-tzinfo-to-sql my_print_defaults", ("/var/lib/mysql",),
        f"usr/bin/mariadb-install-db usr/share/mysql/*.sql usr/share/mysql/english usr/share/mysql/charsets usr/{ZONES}",
    ),
    "mysql:8.0": Image(
        "mysql-server=8.0 mysql-client=8.0 tzdata", "mysql", "mysql", "mysqld mysql mysqldump mysqladmin mysql_tzinfo_to_sql",
        ("/var/lib/mysql",), f"share/mysql/english {ZONES}",
    ),
    "mysql:8.4": Image(
        "mysql-server=8.4 mysql-client=8.4 tzdata", "mysql", "mysql", "mysqld mysql mysqldump mysqladmin mysql_tzinfo_to_sql",
        ("/var/lib/mysql",), f"share/mysql/english {ZONES}",
    ),
    "redis:7": Image("redis-server redis-tools libjemalloc2 liblzf1 libatomic1", "redis", "redis", "redis-server redis-cli redis-check-rdb", ("/data",)),
    "valkey:9": Image("valkey-server=9", "redis", "valkey", "valkey-server valkey-cli valkey-check-rdb", ("/data",)),
    "mongo:8": Image("mongodb=8 mongo-tools", "mongo", "mongodb", "mongod mongodump mongorestore mongoimport mongoexport", ("/data/db", "/data/configdb")),
    # A version whose package has a shell, which replica sets need.
    "mongo:5": Image("mongodb=5.3 mongo-tools", "mongo", "mongodb", "mongod mongo mongodump mongorestore mongoimport mongoexport", ("/data/db", "/data/configdb")),
    "clickhouse-server:18": Image(
        "clickhouse-server clickhouse-client clickhouse-common libboost-filesystem1.74.0 libboost-program-options1.74.0 libcapnp-0.9.2 libcctz2 "
        "libcpuinfo0 libdouble-conversion3 libfarmhash0 libicu72 libjemalloc2 libltdl7 libmariadb3 libmetrohash1 libodbc2 libpcre3 librdkafka1 "
        "libre2-9 libreadline8 libsasl2-2 libexpat1 tzdata "
        + " ".join(f"libpoco{it}80" for it in ("crypto", "data", "dataodbc", "foundation", "json", "mongodb", "net", "netssl", "util", "xml")),
        "clickhouse", "clickhouse", "clickhouse-server clickhouse-client", ("/var/lib/clickhouse",), f"usr/{ZONES}", ("TZ=Etc/UTC",),
    ),
}


def unready() -> str | None:
    """Why the images from conda-forge cannot be made."""
    return None if shutil.which("micromamba") else "micromamba is not installed"


def load(lab: Lab, *names: str, hosts: Sequence[Host] | None = None) -> None:
    """Puts `lab/NAME` into the engines, for names such as `postgres:17`."""
    # Each MongoDB volume starts with a large journal, and the server builds no index with less than 500 MB free.
    if any(it.startswith("mongo") for it in names):
        for host in hosts or lab.hosts():
            wire.run("mount", "-o", "remount,size=5g", str(host.folder / "disk"))
    for name in names:
        lab.load(_archive(name, IMAGES[name]), hosts)


def derive(lab: Lab, name: str, base: str, env: Mapping[str, str], files: Mapping[str, str] | None = None) -> None:
    """Puts `lab/NAME` into the engines: what a Dockerfile with `FROM base`, `ENV` and `COPY` would build."""
    layers, settings = _parts(base, IMAGES[base])
    if files:
        layers.append(images._layer({path.lstrip("/"): (text.encode(), 0o644) for path, text in files.items()}))  # noqa: SLF001
    inherited = [it for it in settings["Env"] if it.partition("=")[0] not in env]
    settings["Env"] = [*inherited, *(f"{key}={value}" for key, value in env.items())]
    lab.load(_save(name, layers, settings))


def _install(name: str, image: Image) -> pathlib.Path:
    """Unpacks the packages without installing them, which would start servers on this machine."""
    root = CACHE / name.replace(":", "-")
    done = root / ".complete"
    CACHE.mkdir(parents=True, exist_ok=True)
    # Tests that run at the same time share the result.
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists() or done.read_text() != image.packages:
            shutil.rmtree(root, ignore_errors=True)
            (_install_conda if image.is_conda else unpack)(image.packages.split(), root)
            done.write_text(image.packages)
    return root


def _install_conda(packages: list[str], root: pathlib.Path) -> None:
    create = ["micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]
    subprocess.run([*create, "--prefix", str(root), *packages], check=True)


def _programs(image: Image, root: pathlib.Path) -> tuple[bytes, list[str]]:
    """A layer with the programs, their libraries and their other files, and the directories for PATH."""
    directories = [it for pattern in ("bin", "usr/bin", "usr/sbin", "usr/lib/postgresql/*/bin") for it in root.glob(pattern)]
    programs = [str(it / name) for it in directories for name in image.programs.split() if (it / name).exists()]
    search = ":".join(str(it) for it in root.glob("**/lib/*-linux-gnu"))
    linked = subprocess.check_output(["/usr/bin/ldd", *programs], env={"LD_LIBRARY_PATH": search}, text=True)
    if missing := re.findall(r"(\S+) => not found", linked):
        raise FileNotFoundError(f"{image.packages} lack {sorted(set(missing))}")
    files = [str(it) for pattern in image.files.split() for it in root.glob(pattern)]
    # conda writes its prefix into the programs, so they keep their paths.
    prefix = "" if image.is_conda else str(root)
    paths = {str(pathlib.Path(it).parent.resolve() / pathlib.Path(it).name) if "/../" in it else it for it in re.findall(r"(/\S+) \(0x", linked)}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as tar:
        for path in sorted({*programs, *files, *paths, LOCALE}):
            tar.add(path, path.removeprefix(prefix))
    return buffer.getvalue(), [str(it).removeprefix(prefix) for it in directories]


def programs_layer(name: str, image: Image) -> tuple[bytes, list[str]]:
    """The same for any packages, which are cached under `name`."""
    return _programs(image, _install(name, image))


def _setup(image: Image) -> bytes:
    """A layer with the entry point, its user, and the directories that the user writes to."""
    script = b"".join((HERE / "entrypoints" / f"{name}.sh").read_bytes() for name in ("common", image.entrypoint))
    files = {
        "usr/local/bin/docker-entrypoint.sh": script,
        "etc/passwd": f"root:x:0:0::/root:/bin/sh\n{image.user}:x:999:999::{HOMES[image.entrypoint]}:/bin/sh\n".encode(),
        "etc/group": f"root:x:0:\n{image.user}:x:999:\n".encode(),
        "etc/my.cnf": MYSQL_CONFIG.encode(),
    }
    # A layer resets the mode of every directory above its files, and conda's prefix may be in a temporary one.
    owners = dict.fromkeys(("/tmp", "/var/tmp", "/docker-entrypoint-initdb.d"), 0)
    owners |= dict.fromkeys((HOMES[image.entrypoint], *image.volumes, "/var/run/postgresql", "/run/mysqld"), 999)
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, owner in owners.items():
            entry = tarfile.TarInfo(path.lstrip("/"))
            entry.type, entry.mode, entry.uid, entry.gid = tarfile.DIRTYPE, 0o1777, owner, owner
            tar.addfile(entry)
        for path, content in files.items():
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode = len(content), 0o755
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def _parts(name: str, image: Image) -> tuple[list[bytes], dict[str, Any]]:
    """An image's layers and its configuration."""
    root = _install(name, image)
    programs, path = _programs(image, root)
    layers = [images._base(), programs, _setup(image)]  # noqa: SLF001
    server = image.programs.split()[0]
    env = [f"PATH=/usr/local/bin:/bin:{':'.join(path)}", "LANG=C.UTF-8", *image.env, f"LAB_SERVER={server}", f"LAB_USER={image.user}"]
    env += [f"LAB_HOME={HOMES[image.entrypoint]}", f"LAB_ZONES={root if image.is_conda else '/usr'}/{ZONES}"]
    return layers, {
        "Entrypoint": ["docker-entrypoint.sh"], "Cmd": [server], "Env": env, "Volumes": {it: {} for it in image.volumes},
        "WorkingDir": "/data" if image.entrypoint == "redis" else "/", "StopSignal": "SIGINT" if server == "postgres" else "SIGTERM",
        "ExposedPorts": {f"{PORTS[image.entrypoint]}/tcp": {}},
    }


def _save(name: str, layers: list[bytes], settings: dict[str, Any]) -> bytes:
    archive: bytes = images.save({f"lab/{name}": (layers, images._image(layers, **settings))})  # noqa: SLF001
    return archive


def _archive(name: str, image: Image) -> bytes:
    return _save(name, *_parts(name, image))
