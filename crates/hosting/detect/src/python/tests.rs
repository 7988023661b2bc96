//! Python apps, from small trees to proposals.

use super::version::admits;
use crate::testing::{propose, try_detect, web};
use crate::{DatabaseValue, Engine, MemoryTree, Options, Proposal, Stack, Stop, Value};

type Files<'a> = &'a [(&'a str, &'a str)];

const FLASK: (&str, &str) = ("app.py", "app = Flask(__name__)\n");
const FASTAPI: (&str, &str) = ("main.py", "app = FastAPI()\n");
const NEEDS_FLASK: (&str, &str) = ("requirements.txt", "Flask\n");
const NEEDS_FASTAPI: (&str, &str) = ("requirements.txt", "fastapi[all]\n");
const MANAGE: &str = "import django\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n";
const SETTINGS: &str = "SECRET_KEY = 'django-insecure-1'\nDEBUG = True\nALLOWED_HOSTS = []\n\
                        INSTALLED_APPS = ['django.contrib.staticfiles']\nDATABASES = {}\n";

fn django(requirements: &str, settings: &str, more: Files<'_>) -> Proposal {
    let settings = format!("{SETTINGS}{settings}");
    let mut files = vec![
        ("requirements.txt", requirements),
        ("manage.py", MANAGE),
        ("shop/wsgi.py", MANAGE),
        ("shop/settings.py", &settings),
    ];
    files.extend(more);
    propose(&files)
}

fn variable<'a>(proposal: &'a Proposal, name: &str) -> Option<&'a Value> {
    proposal.app.variables.iter().find(|variable| variable.name == name).map(|variable| &variable.value)
}

fn volumes(proposal: &Proposal) -> Vec<&str> {
    proposal.app.volumes.iter().map(|volume| volume.path.as_str()).collect()
}

fn job(proposal: &Proposal) -> String {
    proposal.app.job.as_ref().unwrap().command.to_string()
}

#[track_caller]
fn assert_has(proposal: &Proposal, text: &str) {
    assert!(proposal.dockerfile.contains(text), "{text} is not in\n{}", proposal.dockerfile);
}

#[test]
fn ranges_admit_minor_versions() {
    let cases = [
        (">=3.9,<3.13", "3.12", "3.13"),
        (">= 3.10, < 3.12.4", "3.12", "3.9"),
        ("^3.9", "3.13", "3.8"),
        ("~3.11", "3.11", "3.12"),
        ("~=3.11", "3.13", "3.10"),
        ("~=3.11.2", "3.11", "3.12"),
        ("==3.12.*", "3.12", "3.13"),
        (">=3.9,!=3.13.*", "3.12", "3.13"),
        ("3.9 || 3.11", "3.11", "3.10"),
        ("3.10.4", "3.10", "3.11"),
    ];
    for (range, inside, outside) in cases {
        assert!(admits(range, inside) && !admits(range, outside), "{range}");
    }
}

#[test]
fn chooses_the_version() {
    let cases: &[(Files<'_>, &str)] = &[
        (&[NEEDS_FLASK], "3.13"),
        (&[NEEDS_FLASK, (".python-version", "\u{feff}3.12.4\r\n"), ("runtime.txt", "python-3.9.1")], "3.12"),
        (&[NEEDS_FLASK, (".python-version", "shop-env\n"), ("runtime.txt", "python-3.9.1")], "3.9"),
        (&[NEEDS_FLASK, ("pyproject.toml", "[project]\nrequires-python = \">=3.14\"")], "3.14"),
        (&[("requirements.txt", "flask\nmultidict==6.0.4\n")], "3.11"),
        (&[("requirements.txt", "flask\nmultidict==6.0.4\n"), (".python-version", "3.13")], "3.13"),
    ];
    for (files, version) in cases {
        assert_eq!(propose(&[*files, &[FLASK]].concat()).choices.versions["python"], *version, "{files:?}");
    }
    let too_old = try_detect(&[NEEDS_FLASK, FLASK, ("runtime.txt", "python-2.7.18")]);
    assert!(matches!(too_old, Err(Stop::Version { .. })));
}

#[test]
fn keeps_a_stored_version() {
    let mut options = Options::default();
    options.choices.versions.insert("python".to_owned(), "3.12".to_owned());
    let proposal = crate::detect(&MemoryTree::new(&[NEEDS_FLASK, FLASK]), &options).unwrap();
    assert_has(&proposal, "FROM python:3.12-slim AS app");
}

#[test]
fn every_tool_installs_without_the_sources() {
    let listed = ("pyproject.toml", "[project]\nname = \"shop\"\ndependencies = [\"Flask>=3\"]\n");
    let poetry = ("pyproject.toml", "[tool.poetry.dependencies]\npython = \"^3.11\"\nflask = \"^3\"\n");
    let includes = ("requirements.txt", "-r requirements/base.txt # shared\n");
    let cases: &[(Files<'_>, &str)] = &[
        (&[listed, ("uv.lock", ""), NEEDS_FLASK], "uv export -q --frozen --no-dev"),
        (&[poetry, ("poetry.lock", "")], "poetry export -o"),
        (&[("Pipfile", "[packages]\nflask = \"*\"\n"), ("Pipfile.lock", "{}")], "\"pipenv requirements >"),
        (&[includes, ("requirements/base.txt", "flask")], " requirements/base.txt ./requirements/\n"),
        (&[listed], "pip install -- 'Flask>=3'"),
    ];
    for (files, expected) in cases {
        let proposal = propose(&[*files, &[FLASK]].concat());
        assert_has(&proposal, expected);
        let (packages, image) = proposal.dockerfile.split_once(" AS app\n").unwrap();
        assert!(!packages.contains(" . .\n") && !image.contains("pip"), "{}", proposal.dockerfile);
        assert!(packages.contains("\"install\", \"gunicorn\"]"));
    }
}

#[test]
fn drivers_get_their_system_packages() {
    let needs_libpq = |requirement: &str| {
        let requirements = format!("flask\n{requirement}");
        let dockerfile = propose(&[("requirements.txt", &requirements), FLASK]).dockerfile;
        (dockerfile.contains("libpq-dev"), dockerfile.contains("libpq5"))
    };
    assert_eq!(needs_libpq("psycopg2==2.9.10"), (true, true));
    assert_eq!(needs_libpq("psycopg"), (false, true));
    assert_eq!(needs_libpq("psycopg[binary,pool]"), (false, false));
    assert_eq!(needs_libpq("psycopg2_binary"), (false, false));
}

#[test]
fn finds_the_app_and_its_import_root() {
    let factory = "def create_app(config=None):\n    app = Flask(__name__)\n    return app\n";
    let made = "def make() -> FastAPI:\n    return FastAPI()\n\napi = make()\n";
    let cases: &[(Files<'_>, &str, &str)] = &[
        (&[NEEDS_FLASK, FLASK], "gunicorn app:app ", "/app"),
        (&[NEEDS_FLASK, ("blog/__init__.py", factory)], "gunicorn 'blog:create_app()' ", "/app"),
        (
            &[NEEDS_FLASK, ("blog/__init__.py", factory), ("go.py", "x = create_app()")],
            "gunicorn go:x ",
            "/app",
        ),
        (&[NEEDS_FASTAPI, FASTAPI], "uvicorn main:app --host 0.0.0.0 --port 8000", "/app"),
        (
            &[NEEDS_FASTAPI, ("app/main.py", "from app.db import x\napp: FastAPI = FastAPI()")],
            "uvicorn app.main:app",
            "/app",
        ),
        (
            &[NEEDS_FASTAPI, ("api/main.py", "import db\napp = FastAPI()"), ("api/db.py", "")],
            "uvicorn main:app",
            "/app/api:/app",
        ),
        (
            &[NEEDS_FASTAPI, ("src/shop/web.py", made), ("src/shop/__init__.py", "")],
            "uvicorn shop.web:api",
            "/app/src:/app",
        ),
        (
            &[("requirements.txt", "streamlit"), ("Home.py", "import streamlit as st")],
            "streamlit run Home.py",
            "/app",
        ),
    ];
    for (files, command, path) in cases {
        let proposal = propose(files);
        assert!(web(&proposal).starts_with(command), "{}", web(&proposal));
        assert_has(&proposal, &format!("ENV PYTHONPATH={path}\n"));
    }
}

#[test]
fn adapts_the_procfile() {
    let own = "gunicorn app:app --bind 0.0.0.0:8000 --threads 8 --keep-alive 0";
    let cases = [
        ("flask db upgrade; flask seed; gunicorn app:app", "flask seed; exec gunicorn app:app", 8000),
        ("poetry run gunicorn -b 127.0.0.1:5000 app:app", "gunicorn -b 0.0.0.0:5000 app:app", 5000),
        ("uvicorn app:app", "uvicorn app:app --host 0.0.0.0 --port 8000", 8000),
        ("flask run", own, 8000),
        ("python app.py", own, 8000),
    ];
    for (line, command, port) in cases {
        let proposal = propose(&[NEEDS_FLASK, FLASK, ("Procfile", &format!("web: {line}"))]);
        assert_eq!((web(&proposal).as_str(), proposal.port), (command, port));
    }
    let line =
        "web: python manage.py migrate && python manage.py collectstatic --no-input && gunicorn shop.wsgi";
    let proposal = django("django", "", &[("Procfile", line)]);
    assert_eq!([web(&proposal), job(&proposal)], ["gunicorn shop.wsgi", "python manage.py migrate"]);
}

#[test]
fn a_new_django_project_runs_without_an_edit() {
    let proposal = django("Django==5.2.1", "", &[]);
    assert_eq!(proposal.summary, "Django 5 on Python 3.13, from requirements.txt");
    assert!(web(&proposal).starts_with("gunicorn shop.wsgi "));
    assert_eq!(job(&proposal), "python manage.py migrate --noinput");
    assert_eq!(variable(&proposal, "DJANGO_ALLOWED_HOSTS"), Some(&Value::OwnHosts));
    assert_eq!(variable(&proposal, "SECRET_KEY"), Some(&Value::Generated));
    assert_eq!(volumes(&proposal), ["/data"]);
    for text in
        ["from shop.settings import *", "DEBUG = False", "\"gunicorn\", \"whitenoise\"]", "collectstatic"]
    {
        assert_has(&proposal, text);
    }
}

#[test]
fn django_gets_its_database_worker_and_uploads() {
    let settings = "SECRET_KEY = env(\n  'SHOP_KEY')\nMEDIA_ROOT = BASE_DIR / 'var' / 'files'\n\
                    MAPS = os.environ['MAPS_KEY']\nMAIL = env('MAIL_HOST', default='')\n";
    let celery = ("shop/celery.py", "app = Celery('shop')\n");
    let proposal =
        django("django\npsycopg[binary]\ncelery[redis]", settings, &[celery, ("shop/__init__.py", "")]);
    let engines: Vec<Engine> = proposal.app.databases.iter().map(|database| database.engine).collect();
    assert_eq!(engines, [Engine::Redis, Engine::Postgres]);
    assert_eq!(
        proposal.app.workers["worker"].command.to_string(),
        "celery -A shop.celery worker --concurrency 2"
    );
    assert_eq!(volumes(&proposal), ["/app/var/files"]);
    assert_has(&proposal, "MEDIA_ROOT = type(globals()");
    assert_eq!(variable(&proposal, "SHOP_KEY"), Some(&Value::Generated));
    assert_eq!(variable(&proposal, "MAPS_KEY"), Some(&Value::Needed));
    assert_eq!(variable(&proposal, "MAIL_HOST"), None);
    assert_has(&proposal, "SHOP_KEY=only-for-the-build");
}

#[test]
fn django_prefers_the_settings_for_production() {
    let manage = MANAGE.replace("shop.settings", "shop.settings.local");
    let proposal = propose(&[
        ("requirements.txt", "django"),
        ("src/manage.py", &manage),
        ("src/shop/wsgi.py", &manage),
        ("src/shop/settings/base.py", SETTINGS),
        ("src/shop/settings/local.py", ""),
        ("src/shop/settings/production.py", "from .base import *"),
    ]);
    assert_has(&proposal, "from shop.settings.production import *");
    assert_eq!(job(&proposal), "python src/manage.py migrate --noinput");
}

#[test]
fn connects_sqlalchemy_with_the_drivers_scheme() {
    let settings = "class Settings(BaseSettings):\n    database_url: PostgresDsn\n    secret_key: str\n    \
                    title : str\n    debug: bool = False\nengine = create_async_engine(url)\n";
    let requirements = ("requirements.txt", "fastapi\nsqlalchemy\nalembic\nasyncpg\npsycopg2-binary");
    let proposal = propose(&[requirements, FASTAPI, ("config.py", settings), ("alembic.ini", "")]);
    let url = DatabaseValue::UrlWithScheme("postgresql+asyncpg".to_owned());
    assert_eq!(proposal.app.databases[0].variables["DATABASE_URL"], url);
    assert_eq!(job(&proposal), "alembic upgrade head");
    let values = ["SECRET_KEY", "TITLE", "DEBUG"].map(|name| variable(&proposal, name));
    assert_eq!(values, [Some(&Value::Generated), Some(&Value::Needed), None]);
}

#[test]
fn keeps_sqlite_and_uploads() {
    let cases = [
        ("app.config['SQLALCHEMY_DATABASE_URI'] = 'sqlite:///site.db'", "/app/instance"),
        ("URI = os.getenv('DATABASE_URL', 'sqlite:///site.db')", "/data"),
        ("db = sqlite3.connect('notes.db')", "/data"),
        ("db = sqlite3.connect('var/notes.db')", "/app/var"),
        ("app.config['UPLOAD_FOLDER'] = os.path.join('static', 'pictures')", "/app/static/pictures"),
    ];
    for (line, volume) in cases {
        let proposal =
            propose(&[("requirements.txt", "flask\nflask-sqlalchemy"), FLASK, ("config.py", line)]);
        assert_eq!(volumes(&proposal), [volume], "{line}");
    }
}

#[test]
fn images_user_has_an_account_and_a_group() {
    let proposal = propose(&[NEEDS_FLASK, FLASK]);
    assert_has(&proposal, "app:x:1000:1000::/tmp:/bin/sh >> /etc/passwd && echo app:x:1000: >> /etc/group");
}

#[test]
fn builds_the_assets_of_a_package_json() {
    let package =
        ("package.json", r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "7"}}"#);
    let proposal = propose(&[NEEDS_FLASK, FLASK, package]);
    assert_has(&proposal, "COPY --from=build --chown=1000:1000 /app /app\n");
}

#[test]
fn python_tools_leave_another_stacks_app_alone() {
    let package = ("package.json", r#"{"scripts": {"start": "node ."}, "dependencies": {"express": "5"}}"#);
    let proposal = propose(&[("requirements.txt", "mkdocs"), package, ("index.js", "app.listen(3000)")]);
    assert_eq!(proposal.choices.stack, Some(Stack::Node));
}

#[test]
fn finds_the_app_of_a_uv_workspace() {
    let mut files = vec![
        ("pyproject.toml", "[tool.uv.workspace]\nmembers = [\"backend\"]\n"),
        ("uv.lock", ""),
        ("backend/pyproject.toml", "[project]\nname = \"api\"\ndependencies = [\"fastapi\"]\n"),
        ("backend/main.py", FASTAPI.1),
    ];
    let proposal = propose(&files);
    assert_eq!(proposal.context, "");
    assert_has(&proposal, "--package=api");
    assert_has(&proposal, " backend .\n");
    files.push(("frontend/package.json", r#"{"scripts": {"build": "vite build"}}"#));
    let directories = vec!["backend".to_owned(), "frontend".to_owned()];
    assert_eq!(try_detect(&files), Err(Stop::SeveralApps { directories }));
}

#[test]
fn stops_name_what_is_missing() {
    let fixed = ("db.py", "URL = 'postgresql://me:secret@localhost/shop'");
    let frontend = ("frontend/package.json", r#"{"scripts": {"build": "vite build"}}"#);
    let cases: &[(Files<'_>, &str)] = &[
        (&[FLASK], "found app.py, but no list of its dependencies"),
        (
            &[("requirements.txt", "-r base.txt"), FLASK],
            "requirements.txt is invalid: it includes \"base.txt\"",
        ),
        (&[NEEDS_FLASK], "found no command that starts the app"),
        (&[("requirements.txt", "flask\npsycopg2"), FLASK, fixed], "db.py has a fixed database address"),
        (&[NEEDS_FLASK, FLASK, frontend, ("ui.py", "UI = 'frontend/dist'")], "ui.py needs frontend/dist"),
    ];
    for (files, beginning) in cases {
        let message = try_detect(files).unwrap_err().to_string();
        assert!(message.starts_with(beginning), "{message}");
    }
}
