//! Django. Few projects' settings are ready for a host that they have never seen, so the image has a small module that
//! imports them and corrects what must differ: the hosts, `DEBUG`, the key, the database and the files.

use super::entry::{gunicorn, module_name, uvicorn};
use super::{Project, data};
use crate::databases::DATA;
use crate::dockerfile::APP;
use crate::hints::variables::{self, Read};
use crate::hints::{Line, Source, literals};
use crate::plan::Plan;
use crate::proposal::is_variable_name;
use crate::repo::{Repo, join, split};
use crate::{App, Command, DatabaseValue, Engine, Process, Reason, Value};

const SETTINGS_MODULE: &str = "muster_settings";
const URLS_MODULE: &str = "muster_urls";
const HOSTS_VARIABLE: &str = "DJANGO_ALLOWED_HOSTS";
const PRODUCTION_MODULES: &[&str] = &["production", "prod"];
/// The files beside split settings that production does not load.
const OTHER_MODULES: &[&str] = &["dev", "development", "local", "staging", "ci"];
/// Calls that raise an error if the variable in their only argument is not set.
const REQUIRING_CALLS: &[&str] = &["os.environ[", "env(", "env.str(", "env.list(", "env.int(", " config("];

const BASICS: &str = r#"
DEBUG = False
_hosts = os.environ.get("DJANGO_ALLOWED_HOSTS", "*").split(",")
ALLOWED_HOSTS = [*globals().get("ALLOWED_HOSTS", []), *_hosts]
_origins = ["https://" + host for host in _hosts if host != "*"]
CSRF_TRUSTED_ORIGINS = [*globals().get("CSRF_TRUSTED_ORIGINS", []), *_origins]
"#;
const SQLITE: &str = r#"if "sqlite" in DATABASES["default"].get("ENGINE", ""):
    DATABASES["default"]["NAME"] = "/data/db.sqlite3"
"#;
/// Follows a line that sets `_engine`. Settings that name a server elsewhere stand. One on the project's own network has
/// no TLS.
const SERVER: &str = r#"_db = DATABASES["default"]
if "sqlite" in _db.get("ENGINE", "sqlite"):
    _db = DATABASES["default"] = {"ENGINE": _engine}
if "." not in (_db.get("HOST") or "") or _db["HOST"] == "127.0.0.1":
    _url = parse.urlsplit(os.environ["DATABASE_URL"])
    _db.update(HOST=_url.hostname, PORT=_url.port or "", NAME=_url.path[1:])
    _db.update(USER=parse.unquote(_url.username or ""), PASSWORD=parse.unquote(_url.password or ""))
    _db.setdefault("OPTIONS", {}).update(parse.parse_qsl(_url.query))
if "." not in _db["HOST"]:
    _db.get("OPTIONS", {}).pop("sslmode", None)
"#;
const STATIC_ROOT: &str = "STATIC_ROOT = globals().get(\"STATIC_ROOT\") or \"/app/staticfiles\"\n";
const WHITENOISE: &str = r#"MIDDLEWARE = list(MIDDLEWARE)
MIDDLEWARE.insert(1, "whitenoise.middleware.WhiteNoiseMiddleware")
"#;
const MEDIA_ROUTE: &str = r#"from django.conf import settings
from django.urls import path
from django.views.static import serve

_route = settings.MEDIA_URL.lstrip("/") + "<path:path>"
urlpatterns = [path(_route, serve, {"document_root": settings.MEDIA_ROOT}), *urlpatterns]
"#;

pub(super) struct Django {
    /// Where `manage.py` is.
    pub(super) directory: String,
    module: String,
    /// The file of that module.
    file: String,
    /// The text of all files that it may load.
    settings: String,
    /// The WSGI or ASGI module's file.
    server_file: String,
}

impl Django {
    pub(super) fn find(project: &Project<'_>) -> Option<Self> {
        let Project { repo, manifest, sources } = project;
        let named = |name: &'static str| sources.0.iter().filter(move |source| split(&source.path).1 == name);
        let manage = named("manage.py").find(|source| source.text.contains("django"))?;
        let directory = split(&manage.path).0;
        let server = |name| named(name).find(|source| source.path.starts_with(directory));
        let asgi = server("asgi.py");
        let server = asgi.filter(|_| manifest.has("channels")).or_else(|| server("wsgi.py")).or(asgi)?;
        let module = settings_module(server).or_else(|| settings_module(manage))?;
        let (module, file) = production_module(repo, directory, module)?;
        let package = split(&file).0;
        let is_loaded = |source: &&Source| {
            let (parent, name) = split(&source.path);
            let is_settings = package.ends_with("settings") || name.contains("settings");
            source.path == file
                || (parent == package
                    && is_settings
                    && !OTHER_MODULES.iter().any(|other| name.contains(other)))
        };
        let mut loaded: Vec<&Source> = sources.0.iter().filter(is_loaded).collect();
        loaded.sort_by_key(|source| source.path == file);
        let settings = loaded.iter().map(|source| source.text.as_str()).collect::<Vec<_>>().join("\n");
        Some(Self {
            directory: directory.to_owned(),
            module,
            file,
            settings,
            server_file: server.path.clone(),
        })
    }

    pub(super) fn web(&self, repo: &Repo<'_>) -> Process {
        let module = module_name(&self.directory, &self.server_file);
        let is_asgi = self.server_file.ends_with("asgi.py");
        let command = if is_asgi { uvicorn(&format!("{module}:application")) } else { gunicorn(&module) };
        Process { command, reason: Reason::file(repo.path(&self.server_file)) }
    }

    fn manage(&self, words: &[&str]) -> Command {
        let script = join(&self.directory, "manage.py").unwrap_or_default();
        Command::new(["python", &script].iter().chain(words).copied())
    }

    fn has_database(&self) -> bool {
        self.settings.contains("DATABASES")
    }

    fn has_static_files(&self) -> bool {
        self.settings.contains("django.contrib.staticfiles")
    }

    pub(super) fn lacks_whitenoise(&self) -> bool {
        let serves = ["WhiteNoiseMiddleware", "ServeStaticMiddleware", "_heroku.settings("];
        self.has_static_files() && !serves.iter().any(|text| self.settings.contains(text))
    }

    pub(super) fn migration(&self) -> Option<Process> {
        let command = self.manage(&["migrate", "--noinput"]);
        self.has_database().then(|| Process { command, reason: Reason::Framework("Django".to_owned()) })
    }

    pub(super) fn build_step(&self, project: &Project<'_>) -> Option<Command> {
        let collect = self.has_static_files().then(|| self.manage(&["collectstatic", "--noinput"]))?;
        let is_offline = self.statement("COMPRESS_OFFLINE").is_some_and(|value| value.trim() != "False");
        let compresses = is_offline && project.manifest.has("django-compressor");
        Some(if compresses { collect.then(&self.manage(&["compress", "--force"])) } else { collect })
    }

    /// The value of the last assignment to a setting, with the lines that continue it.
    fn statement(&self, name: &str) -> Option<String> {
        let lines: Vec<&str> = self.settings.lines().collect();
        let assigns = |line: &&str| line.split_once('=').is_some_and(|(target, _)| target.trim() == name);
        let start = lines.iter().rposition(assigns)?;
        let mut value = lines[start].split_once('=')?.1.to_owned();
        for line in lines[start + 1..].iter().take(20) {
            if value.matches(['(', '[']).count() <= value.matches([')', ']']).count() {
                break;
            }
            value.push_str(line);
        }
        Some(value)
    }

    /// The variable that a setting is read from.
    fn variable(&self, setting: &str) -> Option<String> {
        let statement = self.statement(setting).filter(|statement| statement.contains(['(', '[']))?;
        literals(&statement).into_iter().find(|name| variables::is_upper_name(name)).map(str::to_owned)
    }

    fn reason(&self, repo: &Repo<'_>, name: &str) -> Reason {
        Reason::Setting { name: name.to_owned(), file: repo.path(&self.file) }
    }

    /// What the settings read with no default and under no condition.
    pub(super) fn required_variables(&self, repo: &Repo<'_>) -> Vec<Read> {
        let mut required = Vec::new();
        for line in self.settings.lines().filter(|line| line.starts_with(char::is_uppercase)) {
            let mut calls = REQUIRING_CALLS.iter().filter_map(|call| line.split_once(call));
            let Some((_, rest)) = calls.find(|(before, _)| !before.ends_with(char::is_lowercase)) else {
                continue;
            };
            let name = rest.split([')', ']']).next().unwrap_or_default().trim_matches(['"', '\'']);
            // django-environ takes defaults as `Env(NAME=(type, default))`.
            let has_default = self.settings.contains(&format!("{name}=(")) || line.contains(" if ");
            if variables::is_upper_name(name) && !has_default {
                required.push(Read::new(repo, Line { path: &self.file, text: line }, name, true));
            }
        }
        required
    }

    /// Writes the settings module, and adds the variables, the database and the volumes that it relies on.
    pub(super) fn configure(&self, project: &Project<'_>, reads: &[Read], plan: &mut Plan) {
        let mut text =
            format!("import os\nfrom urllib import parse\n\nfrom {} import *\n{BASICS}", self.module);
        text += &self.add_variables(project.repo, &mut plan.app);
        if self.has_database() {
            text += &self.add_database(project, reads, &mut plan.app);
        }
        if self.has_static_files() {
            text += STATIC_ROOT;
        }
        if self.lacks_whitenoise() {
            text += WHITENOISE;
        }
        text += &self.add_media(project, plan);
        plan.dockerfile
            .comment("The project's settings, adapted to production.")
            .write_file(&format!("{APP}/{SETTINGS_MODULE}.py"), &text)
            .env("DJANGO_SETTINGS_MODULE", SETTINGS_MODULE);
        // An example of .env would name the settings for development.
        let reason = Reason::Framework("Django".to_owned());
        plan.app.add_variable("DJANGO_SETTINGS_MODULE", Value::Fixed(SETTINGS_MODULE.to_owned()), reason);
    }

    fn add_variables(&self, repo: &Repo<'_>, app: &mut App) -> String {
        for name in [HOSTS_VARIABLE.to_owned()].into_iter().chain(self.variable("ALLOWED_HOSTS")) {
            app.add_variable(&name, Value::OwnHosts, self.reason(repo, "ALLOWED_HOSTS"));
        }
        if let Some(name) = self.variable("CSRF_TRUSTED_ORIGINS") {
            app.add_variable(&name, Value::OwnUrl, self.reason(repo, "CSRF_TRUSTED_ORIGINS"));
        }
        // Other settings depend on it before the module can correct it.
        if let Some(name) = self.variable("DEBUG").filter(|name| name.ends_with("DEBUG")) {
            let is_number = self.statement("DEBUG").is_some_and(|value| value.contains("int("));
            let off = if is_number { "0" } else { "False" };
            app.add_variable(&name, Value::Fixed(off.to_owned()), self.reason(repo, "DEBUG"));
        }
        let read = self.variable("SECRET_KEY");
        let name = read.as_deref().unwrap_or("SECRET_KEY");
        app.add_variable(name, Value::Generated, self.reason(repo, "SECRET_KEY"));
        // A key in the repository is no secret.
        format!("SECRET_KEY = os.environ[\"{name}\"]\n")
    }

    fn add_database(&self, project: &Project<'_>, reads: &[Read], app: &mut App) -> String {
        let Some(driver) = data::driver(project).filter(|driver| !driver.is_async) else {
            let reason = self.reason(project.repo, "DATABASES");
            if ["dj_database_url", "env.db", "dj_db_url"].iter().any(|call| self.settings.contains(call)) {
                let url = Value::Fixed(format!("sqlite:///{DATA}/db.sqlite3"));
                app.add_variable("DATABASE_URL", url, reason.clone());
            }
            app.add_volume(DATA, reason);
            return SQLITE.to_owned();
        };
        app.add_database(driver.engine, Reason::dependency(driver.package));
        app.connect(driver.engine, "DATABASE_URL", DatabaseValue::Url);
        variables::connect(app, reads, driver.engine, &DatabaseValue::Url);
        let backend = if driver.engine == Engine::Mysql { "mysql" } else { "postgresql" };
        // Django knows only mysqlclient, which PyMySQL can stand in for.
        let stand_in =
            if driver.package == "pymysql" { "import pymysql\npymysql.install_as_MySQLdb()\n" } else { "" };
        format!("{stand_in}_engine = \"django.db.backends.{backend}\"\n{SERVER}")
    }

    fn add_media(&self, project: &Project<'_>, plan: &mut Plan) -> String {
        let Project { repo, manifest, sources } = project;
        let statement = self.statement("MEDIA_ROOT");
        let has_uploads = sources.mention_any(&["models.FileField(", "models.ImageField("]);
        if statement.is_none() && (!has_uploads || manifest.has("django-storages")) {
            return String::new();
        }
        let statement = statement.unwrap_or_default();
        let mut parts = literals(&statement);
        parts.retain(|part| !variables::is_upper_name(part));
        let is_plain = |path: &String| path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
        let stated = join(&self.directory, &parts.join("/")).filter(|path| *path != self.directory);
        let has_code =
            |path: &String| sources.0.iter().any(|source| source.path.starts_with(&format!("{path}/")));
        let stated = stated.filter(|path| is_plain(path) && !path.is_empty() && !has_code(path));
        let path = format!("{APP}/{}", stated.as_deref().unwrap_or("media"));
        plan.app.add_uploads(&path, self.reason(repo, "MEDIA_ROOT"));
        // The app's code may use it as a `Path`.
        let mut text = format!("MEDIA_ROOT = type(globals().get(\"MEDIA_ROOT\") or \"\")(\"{path}\")\n");
        // The project makes its uploads public, by a helper that does nothing without DEBUG.
        let urls = self.statement("ROOT_URLCONF").unwrap_or_default();
        if let [urls] = literals(&urls).as_slice()
            && is_module_name(urls)
            && sources.mention("static(settings.MEDIA_URL")
        {
            let routes = format!("from {urls} import *\n{MEDIA_ROUTE}");
            plan.dockerfile.write_file(&format!("{APP}/{URLS_MODULE}.py"), &routes);
            text += &format!("ROOT_URLCONF = \"{URLS_MODULE}\"\n");
        }
        text
    }
}

fn is_module_name(text: &str) -> bool {
    text.split('.').all(is_variable_name)
}

/// The default that a file gives `DJANGO_SETTINGS_MODULE`.
fn settings_module(source: &Source) -> Option<&str> {
    let is_module = |text: &&str| is_module_name(text) && !variables::is_upper_name(text);
    let call = source.text.rsplit_once("DJANGO_SETTINGS_MODULE")?.1.get(1..)?.split(')').next()?;
    literals(call).into_iter().find(is_module)
}

/// The module for production among split settings, or else the given one, and its file.
fn production_module(repo: &Repo<'_>, directory: &str, module: &str) -> Option<(String, String)> {
    let parent =
        module.rsplit_once('.').map(|(parent, _)| parent).filter(|parent| parent.ends_with("settings"));
    let mut candidates = Vec::new();
    for package in [module].into_iter().chain(parent) {
        candidates.extend(PRODUCTION_MODULES.iter().map(|name| format!("{package}.{name}")));
    }
    candidates.push(module.to_owned());
    candidates.into_iter().find_map(|module| {
        let path = join(directory, &module.replace('.', "/"))?;
        let file =
            [format!("{path}.py"), format!("{path}/__init__.py")].into_iter().find(|file| repo.has(file))?;
        Some((module, file))
    })
}
