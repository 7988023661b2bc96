//! The job that migrates the database, and Prisma's schema.

use super::script::{self, Scripts, Step};
use super::source::literals;
use super::{Package, Project, facts, in_image};
use crate::command::quote;
use crate::repo::{Repo, join, split};
use crate::{Command, Process, Reason, procfile};

pub(super) struct Prisma {
    /// The directory of its package in the workspace.
    pub(super) directory: String,
    /// The file with the data source, from that directory.
    pub(super) schema: String,
    pub(super) provider: String,
    /// The variables with the database's URL.
    pub(super) variables: Vec<String>,
    /// The URL, if the schema has it.
    pub(super) url: Option<String>,
    /// Whether the client is generated into `node_modules`.
    pub(super) is_in_packages: bool,
    /// Whether Prisma finds the schema by itself.
    is_known: bool,
}

pub(super) const PRISMA_CONFIGS: &[&str] = &["prisma.config.ts", "prisma.config.js", "prisma.config.mjs"];

impl Prisma {
    fn read(repo: &Repo<'_>, directory: &str, package: &Package) -> Option<Self> {
        if !package.has("prisma") {
            return None;
        }
        let mut files = repo.find("", 3, |name| name.ends_with(".prisma")).into_iter();
        let (schema, text) = files.find_map(|file| {
            repo.source(&file).filter(|text| text.contains("datasource ")).map(|text| (file, text))
        })?;
        let block = text.split("datasource ").last()?.split('}').next()?;
        let field = |name: &str| block.lines().find_map(|line| line.trim_start().strip_prefix(name));
        let value = |line: &str| literals(line).first().map(|value| (*value).to_owned());
        let config = repo.first(PRISMA_CONFIGS).and_then(|file| repo.source(file));
        let lines = [field("url"), field("directUrl")].into_iter().flatten();
        let lines =
            lines.chain(config.iter().flat_map(|text| text.lines()).filter(|line| line.contains("url:")));
        let mut variables: Vec<String> =
            lines.filter(|line| line.contains("env")).filter_map(value).collect();
        variables.retain(|name| crate::proposal::is_variable_name(name));
        let url = field("url").filter(|line| !line.contains("env(")).and_then(value);
        if variables.is_empty() && url.is_none() {
            variables.push("DATABASE_URL".to_owned());
        }
        let is_known = ["prisma/schema.prisma", "schema.prisma"].contains(&schema.as_str())
            || config.is_some()
            || package.json["prisma"]["schema"].is_string()
            || schema.starts_with("prisma/schema/");
        Some(Self {
            directory: directory.to_owned(),
            provider: value(field("provider")?)?,
            is_in_packages: !text.lines().any(|line| line.trim_start().starts_with("output")),
            schema,
            variables,
            url,
            is_known,
        })
    }

    fn command(&self, words: &[&str]) -> Command {
        let schema = (!self.is_known).then_some(["--schema", self.schema.as_str()]);
        Command::new(["prisma"].into_iter().chain(words.iter().copied()).chain(schema.into_iter().flatten()))
    }

    /// Prisma's configuration fails without a URL, although generating connects to nothing.
    pub(super) fn generate(&self) -> Command {
        let placeholders = self.variables.iter().map(|name| format!("{name}=file:unused"));
        Command::new(["env".to_owned()].into_iter().chain(placeholders).chain(self.command(&["generate"]).0))
    }

    fn migrate(&self, repo: &Repo<'_>, package: &Package) -> Command {
        let beside =
            |name: &str| join(split(&self.schema).0, name).is_some_and(|path| repo.has_directory(&path));
        if beside("migrations") || beside("../migrations") {
            return self.command(&["migrate", "deploy"]);
        }
        // Without a flag that accepts it, a push that would lose data fails.
        match package.major("prisma") {
            Some(..=6) => self.command(&["db", "push", "--skip-generate"]),
            _ => self.command(&["db", "push"]),
        }
    }
}

/// Whether steps only apply migrations.
pub(super) fn is_safe(steps: &[Step]) -> bool {
    let mut words = steps.iter().flat_map(|step| &step.words).flat_map(|word| word.split([':', ' ']));
    !words.any(|word| {
        facts::UNSAFE_MIGRATION_WORDS.contains(&word)
            || word == "generate"
            || word.starts_with("--force")
            || word == "--accept-data-loss"
    })
}

/// From version 8, Prisma has a contract in place of a schema, no client to generate, and other commands.
fn has_contract(package: &Package) -> bool {
    package.has("prisma") && package.dependencies().any(|(name, _)| name.starts_with("@prisma/orm-"))
}

fn of_package(repo: &Repo<'_>, directory: &str, package: &Package) -> Option<Process> {
    let scripts = Scripts { repo, package };
    for name in facts::MIGRATION_SCRIPTS.iter().filter(|name| package.script(name).is_some()) {
        let mut steps = scripts.steps_of(name);
        steps.retain(|step| !script::is_build(step));
        if !steps.is_empty() && is_safe(&steps) {
            return Some(Process {
                command: script::join(&steps),
                reason: Reason::Script((*name).to_owned()),
            });
        }
    }
    let has_config =
        |stem: &str| ["ts", "js", "mjs", "cjs", "json"].iter().any(|end| repo.has(&format!("{stem}.{end}")));
    let has_migrations =
        || repo.find("", 4, super::source::is_source).iter().any(|path| path.contains("migrations/"));
    let (tool, command) = if let Some(prisma) = Prisma::read(repo, directory, package) {
        ("prisma", prisma.migrate(repo, package))
    } else if has_contract(package) && has_config("prisma.config") {
        // With nobody to ask, an update that would lose data fails.
        let has_files = !repo.find("", 5, |name| name == "migration.json").is_empty();
        let action = if has_files { "migrate" } else { "update" };
        ("prisma", Command::new(["prisma", "db", action, "--no-advance-ref"]))
    } else if package.has("drizzle-kit") && has_config("drizzle.config") {
        let has_files =
            !repo.find("", 5, |name| name == "_journal.json" || name == "migration.sql").is_empty();
        ("drizzle-kit", scripts.command(if has_files { "drizzle-kit migrate" } else { "drizzle-kit push" }))
    } else if package.has("knex") && has_config("knexfile") && has_migrations() {
        ("knex", Command::new(["knex", "migrate:latest"]))
    } else if package.has("sequelize-cli") && has_migrations() {
        ("sequelize-cli", Command::new(["sequelize-cli", "db:migrate"]))
    } else {
        return None;
    };
    Some(Process { command, reason: Reason::dependency(tool) })
}

impl Project {
    /// A directory of the workspace.
    pub(super) fn repo_of<'a>(&self, repo: &Repo<'a>, directory: &str) -> Repo<'a> {
        repo.at_root(&join(&self.workspace.directory, directory).unwrap_or_default())
    }

    pub(super) fn prisma(&self, repo: &Repo<'_>) -> Option<Prisma> {
        let mut packages = self.packages().into_iter().rev();
        packages
            .find_map(|(directory, package)| Prisma::read(&self.repo_of(repo, directory), directory, package))
    }

    /// Runs a command in another directory of the workspace than the app's.
    pub(super) fn run_in(&self, directory: &str, command: Command) -> Command {
        if directory == self.member {
            return command;
        }
        let words: Vec<String> = command.0.iter().map(|word| quote(word)).collect();
        Command::shell(&format!("cd {} && exec {}", quote(&in_image(directory)), words.join(" ")))
    }

    /// The job before each deployment.
    pub(crate) fn migration(&self, repo: &Repo<'_>) -> Option<Process> {
        if let Some(line) = &self.procfile.release {
            return Some(Process { command: self.command(repo, line), reason: procfile::reason(repo) });
        }
        self.packages().into_iter().rev().find_map(|(directory, package)| {
            let job = of_package(&self.repo_of(repo, directory), directory, package)?;
            Some(Process { command: self.run_in(directory, job.command), reason: job.reason })
        })
    }

    /// A line for a shell, with the scripts that it calls written out.
    pub(crate) fn command(&self, repo: &Repo<'_>, line: &str) -> Command {
        Scripts { repo, package: &self.package }.command(line)
    }
}
