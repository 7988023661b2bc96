//! `muster volumes`: lists, schedules and deletion. [`transfers`] has backup and restore, [`targets`] the targets.

mod restore_tests;
mod targets;
pub(super) mod transfers;

use std::collections::BTreeSet;
use std::io::IsTerminal;

use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::failure::Failure;
use cli_base::output::{bytes, sanitize};
use cli_base::runtime::runtime;
use cli_base::{conditions, output};
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::Plan;
use hosting_api::volumes::{
    Backup, BackupMode, BackupOptions, BackupSchedule, ContinuousPart, HostVolume, RestoreTestSchedule,
    RetentionChange, SetBackupSchedule,
};

use super::{or_dash, plans, trash};
use crate::args::volumes::{BackupModeArgs, VolumesArgs, VolumesSchedule, VolumesVerb};
use crate::client;

/// Lists, backs up and restores volumes.
pub fn volumes(args: VolumesArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match args.verb {
            VolumesVerb::List { project, output, connection } => {
                list(&client(&connection, global)?, project.as_deref(), output.format).await
            }
            VolumesVerb::Backup { volume, mode_args, wait, output, connection } => {
                transfers::backup(
                    &client(&connection, global)?,
                    &volume,
                    options(mode_args),
                    &wait,
                    output.format,
                )
                .await
            }
            VolumesVerb::Backups { of: filter, output, connection } => {
                backups(&client(&connection, global)?, filter.as_deref(), output.format).await
            }
            VolumesVerb::Restore(args) => transfers::restore(&client(&args.connection, global)?, args).await,
            VolumesVerb::TestRestore(args) => {
                restore_tests::run(&client(&args.connection, global)?, args).await
            }
            VolumesVerb::RestoreTests { of: filter, output, connection } => {
                restore_tests::list(&client(&connection, global)?, filter.as_deref(), output.format).await
            }
            VolumesVerb::Schedule(args) => schedule(&client(&args.connection, global)?, args).await,
            VolumesVerb::Unschedule { volume, connection } => {
                unschedule(&client(&connection, global)?, &volume).await
            }
            VolumesVerb::Rm { id, purge, confirmation, connection } => {
                rm(&client(&connection, global)?, &id, purge, confirmation).await
            }
            VolumesVerb::Targets { verb } => targets::run(verb, global).await,
            VolumesVerb::RecoveryFile { connection } => {
                targets::recovery_file(&client(&connection, global)?).await
            }
            VolumesVerb::ImportKey { file, connection } => {
                targets::import_key(&client(&connection, global)?, &file).await
            }
            VolumesVerb::ExportKey { connection } => {
                let key = client(&connection, global)?.export_backup_key().await?;
                output::line(&format!(
                    "# public key: {}\n{}",
                    sanitize(&key.recipient),
                    sanitize(&key.identity)
                ))
            }
        }
    })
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
fn format_time(at: &str) -> String {
    format!("{:.19}Z", sanitize(at))
}

async fn list(client: &Client, project: Option<&str>, format: Format) -> Result<(), Failure> {
    let list = client.volumes(project).await?;
    let name = |it: &HostVolume| sanitize(&format!("{}/{}", it.project, it.name));
    let row = |it: &HostVolume| {
        let problem = it
            .last_backup
            .as_ref()
            .filter(|it| it.state != "succeeded")
            .map(|it| format!(" (latest: {})", sanitize(&it.state)));
        vec![
            name(it),
            sanitize(&it.id),
            format!("{}{}", sanitize(&it.host), if it.host_online { "" } else { " (offline)" }),
            sanitize(&it.state).replace('_', " "),
            sanitize(&conditions::cell(&it.conditions)),
            or_dash(
                it.schedule.as_ref().map(|it| if it.continuous { "continuous" } else { it.cron.as_str() }),
            ),
            format!(
                "{}{}",
                it.last_success_at.as_deref().map_or_else(|| "never".to_owned(), format_time),
                problem.unwrap_or_default()
            ),
            it.last_restored_at.as_deref().map_or_else(|| "never".to_owned(), format_time),
        ]
    };
    let table = || match list.items.is_empty() {
        true => "No volumes. A deployment creates those that its Compose file names.".to_owned(),
        false => {
            let header = ["volume", "id", "host", "state", "health", "schedule", "backed up", "restored"];
            let table = output::table(&header, list.items.iter().map(row));
            let problems: Vec<_> =
                list.items.iter().flat_map(|it| conditions::lines(&it.conditions)).collect();
            if problems.is_empty() { table } else { format!("{table}\n\n{}", problems.join("\n")) }
        }
    };
    output::value(format, &list, table, || list.items.iter().map(name).collect())
}

/// `others` are the volumes that have backups. A filter often names a service instead of its volume.
fn no_backups(filter: Option<&str>, others: BTreeSet<String>) -> String {
    let of = filter.map(|name| format!(" of {}", sanitize(name))).unwrap_or_default();
    if others.is_empty() {
        return format!("No backups{of}. Take one: muster backups create PROJECT/VOLUME");
    }
    format!("No backups{of}. These volumes have some: {}", Vec::from_iter(others).join(", "))
}

async fn backups(client: &Client, filter: Option<&str>, format: Format) -> Result<(), Failure> {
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
                &["id", "volume", "started", "mode", "target", "size", "state"],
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

async fn schedule(client: &Client, args: VolumesSchedule) -> Result<(), Failure> {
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

async fn rm(client: &Client, id: &str, purge: bool, confirmation: ConfirmFlags) -> Result<(), Failure> {
    let is_backup = id.starts_with("bak_");
    let plan = if is_backup {
        let Backup { project, volume, created_at, target, size_bytes, .. } = client.backup(id).await?;
        let summary =
            format!("Delete the backup of {project}/{volume} of {} from {target}.", format_time(&created_at));
        let plan = Plan::new(summary, Vec::new(), []);
        let hint = format!("= it moves to the trash; to bring it back: muster trash restore {id}");
        if size_bytes.is_some() { plan.with_restore_hint(hint) } else { plan }
    } else {
        plans::fetch(client, &Change::delete_volume(id)).await?
    };
    if !trash::confirm_deletion(plan, purge, confirmation)? {
        return Ok(());
    }
    match is_backup {
        true => client.delete_backup(id).await?,
        false => client.apply::<()>(&Change::delete_volume(id)).await?,
    }
    output::line(&format!(
        "{}/{} is being deleted",
        if is_backup { "backup" } else { "volume" },
        sanitize(id)
    ))?;
    trash::after_deletion(client, id, &[], purge).await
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
