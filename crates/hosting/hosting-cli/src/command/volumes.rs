//! `muster volumes`: the list, and deletion.

use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::failure::Failure;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use cli_base::{conditions, output};
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::Plan;
use hosting_api::volumes::{Backup, HostVolume};

use super::backups::format_time;
use super::{or_dash, plans, trash};
use crate::args::volumes::{VolumesArgs, VolumesVerb};
use crate::client;

/// Lists and removes volumes.
pub fn volumes(args: VolumesArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match args.verb {
            VolumesVerb::List { project, output, connection } => {
                list(&client(&connection, global)?, project.as_deref(), output.format).await
            }
            VolumesVerb::Rm { id: Some(id), replaced: false, purge, confirmation, connection, .. } => {
                rm(&client(&connection, global)?, &id, purge, confirmation).await
            }
            VolumesVerb::Rm { project, purge, confirmation, connection, .. } => {
                rm_replaced(&client(&connection, global)?, project.as_deref(), purge, confirmation).await
            }
        }
    })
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
            match it.last_restored_at.as_deref() {
                Some(time) if it.last_restore_was_test => format!("{} (test)", format_time(time)),
                Some(time) => format_time(time),
                None => "never".to_owned(),
            },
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

async fn rm_replaced(
    client: &Client,
    project: Option<&str>,
    purge: bool,
    confirmation: ConfirmFlags,
) -> Result<(), Failure> {
    let mut volumes = client.volumes(project).await?.items;
    // The mark of a lost directory is listed as replaced too, and removing it would start its services empty.
    let is_lost = |volume: &HostVolume| volume.conditions.iter().any(|condition| condition.reason == "lost");
    volumes.retain(|volume| volume.state == "replaced" && !is_lost(volume));
    // A dead host's volumes may have writes that no backup has.
    volumes.retain(|volume| volume.host_online);
    if volumes.is_empty() {
        return output::line("No replaced volumes on connected hosts.");
    }
    let count = output::pluralize(volumes.len(), "replaced volume", "replaced volumes");
    let mut plan = Plan::new(format!("Delete {count}."), Vec::new(), []);
    for volume in &volumes {
        let own = plans::fetch(client, &Change::delete_volume(&volume.id)).await?;
        plan.text.push(format!("- {}/{} on {} ({})", volume.project, volume.name, volume.host, volume.id));
        plan.text.extend(own.destructive.iter().map(|risk| format!("! {risk}")));
        plan.destructive.extend(own.destructive);
        plan.risks.extend(own.risks);
        plan.refusals.extend(own.refusals);
    }
    let plan = plan.with_restore_hint("= they move to the trash; see muster trash list".to_owned());
    if !trash::confirm_deletion(plan, purge, confirmation)? {
        return Ok(());
    }
    for volume in &volumes {
        client.apply::<()>(&Change::delete_volume(&volume.id)).await?;
        output::line(&format!("volume/{} is being deleted", sanitize(&volume.id)))?;
        if purge {
            trash::after_deletion(client, &volume.id, &[], purge).await?;
        }
    }
    Ok(())
}

/// Moves a volume or a backup to the trash.
pub(super) async fn rm(
    client: &Client,
    id: &str,
    purge: bool,
    confirmation: ConfirmFlags,
) -> Result<(), Failure> {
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
