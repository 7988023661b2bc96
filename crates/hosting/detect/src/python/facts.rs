//! Facts about Python's versions, frameworks and packages.

use crate::Engine;
use crate::version::Runtime;

pub(super) const PYTHON: Runtime = Runtime {
    key: "python",
    name: "Python",
    versions: &["3.13", "3.14", "3.12", "3.11", "3.10", "3.9", "3.15", "3.8"],
};

/// The minor versions of Python 3 that are the columns of [`FIRST_RELEASES`].
pub(super) const MINORS: [u32; 4] = [10, 11, 12, 13];
/// A package's first release that installs and runs on each of those. An older pin means an older Python.
pub(super) const FIRST_RELEASES: &[(&str, [&str; 4])] = &[
    ("aiohttp", ["3.8", "3.8.2", "3.9", "3.10.5"]),
    ("asyncpg", ["0.24", "0.27", "0.29", "0.30"]),
    ("cffi", ["1.15", "1.15.1", "1.16", "1.17"]),
    ("django", ["2.2", "3.2", "4.1", "4.2"]),
    ("flask", ["1.0", "1.0", "2.0", "2.0"]),
    ("gevent", ["21.8", "22.10", "23.9", "24.10"]),
    ("greenlet", ["1.1", "1.1.3", "3.0", "3.1"]),
    ("grpcio", ["1.41", "1.49.1", "1.59", "1.66.2"]),
    ("gunicorn", ["0", "0", "21", "21"]),
    ("httptools", ["0.3", "0.5", "0.6.1", "0.6.2"]),
    ("lxml", ["4.6.4", "4.9.1", "4.9.3", "5.3"]),
    ("multidict", ["5.2", "6.0.3", "6.0.5", "6.1"]),
    ("numpy", ["1.21.2", "1.23.2", "1.26", "2.1"]),
    ("pandas", ["1.3.4", "1.5.1", "2.1.1", "2.2.3"]),
    ("pillow", ["8.3.2", "9.3", "10.0", "10.4"]),
    ("psycopg-binary", ["3.0", "3.1.4", "3.1.12", "3.2.3"]),
    ("psycopg2", ["2.8", "2.9", "2.9.9", "2.9.10"]),
    ("psycopg2-binary", ["2.9.2", "2.9.5", "2.9.9", "2.9.10"]),
    ("pydantic", ["1.8", "1.10", "1.10.17", "2.8"]),
    ("pyyaml", ["5.3", "5.3", "6.0.1", "6.0.2"]),
    ("scikit-learn", ["1.0.2", "1.1.3", "1.3.1", "1.5.2"]),
    ("scipy", ["1.7.2", "1.9.2", "1.11.2", "1.14.1"]),
    ("sqlalchemy", ["0", "0", "1.4", "2.0.31"]),
    ("uvloop", ["0.16", "0.17", "0.18", "0.21"]),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Interface {
    Wsgi,
    Asgi,
    Streamlit,
}

pub(super) struct Framework {
    /// Also the name of its app's class.
    pub(super) name: &'static str,
    pub(super) package: &'static str,
    pub(super) interface: Interface,
}

/// One that depends on another comes before it.
pub(super) const FRAMEWORKS: &[Framework] = &[
    Framework { name: "FastAPI", package: "fastapi", interface: Interface::Asgi },
    Framework { name: "Litestar", package: "litestar", interface: Interface::Asgi },
    Framework { name: "Quart", package: "quart", interface: Interface::Asgi },
    Framework { name: "Flask", package: "flask", interface: Interface::Wsgi },
    Framework { name: "Streamlit", package: "streamlit", interface: Interface::Streamlit },
    Framework { name: "Starlette", package: "starlette", interface: Interface::Asgi },
];

/// The names of the files that usually hold the app, in order of preference.
pub(super) const ENTRY_FILES: &[&str] = &[
    "streamlit_app.py",
    "wsgi.py",
    "asgi.py",
    "main.py",
    "app.py",
    "application.py",
    "server.py",
    "run.py",
    "Home.py",
];

/// A word in a command, and the package that provides it.
pub(super) const SERVERS: &[(&str, &str)] = &[
    ("gunicorn", "gunicorn"),
    ("uvicorn", "uvicorn"),
    ("uvicorn.workers.UvicornWorker", "uvicorn"),
    ("daphne", "daphne"),
    ("hypercorn", "hypercorn"),
    ("waitress-serve", "waitress"),
];

pub(super) struct SystemPackages {
    pub(super) package: &'static str,
    /// Debian packages to compile it, beyond the compiler.
    pub(super) build: &'static [&'static str],
    pub(super) run: &'static [&'static str],
}

pub(super) const SYSTEM_PACKAGES: &[SystemPackages] = &[
    SystemPackages { package: "psycopg2", build: &["libpq-dev"], run: &["libpq5"] },
    SystemPackages { package: "psycopg-c", build: &["libpq-dev"], run: &["libpq5"] },
    SystemPackages { package: "psycopg", build: &[], run: &["libpq5"] },
    SystemPackages {
        package: "mysqlclient",
        build: &["default-libmysqlclient-dev", "pkg-config"],
        run: &["libmariadb3"],
    },
    SystemPackages { package: "pycairo", build: &["libcairo2-dev", "pkg-config"], run: &["libcairo2"] },
    SystemPackages { package: "weasyprint", build: &[], run: &["libpango-1.0-0", "libpangoft2-1.0-0"] },
    SystemPackages { package: "python-magic", build: &[], run: &["libmagic1"] },
    SystemPackages { package: "opencv-python", build: &[], run: &["libgl1", "libglib2.0-0"] },
];

pub(super) struct Driver {
    pub(super) package: &'static str,
    pub(super) engine: Engine,
    /// The scheme by which SQLAlchemy chooses it.
    pub(super) scheme: &'static str,
    pub(super) is_async: bool,
}

const fn driver(package: &'static str, engine: Engine, scheme: &'static str, is_async: bool) -> Driver {
    Driver { package, engine, scheme, is_async }
}

pub(super) const DRIVERS: &[Driver] = &[
    driver("psycopg2", Engine::Postgres, "postgresql+psycopg2", false),
    driver("psycopg2-binary", Engine::Postgres, "postgresql+psycopg2", false),
    driver("psycopg", Engine::Postgres, "postgresql+psycopg", false),
    driver("psycopg-binary", Engine::Postgres, "postgresql+psycopg", false),
    driver("asyncpg", Engine::Postgres, "postgresql+asyncpg", true),
    driver("mysqlclient", Engine::Mysql, "mysql+mysqldb", false),
    driver("pymysql", Engine::Mysql, "mysql+pymysql", false),
    driver("mysql-connector-python", Engine::Mysql, "mysql+mysqlconnector", false),
    driver("aiomysql", Engine::Mysql, "mysql+aiomysql", true),
    driver("asyncmy", Engine::Mysql, "mysql+asyncmy", true),
];

pub(super) const SQLALCHEMY: &[&str] = &["sqlalchemy", "flask-sqlalchemy", "sqlmodel"];

pub(super) const CLIENTS: &[(Engine, &[&str])] = &[
    (Engine::Redis, &["redis", "rq", "django-rq", "django-redis", "channels-redis", "arq"]),
    (Engine::Mongodb, &["pymongo", "motor", "beanie", "mongoengine", "flask-pymongo"]),
];
