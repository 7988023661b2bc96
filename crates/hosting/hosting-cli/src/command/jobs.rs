//! `muster jobs`: the jobs that services define, one-off runs, and the history of runs.

use cli_base::args::{Format, Global};
use cli_base::conditions;
use cli_base::failure::Failure;
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::jobs::{Job, RunJob};

use super::{or_dash, tasks};
use crate::args::jobs::{JobsArgs, JobsList, JobsRun, JobsVerb};
use crate::client;

/// Lists, runs, follows and cancels jobs.
pub fn jobs(args: JobsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    let (kinds, empty) =
        ("pre_deploy,cron,one_off", "No runs yet. Start one: muster jobs run PROJECT/SERVICE -- COMMAND");
    match args.verb {
        JobsVerb::List(args) => runtime.block_on(list(&args, global)),
        JobsVerb::Run(args) => runtime.block_on(run(args, global)),
        JobsVerb::History(args) => runtime.block_on(tasks::list(kinds, empty, &args, global)),
        JobsVerb::Show(args) => runtime.block_on(tasks::show(&args, global)),
        JobsVerb::Logs(args) => runtime.block_on(tasks::logs(&args, global)),
        JobsVerb::Cancel(args) => runtime.block_on(tasks::cancel(&args, global)),
    }
}

async fn list(args: &JobsList, global: &Global) -> Result<(), Failure> {
    let list = client(&args.connection, global)?.jobs(args.project.as_deref()).await?;
    let name = |job: &Job| sanitize(&format!("{}/{}/{}", job.project, job.service, job.name));
    let row = |job: &Job| {
        let schedule = job.schedule.iter().map(|it| sanitize(&format!("{it} ({})", job.timezone)));
        let triggers: Vec<_> =
            job.pre_deploy.then(|| "pre-deploy".to_owned()).into_iter().chain(schedule).collect();
        let triggers = if triggers.is_empty() { "on demand".to_owned() } else { triggers.join(", ") };
        let last = job.last_run.as_ref().map(|it| format!("{} {}", it.state, it.created_at));
        let health = conditions::cell(&job.conditions);
        vec![name(job), health, triggers, or_dash(job.next_run_at.as_deref()), or_dash(last.as_deref())]
    };
    let table = || match list.items.is_empty() {
        true => "No jobs yet. Define them under x-muster.jobs of a service.".to_owned(),
        false => {
            output::table(&["job", "health", "runs", "next run", "last run"], list.items.iter().map(row))
        }
    };
    output::value(args.output.format, &list, table, || list.items.iter().map(name).collect())
}

async fn run(args: JobsRun, global: &Global) -> Result<(), Failure> {
    let mut run = RunJob { command: Some(args.command).filter(|it| !it.is_empty()), ..RunJob::default() };
    let (project, service) = match args.target.split('/').collect::<Vec<_>>()[..] {
        [service] if run.command.is_some() => super::split_project_name(service, "service")?,
        [project, service, job] => {
            run.job = Some(job.to_owned());
            (project, service)
        }
        [project, service] if run.command.is_some() => (project, service),
        _ => {
            return Err(Failure::usage("name a job or give a command").hint(
                "Use muster jobs run PROJECT/SERVICE/JOB, or muster jobs run PROJECT/SERVICE -- COMMAND.",
            ));
        }
    };
    run.timeout_seconds = args.timeout.map(|it| duration("timeout", &it)).transpose()?.map(|it| it.as_secs());
    let client = client(&args.connection, global)?;
    let (task, format) = (client.run_job(project, service, &run).await?, args.output.format);
    if args.detach {
        return output::value(format, &task, || task.id.clone(), || vec![task.id.clone()]);
    }
    output::note(&format!(
        "run {0} is queued; it continues if you interrupt this (muster jobs cancel {0})",
        task.id
    ));
    if format == Format::Table {
        return tasks::require_success(&tasks::read_log(&client, &task.id, true, output::line).await?);
    }
    let task = tasks::follow(&client, &task.id).await?;
    output::value(format, &task, String::new, || vec![task.id.clone()])?;
    tasks::require_success(&task)
}
