//! `muster backups`: lists and schedules. [`transfers`] and [`project`] take backups, [`restores`] restores them, and
//! [`targets`] has the targets.

mod data;
mod names;
mod project;
mod restore_tests;
mod restores;
mod targets;
pub(super) mod transfers;

use std::collections::BTreeSet;
use std::io::IsTerminal;

use cli_base::args::{Format, Global};
use cli_base::failure::Failure;
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::volumes::{
    Backup, BackupMode, BackupOptions, BackupSchedule, ContinuousPart, HostVolume, RestoreTestSchedule,
    RetentionChange, SetBackupSchedule,
};

use self::names::Unit;
use super::target::project_or_local;
use super::{or_dash, plans, volumes};
use crate::args::backups::{BackupModeArgs, BackupsArgs, BackupsSchedule, BackupsVerb};
use crate::client;

/// Lists, takes, restores and schedules the backups of volumes.
pub fn backups(args: BackupsArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args.verb, global))
}

async fn run(verb: BackupsVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        BackupsVerb::List { of, output, connection } => {
            let client = client(&connection, global)?;
            let filter = names::filter(&client, of.as_deref()).await?;
            list(&client, filter.as_deref(), output.format).await
        }
        BackupsVerb::Tests { of, output, connection } => {
            let client = client(&connection, global)?;
            let filter = names::filter(&client, of.as_deref()).await?;
            restore_tests::list(&client, filter.as_deref(), output.format).await
        }
        BackupsVerb::Create { volume, mode_args, wait, output, connection } => {
            let typed = project_or_local(volume.as_deref())?;
            let client = client(&connection, global)?;
            let options = options(mode_args);
            match names::unit(&client, typed).await? {
                Unit::Project => project::backup(&client, typed, options, &wait, output.format).await,
                Unit::Volume(volume) => {
                    transfers::backup(&client, &volume, options, &wait, output.format).await
                }
            }
        }
        BackupsVerb::Timeline { project, output, connection } => {
            let name = project_or_local(project.as_deref())?;
            project::timeline(&client(&connection, global)?, name, output.format).await
        }
        BackupsVerb::Restore(args) => restores::restore(&client(&args.connection, global)?, args).await,
        BackupsVerb::Cancel(args) => restores::cancel(&client(&args.connection, global)?, args).await,
        BackupsVerb::Undo(args) => restores::undo(&client(&args.connection, global)?, args).await,
        BackupsVerb::Test(mut args) => {
            let client = client(&args.connection, global)?;
            match names::unit(&client, &args.backup).await? {
                Unit::Project => restore_tests::run_project(&client, &args).await,
                Unit::Volume(volume) => {
                    args.backup = volume;
                    restore_tests::run(&client, args).await
                }
            }
        }
        BackupsVerb::Schedule(mut args) => {
            let client = client(&args.connection, global)?;
            args.volume = names::volume(&client, &args.volume).await?;
            schedule(&client, args).await
        }
        BackupsVerb::Unschedule { volume, connection } => {
            let client = client(&connection, global)?;
            unschedule(&client, &names::volume(&client, &volume).await?).await
        }
        // `volumes::rm` would also take a volume's ID.
        BackupsVerb::Rm { id, .. } if !id.starts_with("bak_") => {
            Err(Failure::usage(format!("invalid backup ID {id:?}; see `muster backups list`")))
        }
        BackupsVerb::Rm { id, purge, confirmation, connection } => {
            volumes::rm(&client(&connection, global)?, &id, purge, confirmation).await
        }
        BackupsVerb::Data(verb) => data::run(verb, global).await,
        BackupsVerb::Targets(verb) => targets::run(verb, global).await,
        BackupsVerb::RecoveryFile(connection) => targets::recovery_file(&client(&connection, global)?).await,
        BackupsVerb::ImportKey { file, connection } => {
            targets::import_key(&client(&connection, global)?, &file).await
        }
        BackupsVerb::ExportKey(connection) => {
            let key = client(&connection, global)?.export_backup_key().await?;
            output::line(&format!("# public key: {}\n{}", sanitize(&key.recipient), sanitize(&key.identity)))
        }
    }
}

/// Splits `PROJECT/VOLUME`. The name of an image's volume may contain slashes.
fn split(text: &str) -> Result<(&str, &str), Failure> {
    let names = text.split_once('/').filter(|(project, name)| !project.is_empty() && !name.is_empty());
    names.ok_or_else(|| {
        Failure::usage(format!("invalid volume {text:?}; use PROJECT/VOLUME, as in muster volumes list"))
    })
}

/// Splits `PROJECT` or `PROJECT/VOLUME`.
fn split_filter(filter: Option<&str>) -> (Option<&str>, Option<&str>) {
    filter.and_then(|it| it.split_once('/')).map_or((filter, None), |it| (Some(it.0), Some(it.1)))
}

fn options(mode_args: BackupModeArgs) -> BackupOptions {
    let BackupModeArgs { target, mode, dump_command, restore_command, service } = mode_args;
    let mode = [BackupMode::Stop, BackupMode::Live, BackupMode::Dump]
        .into_iter()
        .find(|it| mode.as_deref() == Some(it.as_str()));
    BackupOptions { target, mode, dump_command, restore_command, service }
}

/// Formats a timestamp without fractional seconds.
pub(super) fn format_time(at: &str) -> String {
    format!("{:.19}Z", sanitize(at))
}

/// `others` are the volumes that have backups. A filter often names a service instead of its volume.
fn no_backups(filter: Option<&str>, others: BTreeSet<String>) -> String {
    let of = filter.map(|name| format!(" of {}", sanitize(name))).unwrap_or_default();
    if others.is_empty() {
        return format!("No backups{of}. Take one: muster backups create PROJECT/VOLUME");
    }
    format!("No backups{of}. These volumes have some: {}", Vec::from_iter(others).join(", "))
}

async fn list(client: &Client, filter: Option<&str>, format: Format) -> Result<(), Failure> {
    let (project, volume) = split_filter(filter);
    let list = client.backups(project, volume).await?;
    let mut others = BTreeSet::new();
    if list.items.is_empty() && filter.is_some() {
        let all = client.backups(project.filter(|_| volume.is_some()), None).await?.items;
        others.extend(all.iter().map(|it| sanitize(&format!("{}/{}", it.project, it.volume))));
    }
    let mut periods = String::new();
    if list.items.iter().any(|it| it.continuous.is_some()) {
        // The project may be gone.
        let volumes = client.volumes(project).await.unwrap_or_default().items;
        periods.extend(
            volumes
                .iter()
                .filter(|it| volume.is_none_or(|name| it.name == name))
                .filter_map(restorable_periods),
        );
    }
    let row = |it: &Backup| {
        vec![
            sanitize(&it.id),
            sanitize(&format!("{}/{}", it.project, it.volume)),
            format_time(&it.created_at),
            match it.continuous {
                Some(ContinuousPart::Base { .. }) => "base and log",
                Some(ContinuousPart::RestorePoint { .. }) => "restore point",
                None => it.mode.as_str(),
            }
            .to_owned(),
            sanitize(&it.target),
            it.data_bytes.or(it.size_bytes).map_or_else(|| "-".to_owned(), bytes),
            it.size_bytes.map_or_else(|| "-".to_owned(), bytes),
            sanitize(
                &[Some(&it.state), transfers::other_line(it).as_ref(), it.error.as_ref()]
                    .into_iter()
                    .flatten()
                    .cloned()
                    .collect::<Vec<_>>()
                    .join(": "),
            ),
        ]
    };
    let table = || match list.items.is_empty() {
        true => no_backups(filter, others),
        false => {
            output::table(
                &["id", "volume", "started", "mode", "target", "size", "stored", "state"],
                list.items.iter().map(row),
            ) + &periods
        }
    };
    output::value(format, &list, table, || list.items.iter().map(|it| it.id.clone()).collect())
}

fn restorable_periods(volume: &HostVolume) -> Option<String> {
    let lines =
        volume.restorable_periods.iter().map(|it| sanitize(&format!("from {} to {}", it.from, it.until)));
    let lines = lines.collect::<Vec<_>>().join(", and after a gap\n  ");
    let name = sanitize(&format!("{}/{}", volume.project, volume.name));
    (!lines.is_empty()).then(|| format!("\n\nmuster backups restore {name} --at takes any time\n  {lines}"))
}

async fn schedule(client: &Client, args: BackupsSchedule) -> Result<(), Failure> {
    let (project, volume) = split(&args.volume)?;
    let retention = RetentionChange {
        last: args.keep_last,
        daily: args.keep_daily,
        weekly: args.keep_weekly,
        monthly: args.keep_monthly,
    };
    let set = SetBackupSchedule {
        project: project.to_owned(),
        volume: volume.to_owned(),
        cron: args.cron,
        base_schedule: None,
        time_zone: args.time_zone,
        retention: (retention != RetentionChange::default()).then_some(retention),
        options: options(args.mode_args),
        restore_test: args.restore_test.map(|cron| RestoreTestSchedule { cron, check: args.check }),
    };
    let change = Change::set_backup_schedule(&set);
    let plan = plans::fetch(client, &change).await?;
    if !plan.destructive.is_empty() {
        // Scripts have always set schedules without an answer.
        if std::io::stdin().is_terminal() && !args.yes {
            cli_base::confirmation::confirm(&plans::text(&plan))?;
        } else {
            plan.destructive.iter().for_each(|it| output::warning(&sanitize(it)));
        }
    }
    let schedule: BackupSchedule = client.apply(&change).await?;
    schedule.warnings.iter().for_each(|it| output::warning(&sanitize(it)));
    output::line(&format!(
        "volume/{} scheduled: mode {}, target {}, next backup at {}",
        sanitize(&args.volume),
        schedule.options.mode.unwrap_or_default().as_str(),
        or_dash(schedule.options.target.as_deref()),
        schedule.next_at.as_deref().map(format_time).unwrap_or_default()
    ))
}

async fn unschedule(client: &Client, volume: &str) -> Result<(), Failure> {
    let (project, name) = split(volume)?;
    client.delete_backup_schedule(project, name).await?;
    // The project may be gone.
    let volumes = client.volumes(Some(project)).await.unwrap_or_default().items;
    let schedule = volumes.into_iter().filter(|it| it.name == name).find_map(|it| it.schedule);
    output::line(&sanitize(&match schedule.map(|schedule| schedule.declared_by) {
        Some(Some(service)) => format!("volume/{volume} follows x-muster.backup of {service}"),
        Some(None) => format!("volume/{volume} has the default schedule, a daily backup"),
        None => format!("volume/{volume} has no schedule; its backups are kept"),
    }))
}

#[cfg(test)]
mod tests {
    use super::no_backups;

    #[test]
    fn an_empty_list_names_the_volumes_that_have_backups() {
        assert_eq!(
            no_backups(Some("shop/db"), ["shop/data".to_owned()].into()),
            "No backups of shop/db. These volumes have some: shop/data"
        );
        assert!(no_backups(None, [].into()).starts_with("No backups. Take one"));
    }
}
