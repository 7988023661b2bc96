//! `muster projects set`, and how a project's kind and lock are shown and asked for.

use std::io::{self, IsTerminal, Write};

use api_base::ClientError;
use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, sanitize};
use hosting_api::services::Project;
use hosting_api::services::kinds::{ProjectLock, SetKind};

use crate::args::deploy::ProjectsSet;
use crate::client;

pub(super) async fn set(args: ProjectsSet, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    client.set_project_kind(&args.project, &SetKind { kind: args.kind, production: args.production }).await?;
    let project = client.project(&args.project).await?;
    output::line(&format!(
        "project/{} set\n{}",
        sanitize(&project.name),
        super::key_value_lines(&fields(&project))
    ))
}

/// Rows for `projects show`.
pub(super) fn fields(project: &Project) -> Vec<(&'static str, String)> {
    let kind = match &project.production {
        Some(production) => format!("{} of {production}", project.kind),
        None => project.kind.clone(),
    };
    let mut fields = vec![("kind", sanitize(&kind))];
    if let Some(lock) = &project.lock {
        fields.push((
            "locked",
            "it holds production's data: no cron jobs, outbound traffic or ports".to_owned(),
        ));
        fields.push(("login", login(lock)));
    }
    fields
}

pub(in crate::command) fn login(lock: &ProjectLock) -> String {
    match &lock.password {
        Some(password) => sanitize(&format!("user {}, password {password}", lock.user)),
        None => sanitize(&format!("user {}; ask an operator for the password", lock.user)),
    }
}

/// Whether the server needs to be told a project's kind.
pub(in crate::command) fn is_question(error: &ClientError) -> bool {
    matches!(error, ClientError::Problem(problem) if problem.field.as_deref() == Some("kind"))
}

/// Lets the user answer it. Without a terminal, the question is the failure.
pub(in crate::command) fn ask(question: ClientError) -> Result<String, Failure> {
    if !io::stdin().is_terminal() {
        return Err(question.into());
    }
    let mut err = io::stderr().lock();
    let _ = write!(err, "{}.\nKind [staging/production]: ", sanitize(&question.to_string()))
        .and_then(|()| err.flush());
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| Failure::of(&error))?;
    match answer.trim() {
        kind @ ("staging" | "production") => Ok(kind.to_owned()),
        _ => Err(Failure::new(Kind::Declined, "nothing was changed")),
    }
}
