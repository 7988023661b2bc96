//! Go modules: the main package at the root or below it, and any others that a Procfile runs.

use crate::dockerfile::{APP, Dockerfile};
use crate::hints::compiled::{self, BINARIES, DEBIAN};
use crate::hints::{Sources, assets, listener, version_numbers};
use crate::plan::Plan;
use crate::repo::{Repo, split};
use crate::version::{Runtime, Stated};
use crate::{Command, Engine, Process, Reason, Stop, Value, procfile};

const GO: Runtime = Runtime { key: "go", name: "Go", versions: &["1.26", "1.27"] };
const SOURCE_DEPTH: usize = 4;
/// The usual names of a server among several programs, in order of preference.
const SERVER_NAMES: &[&str] = &["web", "server", "api", "app", "serve", "http"];
const SERVER_SIGNS: &[&str] = &[
    "ListenAndServe",
    "http.Serve",
    "gin-gonic/gin",
    "labstack/echo",
    "gofiber/fiber",
    "pocketbase",
    "beego",
];
/// `None` stands for SQLite.
const DRIVERS: &[(&str, Option<Engine>)] = &[
    ("github.com/jackc/pgx", Some(Engine::Postgres)),
    ("github.com/lib/pq", Some(Engine::Postgres)),
    ("gorm.io/driver/postgres", Some(Engine::Postgres)),
    ("github.com/go-sql-driver/mysql", Some(Engine::Mysql)),
    ("gorm.io/driver/mysql", Some(Engine::Mysql)),
    ("go.mongodb.org/mongo-driver", Some(Engine::Mongodb)),
    ("github.com/redis/go-redis", Some(Engine::Redis)),
    ("github.com/go-redis/redis", Some(Engine::Redis)),
    ("github.com/mattn/go-sqlite3", None),
    ("modernc.org/sqlite", None),
    ("gorm.io/driver/sqlite", None),
    ("github.com/glebarez/sqlite", None),
];

/// A main package.
struct Program {
    directory: String,
    /// As `go build` names its binary.
    name: String,
}

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let Some(module) = repo.text("go.mod")? else { return Ok(None) };
    let mut paths = repo.find("", SOURCE_DEPTH, |name| name.ends_with(".go") && !name.ends_with("_test.go"));
    paths.extend(compiled::settings_files(repo));
    let sources = Sources::read(repo, paths);
    let programs = programs(repo, &module, &sources);
    let is_server = sources.mention_any(SERVER_SIGNS);
    if programs.is_empty() || (!is_server && repo.has("package.json")) {
        return Ok(None);
    }
    let procfile = procfile::read(repo)?;
    let web = repo.options.start_command.as_ref().or(procfile.web.as_ref());
    let lines: Vec<&String> =
        web.into_iter().chain(&procfile.release).chain(procfile.workers.values()).collect();
    let mut built: Vec<&Program> =
        programs.iter().filter(|program| lines.iter().any(|line| program.is_run_by(line))).collect();
    let is_declared = web.is_some_and(|line| !line.starts_with("go run") && !built.is_empty());
    let server = if is_declared || !is_server { None } else { Some(server(repo, &module, &programs)?) };
    built.extend(server.filter(|server| !built.iter().any(|program| program.name == server.name)));

    let stated =
        directive(&module, "go").map(|range| Stated { file: repo.path("go.mod"), range: range.to_owned() });
    let is_new_enough = |range: &str, version: &str| {
        version_numbers(version).into_iter().ge(version_numbers(range).into_iter().take(2))
    };
    let version = GO.choose(repo.options, stated.as_ref(), is_new_enough)?;
    let summary = format!("Go {version}, from {}", repo.path("go.mod"));
    let mut plan = Plan::new(repo, summary, Dockerfile::default(), listener::port(repo, &sources)?);
    let has_assets = assets::add_stage(repo, &sources, &mut plan)?;
    plan.dockerfile.stage(&format!("golang:{version}-{DEBIAN}"), compiled::STAGE).workdir(APP);
    plan.versions.insert(GO.key.to_owned(), version);
    compile(repo, &module, &built, has_assets, &mut plan);
    if let Some(server) = server {
        let reason =
            Reason::file(repo.path(if server.directory.is_empty() { "go.mod" } else { &server.directory }));
        plan.app.web =
            Some(Process { command: Command::new([format!("{BINARIES}/{}", server.name)]), reason });
        // The image has no `go`.
        plan.is_web_final = web.is_some_and(|line| line.starts_with("go run"));
    }
    add_data(repo, &module, &sources, &mut plan)?;
    Ok(Some(plan))
}

impl Program {
    fn is_run_by(&self, line: &str) -> bool {
        line.split_whitespace().any(|word| split(word).1 == self.name)
    }
}

fn directive<'a>(module: &'a str, name: &str) -> Option<&'a str> {
    module.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next() == Some(name)).then(|| words.next())?.map(|word| word.trim_matches('"'))
    })
}

/// The last element of the module's path that is not a major version.
fn module_name(module: &str) -> &str {
    let is_version = |name: &str| name.strip_prefix('v').is_some_and(|number| number.parse::<u32>().is_ok());
    directive(module, "module")
        .and_then(|path| path.rsplit('/').find(|name| !is_version(name)))
        .unwrap_or("app")
}

fn programs(repo: &Repo<'_>, module: &str, sources: &Sources) -> Vec<Program> {
    let mut programs: Vec<Program> = Vec::new();
    for source in sources.0.iter().filter(|source| source.text.contains("\nfunc main()")) {
        let directory = split(&source.path).0;
        let text = repo.source(&source.path).unwrap_or_default();
        let is_excluded = ["//go:build ignore", "//go:build tools", "//go:build mage", "// +build ignore"]
            .iter()
            .any(|constraint| text.contains(constraint));
        let is_other_module = !directory.is_empty() && repo.has(&format!("{directory}/go.mod"));
        if is_excluded || is_other_module || programs.iter().any(|program| program.directory == directory) {
            continue;
        }
        let name = if directory.is_empty() { module_name(module) } else { split(directory).1 };
        programs.push(Program { directory: directory.to_owned(), name: name.to_owned() });
    }
    programs
}

fn server<'a>(repo: &Repo<'_>, module: &str, programs: &'a [Program]) -> Result<&'a Program, Stop> {
    if let [only] = programs {
        return Ok(only);
    }
    let mut names = [module_name(module)].into_iter().chain(SERVER_NAMES.iter().copied());
    names.find_map(|name| programs.iter().find(|program| program.name == name)).ok_or_else(|| {
        let names: Vec<&str> = programs.iter().map(|program| program.name.as_str()).collect();
        Stop::Missing {
            what: format!("{} has several programs ({})", repo.path("go.mod"), names.join(", ")),
            fix: "give the server's name as the start command, or in a web: line of a Procfile".to_owned(),
        }
    })
}

fn compile(repo: &Repo<'_>, module: &str, programs: &[&Program], has_assets: bool, plan: &mut Plan) {
    let dockerfile = &mut plan.dockerfile;
    // The image's Go may be a patch release behind the module's.
    dockerfile.env("GOTOOLCHAIN", "auto");
    let needs_sources = repo.has_directory("vendor") || module.contains("=> .");
    if !needs_sources {
        let files: Vec<&str> = ["go.mod", "go.sum"].into_iter().filter(|file| repo.has(file)).collect();
        dockerfile.copy(&files, "./").run(&Command::new(["go", "mod", "download"]));
    }
    if has_assets {
        dockerfile.copy_from(assets::STAGE, APP, APP);
    } else {
        dockerfile.copy(&["."], ".");
    }
    let mut build =
        Command::new(["go", "build", "-trimpath", "-ldflags=-s -w", "-o", &format!("{BINARIES}/")]);
    build.0.extend(programs.iter().map(|program| format!("./{}", program.directory)));
    let build = repo.options.build_command.as_deref().map_or(build, Command::parse);
    dockerfile.run_cached(&["/root/.cache/go-build"], &build);
    compiled::image(dockerfile, &[]);
    if module.contains("gin-gonic/gin") {
        dockerfile.env("GIN_MODE", "release");
    }
}

fn add_data(repo: &Repo<'_>, module: &str, sources: &Sources, plan: &mut Plan) -> Result<(), Stop> {
    let is_direct =
        |driver: &str| module.lines().any(|line| line.contains(driver) && !line.contains("// indirect"));
    let drivers: Vec<_> = DRIVERS.iter().copied().filter(|(driver, _)| is_direct(driver)).collect();
    compiled::add_data(repo, sources, &drivers, plan)?;
    // Only this driver insists on TLS by default, which a database on the project's own network does not have.
    let driver = "github.com/lib/pq";
    if is_direct(driver)
        && plan.app.has_database(Engine::Postgres)
        && !repo.options.variables.contains("DATABASE_URL")
    {
        plan.app.add_variable("PGSSLMODE", Value::Fixed("disable".to_owned()), Reason::dependency(driver));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::{propose, try_detect, web};
    use crate::{DatabaseValue, Stop};

    const MODULE: (&str, &str) = ("go.mod", "module example.com/shop/v2\n\ngo 1.22\n");
    const SERVER: &str = "package main\nfunc main() {\n\thttp.ListenAndServe(\":3000\", nil)\n}\n";
    const TOOL: &str = "package main\nfunc main() {}\n";

    #[test]
    fn finds_the_server_among_the_programs() {
        let ignored = "//go:build ignore\n\npackage main\nfunc main() {}\n";
        let cases: &[(&[(&str, &str)], &str)] = &[
            (&[MODULE, ("main.go", SERVER), ("cmd/seed/main.go", TOOL)], "/app/bin/shop"),
            (&[MODULE, ("cmd/admin/main.go", TOOL), ("cmd/web/main.go", SERVER)], "/app/bin/web"),
            (&[MODULE, ("cmd/front/main.go", SERVER), ("gen/gen.go", ignored)], "/app/bin/front"),
            (&[MODULE, ("main.go", SERVER), ("Procfile", "web: bin/shop -v")], "bin/shop -v"),
            (&[MODULE, ("main.go", SERVER), ("Procfile", "web: go run .")], "/app/bin/shop"),
        ];
        for (files, expected) in cases {
            let proposal = propose(files);
            assert_eq!((web(&proposal).as_str(), proposal.port), (*expected, 3000));
        }
    }

    #[test]
    fn downloads_modules_before_it_copies_the_sources() {
        let dockerfile = propose(&[("go.mod", "module shop\ngo 1.27.1\n"), ("main.go", SERVER)]).dockerfile;
        assert!(dockerfile.starts_with("FROM golang:1.27-trixie AS compile\n"), "{dockerfile}");
        assert!(dockerfile.find("download").unwrap() < dockerfile.find(" . .\n").unwrap());
    }

    #[test]
    fn keeps_the_data_that_the_settings_name() {
        let proposal = propose(&[
            ("go.mod", "module shop\nrequire github.com/mattn/go-sqlite3 v1.14.0\n"),
            ("main.go", "package main\nfunc main() { server.ListenAndServe() }\n"),
            (
                "config/config.yaml",
                "port: 8100\nconnection: \"dbs/main.db?_fk=true\"\ndirectory: \"uploads\"\n",
            ),
        ]);
        let volumes: Vec<&str> = proposal.app.volumes.iter().map(|volume| volume.path.as_str()).collect();
        assert_eq!((proposal.port, volumes), (8100, vec!["/app/uploads", "/app/dbs"]));
    }

    #[test]
    fn connects_the_variables_that_the_code_reads() {
        let proposal = propose(&[
            ("go.mod", "module shop\nrequire github.com/jackc/pgx/v5 v5.7.0\n"),
            ("main.go", SERVER),
            ("db.go", "package main\nvar dsn = os.Getenv(\"SHOP_DB_DSN\")\n"),
        ]);
        let expected = [("SHOP_DB_DSN".to_owned(), DatabaseValue::Url)];
        assert_eq!(proposal.app.databases[0].variables, expected.into());
    }

    #[test]
    fn stops_for_what_could_not_work() {
        let loopback = SERVER.replace(":3000", "localhost:3000");
        assert!(matches!(try_detect(&[MODULE, ("main.go", &loopback)]), Err(Stop::Loopback { .. })));
        let several = try_detect(&[MODULE, ("cmd/a/main.go", SERVER), ("cmd/b/main.go", SERVER)]);
        assert!(several.unwrap_err().to_string().starts_with("go.mod has several programs (a, b)"));
        let module = ("go.mod", "module shop\nrequire github.com/lib/pq v1.10.9\n");
        let unmigrated = try_detect(&[module, ("main.go", SERVER), ("migrations/1.sql", "")]);
        assert!(unmigrated.unwrap_err().to_string().starts_with("nothing runs the migrations in migrations"));
    }
}
