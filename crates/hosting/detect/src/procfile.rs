//! Heroku's Procfile: lines of `NAME: COMMAND`.

use std::collections::BTreeMap;

use crate::repo::Repo;
use crate::{App, Command, Process, Reason, Stop};

pub(crate) const FILE: &str = "Procfile";
const MAX_WORKERS: usize = 20;
/// Names of one-off commands and of development tools, and those that Muster's own services have.
const NOT_WORKERS: &[&str] = &[
    "console",
    "shell",
    "rake",
    "test",
    "dev",
    "watch",
    "seed",
    "postdeploy",
    "db",
    "postgres",
    "mysql",
    "mongodb",
    "redis",
];
/// Names of commands that run to their end before a deployment.
const JOBS: &[&str] = &["release", "migrate"];

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Procfile {
    pub(crate) web: Option<String>,
    pub(crate) release: Option<String>,
    /// By service name.
    pub(crate) workers: BTreeMap<String, String>,
}

pub(crate) fn read(repo: &Repo<'_>) -> Result<Procfile, Stop> {
    let mut workers = BTreeMap::new();
    for (index, line) in repo.text(FILE)?.unwrap_or_default().lines().enumerate() {
        let line = model::text::trim(line);
        if line.is_empty() || line.starts_with('#') || line.starts_with("//") {
            continue;
        }
        let Some((name, command)) = line.split_once(':').filter(|(name, _)| is_name(name.trim())) else {
            return Err(repo.invalid(FILE, format!("line {} is not NAME: COMMAND", index + 1)));
        };
        let command = model::text::trim(command);
        if !command.is_empty() {
            workers.insert(name.trim().to_ascii_lowercase().replace('_', "-"), command.to_owned());
        }
    }
    let web = workers.remove("web");
    let release = JOBS.iter().find_map(|name| workers.get(*name)).cloned();
    workers.retain(|name, _| !NOT_WORKERS.contains(&name.as_str()) && !JOBS.contains(&name.as_str()));
    if workers.len() > MAX_WORKERS {
        return Err(repo.invalid(FILE, format!("it has more than {MAX_WORKERS} workers")));
    }
    Ok(Procfile { web, release, workers })
}

fn is_name(name: &str) -> bool {
    name.len() <= 40
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

pub(crate) fn reason(repo: &Repo<'_>) -> Reason {
    Reason::file(repo.path(FILE))
}

impl Procfile {
    /// Replaces the app's job and workers with the declared ones, unless its stack has done so.
    pub(crate) fn add_to(&self, repo: &Repo<'_>, app: &mut App, command: impl Fn(&str) -> Command) {
        let declared = reason(repo);
        let process = |line: &String| Process { command: command(line), reason: declared.clone() };
        if app.job.as_ref().is_none_or(|job| job.reason != declared) {
            app.job = self.release.as_ref().map(process).or(app.job.take());
        }
        // A guessed worker would run beside the declared one, under another name.
        if !self.workers.is_empty() {
            app.workers.retain(|_, worker| worker.reason == declared);
        }
        for (name, line) in &self.workers {
            app.workers.entry(name.clone()).or_insert_with(|| process(line));
        }
    }
}
