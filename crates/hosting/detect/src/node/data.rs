//! What a JavaScript server keeps, and the variables that it needs.

use super::migration::Prisma;
use super::{Project, facts, source};
use crate::command::quote;
use crate::databases::{self, DATA};
use crate::dockerfile::{APP, USER};
use crate::env_example::{self, Example, Use};
use crate::plan::Plan;
use crate::repo::{Repo, join, split};
use crate::{App, Command, DatabaseValue, Engine, Reason, Stop, Value, variables};

const UPLOAD_DIRECTORIES: &[&str] = &["uploads", "upload"];
const LIBSQL_TOKENS: &[&str] = &["DATABASE_AUTH_TOKEN", "TURSO_AUTH_TOKEN", "DB_AUTH_TOKEN"];

impl Project {
    /// Adds the job, the workers, the databases, the volumes and the variables. The plan's last stage must be the image.
    pub(crate) fn add_data(&self, repo: &Repo<'_>, plan: &mut Plan) -> Result<(), Stop> {
        let example = env_example::read(repo)?;
        let uses = self.sources(repo).variables();
        plan.uses = uses.iter().map(|(name, (usage, _))| ((*name).to_owned(), *usage)).collect();
        plan.writable.push(self.workdir());
        if plan.app.job.is_none() {
            plan.app.job = self.migration(repo);
        }
        self.procfile.add_to(repo, &mut plan.app, |line| self.command(repo, line));
        self.add_hosted_database(plan);
        if let Some(prisma) = self.prisma(repo) {
            self.add_prisma(repo, &prisma, example.as_ref(), plan);
        }
        if let Some(example) = &example {
            databases::add_from(example, &mut plan.app);
        }
        self.add_drivers(repo, example.as_ref(), plan)?;
        self.add_sqlite(repo, plan);
        self.add_uploads(repo, &mut plan.app);
        for (path, file) in self.sources(repo).written() {
            link_file(plan, &format!("{}/{path}", self.workdir()), Reason::file(repo.path(file)));
        }
        for (name, (usage, file)) in uses {
            let is_in_example = example
                .as_ref()
                .is_some_and(|example| example.get(name).is_some() || example.is_disabled(name));
            if is_in_example || variables::is_reserved(name) {
                continue;
            }
            databases::connect_by_name(&mut plan.app, name);
            // A default in the code is a secret that everyone knows.
            let value = match variables::own_address(name) {
                _ if variables::is_own_secret(name) => Value::Generated,
                Some(address) if usage == Use::Required => address,
                _ if usage == Use::Required => Value::Needed,
                _ => continue,
            };
            plan.app.add_variable(name, value, Reason::file(repo.path(file)));
        }
        Ok(())
    }

    fn needs(&self, dependency: &str) -> bool {
        self.packages().iter().any(|(_, package)| package.needs(dependency))
    }

    fn add_hosted_database(&self, plan: &mut Plan) {
        let has_usual_driver =
            facts::DRIVERS.iter().any(|(name, engine)| *engine != Engine::Redis && self.needs(name));
        let Some(driver) = facts::HOSTED_DRIVERS.iter().find(|name| !has_usual_driver && self.needs(name))
        else {
            return;
        };
        let is_url = |name: &&String| {
            databases::part_of(name)
                .is_some_and(|(prefix, part)| part == DatabaseValue::Url && prefix != "REDIS")
        };
        let usual = if *driver == "@vercel/postgres" { "POSTGRES_URL" } else { "DATABASE_URL" };
        let name = plan.uses.keys().find(is_url).map_or(usual, String::as_str);
        plan.app.add_variable(name, Value::Needed, Reason::dependency(*driver));
    }

    fn add_prisma(&self, repo: &Repo<'_>, prisma: &Prisma, example: Option<&Example>, plan: &mut Plan) {
        let reason = Reason::file(self.repo_of(repo, &prisma.directory).path(&prisma.schema));
        let file =
            prisma.url.as_ref().and_then(|url| join(split(&prisma.schema).0, url.strip_prefix("file:")?));
        if let Some(file) = file {
            link_file(plan, &format!("{}/{file}", super::in_image(&prisma.directory)), reason.clone());
        }
        for name in &prisma.variables {
            match databases::engine_named(&prisma.provider) {
                _ if plan.app.sets(name) => {}
                Some(engine) => {
                    plan.app.add_database(engine, reason.clone());
                    plan.app.connect(engine, name, DatabaseValue::Url);
                }
                None if prisma.provider == "sqlite" => {
                    let url =
                        example.and_then(|example| example.get(name)).filter(|url| url.starts_with("file:"));
                    databases::add_sqlite(&mut plan.app, name, url.unwrap_or("file:app.db"), &reason);
                }
                None => plan.app.add_variable(name, Value::Needed, reason.clone()),
            }
        }
    }

    fn add_drivers(&self, repo: &Repo<'_>, example: Option<&Example>, plan: &mut Plan) -> Result<(), Stop> {
        for (driver, engine) in facts::DRIVERS.iter().filter(|(driver, _)| self.needs(driver)) {
            let app = &mut plan.app;
            let is_settled = match engine {
                Engine::Redis => example.is_some_and(|example| example.is_disabled("REDIS")),
                _ => databases::main_engine(app).is_some() || databases::uses_sqlite(app),
            };
            if is_settled || app.has_database(*engine) {
                continue;
            }
            app.add_database(*engine, Reason::dependency(*driver));
            let listed = example.into_iter().flat_map(Example::active).map(|setting| &setting.name);
            for name in plan.uses.keys().chain(listed) {
                databases::connect_by_name(app, name);
            }
            self.connect_by_use(repo, *engine, app)?;
        }
        Ok(())
    }

    /// For a database that no variable's name asks for: finds the variable beside its local URL.
    fn connect_by_use(&self, repo: &Repo<'_>, engine: Engine, app: &mut App) -> Result<(), Stop> {
        if app.databases.iter().any(|database| database.engine == engine && !database.variables.is_empty()) {
            return Ok(());
        }
        let is_local_url = |literal: &&str| {
            literal.split_once("://").is_some_and(|(scheme, rest)| {
                databases::engine_named(scheme) == Some(engine)
                    && (rest.contains("localhost") || rest.contains("127.0.0.1"))
            })
        };
        let mut fixed_in = None;
        for (file, line) in self.sources(repo).lines() {
            let has_url = source::literals(line).iter().any(is_local_url);
            let connects = engine == Engine::Mongodb
                && (line.contains("mongoose.connect(") || line.contains("MongoClient("));
            match line.split_once("process.env.") {
                Some((_, rest)) if has_url || connects => {
                    app.connect(engine, source::identifier(rest).0, DatabaseValue::Url);
                    return Ok(());
                }
                None if has_url && connects => fixed_in = Some(file),
                _ => {}
            }
        }
        if let Some(file) = fixed_in {
            let what = format!("{} connects to a database on localhost", repo.path(file));
            return Err(Stop::Missing { what, fix: format!("read its URL from {}", engine.url_variable()) });
        }
        app.connect(engine, engine.url_variable(), DatabaseValue::Url);
        Ok(())
    }

    fn add_sqlite(&self, repo: &Repo<'_>, plan: &mut Plan) {
        let sources = self.sources(repo);
        let driver = facts::SQLITE_DRIVERS.iter().copied().find(|driver| self.needs(driver));
        let built_in = ["node:sqlite", "bun:sqlite"].into_iter().find(|module| sources.contain(module));
        let Some(driver) = driver.or(built_in) else { return };
        if databases::main_engine(&plan.app).is_some() {
            return;
        }
        let reason = Reason::dependency(driver);
        let is_libsql = driver.contains("libsql");
        if !databases::uses_sqlite(&plan.app) {
            for (path, file) in sources.paths(databases::is_sqlite_file) {
                link_file(plan, &format!("{}/{path}", self.workdir()), Reason::file(repo.path(file)));
            }
        }
        let names = plan.uses.keys().filter(|name| {
            databases::is_sqlite_variable(name) || ["DATABASE_URL", "DB_FILE_NAME"].contains(&name.as_str())
        });
        for name in names {
            if !databases::uses_sqlite(&plan.app) {
                databases::add_sqlite(
                    &mut plan.app,
                    name,
                    if is_libsql { "file:app.db" } else { "app.db" },
                    &reason,
                );
            }
        }
        if !databases::uses_sqlite(&plan.app) {
            plan.app.unkept_data = Some(reason.clone());
        }
        // Apps insist on a token in production. For a file, libSQL ignores it.
        if is_libsql && databases::uses_sqlite(&plan.app) {
            for name in LIBSQL_TOKENS.iter().filter(|name| plan.uses.contains_key(**name)) {
                plan.app.add_variable(name, Value::Generated, reason.clone());
            }
        }
    }

    fn add_uploads(&self, repo: &Repo<'_>, app: &mut App) {
        let sources = self.sources(repo);
        let writes = ["writeFile", "createWriteStream", "Bun.write"].iter().any(|call| sources.contain(call));
        if !writes && !facts::UPLOADERS.iter().any(|name| self.needs(name)) {
            return;
        }
        for (path, file) in sources.paths(|path| UPLOAD_DIRECTORIES.contains(&split(path).1)) {
            // A volume would keep the first version of the code in it.
            if repo.find(&path, 2, source::is_source).is_empty() {
                app.add_uploads(&format!("{}/{path}", self.workdir()), Reason::file(repo.path(file)));
            }
        }
    }
}

/// Keeps a file whose path the code fixes on a volume. SQLite follows the link, and puts its journal beside the
/// target. A file that the repository has becomes the volume's first content.
fn link_file(plan: &mut Plan, path: &str, reason: Reason) {
    let name = path.strip_prefix(APP).unwrap_or(path).trim_start_matches('/').replace('/', "-");
    let target = quote(&format!("{DATA}/{name}"));
    let directory = quote(split(path).0);
    let path = quote(path);
    plan.dockerfile.run(&Command::shell(&format!(
        "mkdir -p {DATA} {directory} && chown {USER} {directory} && if [ -f {path} ]; then mv {path} {target}; fi && ln -sf {target} {path}"
    )));
    plan.app.add_volume(DATA, reason);
}
