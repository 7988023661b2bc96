//! Rust packages and workspaces: the binary that depends on a web framework.

use serde_json::Value as Toml;

use crate::command::quote;
use crate::dockerfile::{APP, Dockerfile};
use crate::hints::compiled::{self, BINARIES, DEBIAN};
use crate::hints::{Sources, assets, listener};
use crate::plan::Plan;
use crate::repo::{Repo, join, split};
use crate::version::Runtime;
use crate::{Command, Engine, Process, Reason, Stop, procfile};

/// A `rust-toolchain` file selects another release inside the image.
const RUST: Runtime = Runtime { key: "rust", name: "Rust", versions: &["1"] };
const MANIFEST: &str = "Cargo.toml";
const TARGET: &str = "/var/cache/cargo-target";
const SOURCE_DEPTH: usize = 4;
const FRAMEWORKS: &[&str] =
    &["axum", "actix-web", "rocket", "warp", "poem", "salvo", "tide", "ntex", "hyper"];
/// Crates with tools of their own, which `cargo build` does not replace.
const OTHER_TOOLS: &[&str] = &["shuttle-runtime", "leptos", "dioxus", "lambda_http"];
/// A crate, the Debian packages that compile it, and those that it runs with. `ca-certificates` brings OpenSSL.
const SYSTEM_PACKAGES: &[(&str, &[&str], &[&str])] = &[
    ("openssl-sys", &["libssl-dev", "pkg-config"], &[]),
    ("openssl-src", &["make", "perl"], &[]),
    ("pq-sys", &["libpq-dev", "pkg-config"], &["libpq5"]),
    ("mysqlclient-sys", &["default-libmysqlclient-dev", "pkg-config"], &["libmariadb3"]),
    ("libsqlite3-sys", &["libsqlite3-dev", "pkg-config"], &["libsqlite3-0"]),
    ("prost-build", &["protobuf-compiler"], &[]),
    ("cmake", &["cmake", "g++", "make"], &[]),
    ("tikv-jemalloc-sys", &["make"], &[]),
];
/// A crate, or a feature of one of [`TOOLKITS`]. `None` stands for SQLite.
const DRIVERS: &[(&str, Option<Engine>)] = &[
    ("postgres", Some(Engine::Postgres)),
    ("tokio-postgres", Some(Engine::Postgres)),
    ("deadpool-postgres", Some(Engine::Postgres)),
    ("mysql", Some(Engine::Mysql)),
    ("mongodb", Some(Engine::Mongodb)),
    ("redis", Some(Engine::Redis)),
    ("sqlite", None),
    ("rusqlite", None),
];
const TOOLKITS: &[&str] = &["sqlx", "diesel", "diesel-async", "sea-orm"];
const QUERY_MACROS: &[&str] = &["query!(", "query_as!(", "query_scalar!(", "query_file!(", "query_file_as!("];

/// A package with a binary.
struct Program {
    directory: String,
    manifest: Toml,
    package: String,
    binary: String,
}

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let Some(root) = repo.toml(MANIFEST)? else { return Ok(None) };
    let Some(program) = choose(repo, programs(repo, &root)?)? else { return Ok(None) };
    let framework = program.first(FRAMEWORKS);
    if framework.is_none() && repo.first(&["package.json", "index.html"]).is_some() {
        return Ok(None);
    }
    let mut paths = repo.find(&program.directory, SOURCE_DEPTH, |name| name.ends_with(".rs"));
    paths.extend(compiled::settings_files(repo));
    let sources = Sources::read(repo, paths);
    require_plain_build(repo, &program, &sources)?;

    let file = repo.path(&join(&program.directory, MANIFEST).unwrap_or_default());
    let summary =
        format!("{}Rust, from {file}", framework.map(|name| format!("{name} on ")).unwrap_or_default());
    let port = listener::port(repo, &sources)?;
    let mut plan = Plan::new(repo, summary, Dockerfile::default(), port);
    let has_assets = assets::add_stage(repo, &sources, &mut plan)?;
    plan.ignore.push("target".to_owned());
    compile(repo, &program, has_assets, &mut plan)?;
    if let Some(framework) = framework {
        let command = Command::new([format!("{BINARIES}/{}", program.binary)]);
        plan.app.web = Some(Process { command, reason: Reason::dependency(framework) });
        // The image has no Cargo.
        plan.is_web_final = procfile::read(repo)?.web.is_some_and(|line| line.contains("cargo run"));
    }
    if framework == Some("rocket") {
        plan.dockerfile.env("ROCKET_ADDRESS", "0.0.0.0").env("ROCKET_PORT", &port.to_string());
    }
    let drivers: Vec<_> =
        DRIVERS.iter().copied().filter(|(name, _)| program.has_driver(&root, name)).collect();
    compiled::add_data(repo, &sources, &drivers, &mut plan)?;
    Ok(Some(plan))
}

impl Program {
    fn first(&self, crates: &[&'static str]) -> Option<&'static str> {
        crates.iter().copied().find(|name| !self.manifest["dependencies"][name].is_null())
    }

    fn has_driver(&self, root: &Toml, driver: &'static str) -> bool {
        let tables = [&self.manifest["dependencies"], &root["workspace"]["dependencies"]];
        let lists = TOOLKITS.iter().flat_map(|toolkit| tables.map(|table| &table[toolkit]["features"]));
        let mut features = lists.filter_map(Toml::as_array).flatten().filter_map(Toml::as_str);
        self.first(&[driver]).is_some()
            || features.any(|feature| feature.trim_start_matches("sqlx-") == driver)
    }
}

fn programs(repo: &Repo<'_>, root: &Toml) -> Result<Vec<Program>, Stop> {
    let depth = if root["workspace"].is_object() { 2 } else { 0 };
    let mut programs = Vec::new();
    for file in repo.find("", depth, |name| name == MANIFEST) {
        let manifest = repo.toml(&file)?.unwrap_or_default();
        let directory = split(&file).0.to_owned();
        let Some(package) = manifest["package"]["name"].as_str().map(str::to_owned) else { continue };
        let binaries = manifest["bin"].as_array().map(Vec::as_slice).unwrap_or_default();
        let renamed = binaries.iter().find(|binary| binary["path"] == "src/main.rs");
        let has_main = join(&directory, "src/main.rs").is_some_and(|main| repo.has(&main));
        let binary = manifest["package"]["default-run"]
            .as_str()
            .or_else(|| renamed?["name"].as_str())
            .or(has_main.then_some(package.as_str()))
            .or_else(|| binaries.first()?["name"].as_str());
        if let Some(binary) = binary.map(str::to_owned) {
            programs.push(Program { directory, manifest, package, binary });
        }
    }
    Ok(programs)
}

fn choose(repo: &Repo<'_>, mut programs: Vec<Program>) -> Result<Option<Program>, Stop> {
    let start = repo.options.start_command.clone().or(procfile::read(repo)?.web).unwrap_or_default();
    let is_named = |program: &Program| start.split(' ').any(|word| split(word).1 == program.binary);
    if programs.iter().any(is_named) {
        programs.retain(is_named);
    } else if programs.iter().any(|program| program.first(FRAMEWORKS).is_some()) {
        programs.retain(|program| program.first(FRAMEWORKS).is_some());
    } else {
        programs.truncate(1);
    }
    if programs.len() > 1 {
        let names: Vec<&str> = programs.iter().map(|program| program.binary.as_str()).collect();
        return Err(Stop::Missing {
            what: format!("{} has several servers ({})", repo.path(MANIFEST), names.join(", ")),
            fix: "give the name of one as the start command, or in a web: line of a Procfile".to_owned(),
        });
    }
    Ok(programs.pop())
}

fn require_plain_build(repo: &Repo<'_>, program: &Program, sources: &Sources) -> Result<(), Stop> {
    if let Some(name) = program.first(OTHER_TOOLS) {
        let what = format!("{name} is a dependency, and needs tools other than Cargo");
        return Err(Stop::Missing { what, fix: "add a Dockerfile".to_owned() });
    }
    let is_prepared = ["", program.directory.as_str()]
        .into_iter()
        .filter_map(|directory| repo.at(directory))
        .any(|directory| directory.has_directory(".sqlx") || directory.has("sqlx-data.json"));
    if let Some(source) = QUERY_MACROS.iter().find_map(|call| sources.find(call))
        && program.first(&["sqlx"]).is_some()
        && !is_prepared
    {
        return Err(Stop::Missing {
            what: format!(
                "the sqlx macros in {} need a database, which a build cannot reach",
                repo.path(&source.path)
            ),
            fix: "run `cargo sqlx prepare` and commit what it writes".to_owned(),
        });
    }
    Ok(())
}

fn compile(repo: &Repo<'_>, program: &Program, has_assets: bool, plan: &mut Plan) -> Result<(), Stop> {
    let version = RUST.choose(repo.options, None, |_, _| true)?;
    let lock = repo.source("Cargo.lock");
    let mut build_packages = Vec::new();
    let mut libraries = Vec::new();
    for (name, build, run) in SYSTEM_PACKAGES {
        // Without a lock file, the indirect dependencies are unknown.
        let is_likely = || name.ends_with("-sys") && *name != "tikv-jemalloc-sys";
        if lock.as_ref().map_or_else(is_likely, |lock| lock.contains(&format!("name = \"{name}\"\n"))) {
            build_packages.extend_from_slice(build);
            libraries.extend_from_slice(run);
        }
    }
    build_packages.sort_unstable();
    build_packages.dedup();
    let dockerfile = &mut plan.dockerfile;
    dockerfile.stage(&format!("rust:{version}-slim-{DEBIAN}"), compiled::STAGE).apt_install(&build_packages);
    dockerfile.workdir(APP).env("CARGO_TARGET_DIR", TARGET).env("SQLX_OFFLINE", "true");
    if has_assets {
        dockerfile.copy_from(assets::STAGE, APP, APP);
    } else {
        dockerfile.copy(&["."], ".");
    }
    let binary = quote(&program.binary);
    let cargo = format!("cargo build --release --package={} --bin={binary}", quote(&program.package));
    let build = repo.options.build_command.as_ref().map_or(cargo, |line| format!("sh -c {}", quote(line)));
    let script = format!(
        "find . -type f -exec touch {{}} + && {build} && install -D {TARGET}/release/{binary} {BINARIES}/{binary} \
         && mkdir -p target && ln -sfn {BINARIES} target/release"
    );
    dockerfile
        .comment("Cargo compares times, and other commits share its cache, so every source file is touched.");
    dockerfile
        .run_cached(&["/usr/local/cargo/registry", "/usr/local/cargo/git", TARGET], &Command::shell(&script));
    compiled::image(dockerfile, &libraries);
    plan.versions.insert(RUST.key.to_owned(), version);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::{propose, try_detect, web};
    use crate::{Engine, Stop};

    const MANIFEST: &str = "[package]\nname = \"shop\"\n[dependencies]\naxum = \"0.8\"\n";
    const SQLX: &str = "sqlx = { version = \"0.8\", features = [\"postgres\"] }\n";
    const MAIN: (&str, &str) = ("src/main.rs", "TcpListener::bind(\"0.0.0.0:3000\")");

    #[test]
    fn builds_the_server_of_a_workspace() {
        let proposal = propose(&[
            ("Cargo.toml", "[workspace]\nmembers = [\"crates/*\"]\n"),
            ("Cargo.lock", "[[package]]\nname = \"openssl-sys\"\n"),
            ("crates/cli/Cargo.toml", "[package]\nname = \"cli\"\n"),
            ("crates/cli/src/main.rs", ""),
            ("crates/shop/Cargo.toml", MANIFEST),
            ("crates/shop/src/main.rs", MAIN.1),
        ]);
        assert_eq!((web(&proposal).as_str(), proposal.port), ("/app/bin/shop", 3000));
        assert!(proposal.dockerfile.contains("--no-install-recommends libssl-dev pkg-config &&"));
    }

    #[test]
    fn reads_the_defaults_of_command_line_options() {
        let options = "#[arg(env = \"SHOP_PORT\", default_value_t = 8100)]\nport: u16,\n\
                       #[arg(env = \"SHOP_DATA_DIR\", default_value = \"shop_data\")]\n";
        let proposal = propose(&[("Cargo.toml", MANIFEST), ("src/main.rs", options)]);
        assert_eq!((proposal.port, proposal.app.volumes[0].path.as_str()), (8100, "/app/shop_data"));
    }

    #[test]
    fn sqlx_macros_need_prepared_queries() {
        let manifest = format!("{MANIFEST}{SQLX}");
        let mut files =
            vec![("Cargo.toml", manifest.as_str()), MAIN, ("src/db.rs", "sqlx::query!(\"select 1\")")];
        assert!(try_detect(&files).unwrap_err().to_string().contains("cargo sqlx prepare"));
        files.push((".sqlx/query-1.json", "{}"));
        assert_eq!(propose(&files).app.databases[0].engine, Engine::Postgres);
    }

    #[test]
    fn stops_for_a_server_on_loopback() {
        let main = ("src/main.rs", "let addr = SocketAddr::from(([127, 0, 0, 1], 3000));");
        assert!(matches!(try_detect(&[("Cargo.toml", MANIFEST), main]), Err(Stop::Loopback { .. })));
    }
}
