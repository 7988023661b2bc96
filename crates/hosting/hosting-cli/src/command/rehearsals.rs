//! `muster rehearsals`, and following the rehearsal that `--rehearse` starts.

use std::time::Duration;

use cli_base::args::{Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::rehearsals::Rehearsal;
use tokio::time::Instant;

use super::deployments::poll_interval;
use super::{or_dash, split_project_name};
use crate::args::rehearsals::{RehearsalRef, RehearsalsArgs, RehearsalsList, RehearsalsShow, RehearsalsVerb};
use crate::client;

/// How long the command waits for the copy's removal once it has the result.
const REMOVAL_WAIT: Duration = Duration::from_mins(1);

/// Lists, shows and cancels rehearsals.
pub fn rehearsals(args: RehearsalsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        RehearsalsVerb::List(args) => runtime.block_on(list(&args, global)),
        RehearsalsVerb::Show(args) => runtime.block_on(show(&args, global)),
        RehearsalsVerb::Cancel(args) => runtime.block_on(cancel(&args, global)),
    }
}

async fn list(args: &RehearsalsList, global: &Global) -> Result<(), Failure> {
    let list = client(&args.connection, global)?.rehearsals(&args.project).await?;
    let row = |it: &Rehearsal| {
        let cells = [
            &name(it),
            &it.state,
            &it.services.join(", "),
            &or_dash(it.deployment.as_deref()),
            &it.created_by,
            &it.created_at,
        ];
        cells.map(|cell| sanitize(cell)).to_vec()
    };
    let table = || match list.items.is_empty() {
        true => "No rehearsals yet. Start one: muster deploy --rehearse".to_owned(),
        false => output::table(
            &["rehearsal", "state", "services", "deployment", "by", "begun"],
            list.items.iter().map(row),
        ),
    };
    output::value(args.output.format, &list, table, || list.items.iter().map(name).collect())
}

async fn show(args: &RehearsalsShow, global: &Global) -> Result<(), Failure> {
    let (project, id) = split_project_name(&args.target.rehearsal, "rehearsal")?;
    let (client, limit) = (client(&args.target.connection, global)?, duration("timeout", &args.timeout)?);
    let rehearsal = client.rehearsal(project, id).await?;
    finish(&client, args.target.output.format, rehearsal, args.wait.then_some(limit)).await
}

async fn cancel(args: &RehearsalRef, global: &Global) -> Result<(), Failure> {
    let (project, id) = split_project_name(&args.rehearsal, "rehearsal")?;
    let rehearsal = client(&args.connection, global)?.cancel_rehearsal(project, id).await?;
    output::value(args.output.format, &rehearsal, || headline(&rehearsal), || vec![name(&rehearsal)])
}

/// Waits for a rehearsal if there is a `limit`, and prints it. The exit code is then 1 unless it passed, or 6 on timeout.
pub(super) async fn finish(
    client: &Client,
    format: Format,
    rehearsal: Rehearsal,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let Some(limit) = limit else {
        let error = rehearsal.error.iter().flat_map(|it| it.lines()).map(|it| format!("\n{}", sanitize(it)));
        let text = report(&rehearsal) + &error.collect::<String>();
        return output::value(format, &rehearsal, || text, || vec![name(&rehearsal)]);
    };
    let rehearsal = wait(client, rehearsal, Instant::now() + limit).await?;
    let name = name(&rehearsal);
    output::value(format, &rehearsal, || report(&rehearsal), || vec![name.clone()])?;
    let reason =
        rehearsal.error.iter().flat_map(|it| it.lines()).map(sanitize).collect::<Vec<_>>().join("\n");
    match rehearsal.state.as_str() {
        "passed" => Ok(()),
        "running" => Err(Failure::new(Kind::TimedOut, format!("rehearsal {name} has not finished"))
            .hint(format!("It continues in the background: muster rehearsals show {name} --wait"))),
        "failed" => Err(Failure::new(Kind::Failed, format!("the rehearsal failed: {reason}"))),
        _ => Err(Failure::new(Kind::Failed, format!("the rehearsal was cancelled: {reason}"))),
    }
}

async fn wait(
    client: &Client,
    mut rehearsal: Rehearsal,
    mut deadline: Instant,
) -> Result<Rehearsal, Failure> {
    let started = Instant::now();
    let mut display = ProgressDisplay::default();
    while (rehearsal.state == "running" || rehearsal.copy.is_some()) && Instant::now() < deadline {
        let activity = match rehearsal.steps.last().filter(|_| rehearsal.state == "running") {
            Some(step) => describe(&step.name),
            None => {
                deadline = deadline.min(Instant::now() + REMOVAL_WAIT);
                "remove the copy".to_owned()
            }
        };
        display.show(&format!("rehearsal {}: {activity}", name(&rehearsal)));
        tokio::time::sleep(poll_interval(started.elapsed())).await;
        match client.rehearsal(&rehearsal.project, &rehearsal.id).await {
            Ok(latest) => rehearsal = latest,
            // It resumes after a server restart.
            Err(error) if error.is_outage() => display.show_outage(&error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(rehearsal)
}

fn name(rehearsal: &Rehearsal) -> String {
    sanitize(&format!("{}/{}", rehearsal.project, rehearsal.id))
}

fn headline(rehearsal: &Rehearsal) -> String {
    format!("rehearsal {}: {}", name(rehearsal), sanitize(&rehearsal.state))
}

fn describe(step: &str) -> String {
    match step {
        "queue" => "wait in the queue".to_owned(),
        "backup" => "back up the volumes".to_owned(),
        "restore" => "restore them in the copy".to_owned(),
        "start" => "start the current release".to_owned(),
        "deploy" => "deploy the change".to_owned(),
        "check" => "watch the services".to_owned(),
        other => sanitize(other),
    }
}

fn report(rehearsal: &Rehearsal) -> String {
    let seconds = |ms: u64| format!("{:.1} s", Duration::from_millis(ms).as_secs_f64());
    let mut lines = vec![headline(rehearsal)];
    for step in &rehearsal.steps {
        let duration = step.duration_ms.map_or_else(|| "running".to_owned(), seconds);
        lines.push(format!("  {:<26} {duration:>8}", describe(&step.name)));
        lines.extend(rehearsal.jobs.iter().filter(|_| step.name == "deploy").map(|job| {
            let name = format!("job {}", job.name);
            sanitize(&format!(
                "    {name:<24} {:>8}  {}, log {}",
                seconds(job.duration_ms),
                job.state,
                job.task
            ))
        }));
    }
    lines.extend(rehearsal.notes.iter().map(|it| format!("note: {}", sanitize(it))));
    if rehearsal.state != "running" {
        let copy = if rehearsal.copy.is_some() { "is being removed" } else { "was removed" };
        lines.push(format!("The copy {copy}."));
    }
    lines.join("\n")
}
