//! Adapts a Procfile's commands to the image. Platforms without a release step taught people to migrate and to collect
//! static files in `web:`, and many start a development server there.

use std::collections::BTreeSet;

use super::facts::SERVERS;
use super::{PORT, Program, Project};
use crate::command::steps;
use crate::hints::listener::last_port;
use crate::plan::Plan;
use crate::procfile::{self, Procfile};
use crate::repo::Repo;
use crate::{App, Command, Process, Reason, Stop};

/// The image has no package manager, and its environment is on `PATH`.
const RUNNERS: &[&str] = &["poetry run ", "pipenv run ", "uv run ", "pdm run "];
const PROGRAMS: &[&str] = &["python", "python3", "celery", "streamlit", "fastapi", "flask"];
const MIGRATIONS: &[&str] = &["manage.py migrate", "flask db upgrade", "alembic upgrade"];
/// The build does the first, and the second must never run on a server.
const DROPPED: &[&str] = &["manage.py collectstatic", "manage.py makemigrations"];
const DEVELOPMENT_SERVERS: &[&str] = &["runserver", "flask run", "fastapi dev", "--reload"];
const PORT_OPTIONS: &[&str] = &["--port", "--bind", "--server.port", "--listen", "-b", "-p"];

pub(super) struct Declared {
    procfile: Procfile,
    start_command: Option<String>,
}

impl Declared {
    pub(super) fn read(repo: &Repo<'_>) -> Result<Self, Stop> {
        Ok(Self { procfile: procfile::read(repo)?, start_command: repo.options.start_command.clone() })
    }

    /// Whether the app's main process is a Python program.
    pub(super) fn runs_python(&self) -> bool {
        let web = self.start_command.as_ref().or(self.procfile.web.as_ref());
        let is_python =
            |word: &str| PROGRAMS.contains(&word) || SERVERS.iter().any(|(name, _)| *name == word);
        web.or(self.procfile.workers.values().next()).is_some_and(|line| line.split(' ').any(is_python))
    }

    pub(super) fn apply(
        &self,
        project: &Project<'_>,
        program: &Program,
        plan: &mut Plan,
    ) -> Result<(), Stop> {
        let repo = project.repo;
        let process = |line: &str| Process {
            command: Command::parse(&without_runner(line)),
            reason: procfile::reason(repo),
        };
        for (name, line) in &self.procfile.workers {
            plan.app.workers.insert(name.clone(), process(line));
        }
        plan.is_web_final = true;
        if let Some(line) = &self.procfile.web {
            let (migrations, rest) = split_web(line);
            if !migrations.is_empty() {
                plan.app.job = Some(process(&migrations));
            }
            let is_development = DEVELOPMENT_SERVERS.iter().any(|text| rest.contains(text));
            if is_development && plan.app.web.is_none() && self.start_command.is_none() {
                return Err(Stop::DevelopmentServer { file: repo.path(procfile::FILE), command: rest });
            }
            if !is_development && !runs_entry_as_script(project, program, &rest) {
                plan.port = stated_port(&rest).unwrap_or(PORT);
                plan.app.web = Some(process(&reachable(&rest)));
            }
        }
        if let Some(line) = &self.start_command {
            plan.port = stated_port(line).unwrap_or(PORT);
            plan.app.web = Some(Process { command: Command::parse(line), reason: Reason::Option });
        }
        if let Some(line) = &self.procfile.release {
            plan.app.job = Some(process(line));
        }
        Ok(())
    }
}

fn without_runner(line: &str) -> String {
    RUNNERS.iter().fold(line.to_owned(), |line, runner| line.replace(runner, ""))
}

/// Splits a line into its migrations and the steps that start the server.
fn split_web(line: &str) -> (String, String) {
    let Some(all) = steps(line.trim().trim_end_matches(';')) else { return (String::new(), line.to_owned()) };
    // Later steps may depend on the directory or the variables.
    let changes_shell =
        |step: &&str| ["cd ", "export ", "source "].iter().any(|word| step.trim().starts_with(word));
    let Some((server, before)) = all.split_last().filter(|_| !all.iter().any(changes_shell)) else {
        return (String::new(), line.to_owned());
    };
    let mut migrations = Vec::new();
    let mut rest = String::new();
    for step in before {
        if MIGRATIONS.iter().any(|text| step.contains(text)) {
            migrations.push(step.trim_end_matches(['&', ';']).trim());
        } else if !DROPPED.iter().any(|text| step.contains(text)) {
            rest.push_str(step);
        }
    }
    (migrations.join(" && "), format!("{rest}{server}").trim().to_owned())
}

/// `python app.py` starts Flask's development server. Socket.IO needs its own.
fn runs_entry_as_script(project: &Project<'_>, program: &Program, line: &str) -> bool {
    let Program::Framework(_, entry) = program else { return false };
    let is_script = ["python", "python3"].iter().any(|python| line == format!("{python} {}", entry.file));
    is_script && !project.manifest.has("flask-socketio")
}

fn stated_port(line: &str) -> Option<u16> {
    let words: Vec<&str> = line.split([' ', '=']).collect();
    let values = words.windows(2).filter(|pair| PORT_OPTIONS.contains(&pair[0]));
    values.filter(|pair| !pair[1].contains('$')).find_map(|pair| last_port(pair[1]))
}

/// Makes a server listen beyond its container, on the image's port unless the line names one.
fn reachable(line: &str) -> String {
    let mut line = line.replace("127.0.0.1", "0.0.0.0");
    let last =
        steps(&line).and_then(|steps| steps.last().map(|step| without_runner(step))).unwrap_or_default();
    let words: Vec<&str> = last.split_whitespace().flat_map(|word| word.split('=')).collect();
    let port = PORT.to_string();
    let needed: &[(&str, &str)] = if words.contains(&"uvicorn") {
        &[("--host", "0.0.0.0"), ("--port", &port)]
    } else if words.contains(&"streamlit") {
        &[("--server.port", &port)]
    } else {
        &[]
    };
    for (option, value) in needed.iter().filter(|(option, _)| !words.contains(option)) {
        line = format!("{line} {option} {value}");
    }
    line
}

/// The packages of the servers that the web process runs.
pub(super) fn servers(app: &App) -> BTreeSet<&'static str> {
    let line = app.web.as_ref().map(|web| web.command.to_string()).unwrap_or_default();
    let words: Vec<&str> = line.split([' ', '=']).collect();
    SERVERS.iter().filter(|(word, _)| words.contains(word)).map(|(_, package)| *package).collect()
}
