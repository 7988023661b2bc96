//! `muster backups targets`, and the keys of the backups there.

use std::path::Path;
use std::time::Duration;

use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::{self, pem_file, read_failure, read_secret};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::volumes::{BackupList, BackupTarget, KeyFile, ServerBackup, SetBackupTarget};

use crate::args::backups::{TargetsSet, TargetsVerb};
use crate::client;
use crate::command::or_dash;

pub(super) async fn run(verb: TargetsVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        TargetsVerb::List { output, connection } => {
            let list = client(&connection, global)?.backup_targets().await?;
            let row = |it: &BackupTarget| {
                vec![
                    sanitize(&it.name),
                    sanitize(&it.location),
                    or_dash(it.endpoint.as_deref()),
                    or_dash(it.access_key_id.as_deref()),
                    or_dash(it.offsite.then_some("yes")),
                ]
            };
            let table = || {
                output::table(
                    &["name", "location", "endpoint", "access key", "off-site"],
                    list.items.iter().map(row),
                )
            };
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.name.clone()).collect()
            })
        }
        TargetsVerb::Set(args) => set(&client(&args.connection, global)?, args).await,
        TargetsVerb::Scan { name, output, connection } => {
            let list = client(&connection, global)?.scan_backup_target(&name).await?;
            let summary = || match list.items.len() {
                0 => format!("backup-target/{} matches the list of backups", sanitize(&name)),
                count => {
                    format!("backup-target/{}: {count} to verify; see muster backups list", sanitize(&name))
                }
            };
            output::value(output.format, &list, summary, || {
                list.items.iter().map(|it| it.id.clone()).collect()
            })
        }
        TargetsVerb::Rm { name, confirmation, connection } => {
            let client = client(&connection, global)?;
            if confirm_changes(confirmation, &format!("Remove the backup target {}.", sanitize(&name)))? {
                client.delete_backup_target(&name).await?;
                output::line(&format!("backup-target/{} removed", sanitize(&name)))?;
            }
            Ok(())
        }
    }
}

async fn set(client: &Client, args: TargetsSet) -> Result<(), Failure> {
    let TargetsSet { name, location, access_key_id, endpoint, region, endpoint_ca, offsite, .. } = args;
    let ca_pem = endpoint_ca.as_deref().map(pem_file).transpose()?;
    let secret = read_secret("the secret access key", None)?;
    let secret_access_key = input::text(secret.as_slice(), "the secret access key")?.trim().to_owned();
    let set =
        SetBackupTarget { location, endpoint, region, access_key_id, secret_access_key, ca_pem, offsite };
    let target = client.set_backup_target(&name, &set).await?;
    if target.keeps_versions {
        output::warning(
            "this bucket keeps deleted objects as versions, so retention frees no space until a lifecycle rule expires them",
        );
    }
    output::note(match target.offsite {
        true => {
            "Backups that name no target, and the server's own, now go here. Keep this file away from the server: \
             muster backups recovery-file > muster-recovery.txt"
        }
        false => {
            "Backups are encrypted. The recovery file opens them: muster backups recovery-file > muster-recovery.txt"
        }
    });
    output::line(&format!(
        "backup-target/{} set: {} is writable",
        sanitize(&name),
        sanitize(&target.location)
    ))
}

/// Standard output gets only the file.
pub(super) async fn recovery_file(client: &Client) -> Result<(), Failure> {
    let file = client.recovery_file().await?;
    output::line(&Vec::from_iter(file.text.lines().map(sanitize)).join("\n"))?;
    output::note("Backing up the server...");
    let ServerBackup { error, target, copies, .. } = loop {
        match client.server_backup().await? {
            backup if backup.pending => tokio::time::sleep(Duration::from_millis(300)).await,
            backup => break backup,
        }
    };
    if let Some(error) = error {
        let failure =
            Failure::new(Kind::Partial, format!("the server's backup failed: {}", sanitize(&error)));
        return Err(failure.hint("Keep the file. The server tries again; see muster status."));
    }
    let on_disks = copies.into_iter().map(|copy| match copy.host {
        Some(host) => format!("host {host}"),
        None => "the server's disk".to_owned(),
    });
    let places = sanitize(&Vec::from_iter(target.into_iter().chain(on_disks)).join(", "));
    output::note(&format!("Backups are at: {places}. To try the file: muster recover FILE --dry-run"));
    Ok(())
}

pub(super) async fn import_key(client: &Client, path: &Path) -> Result<(), Failure> {
    let name = path.display().to_string();
    let text = input::text(std::fs::File::open(path).map_err(|error| read_failure(&name, &error))?, &name)?;
    let BackupList { items } = client.import_backup_key(&KeyFile { text }).await?;
    output::line(&format!("backup-key imported: {} to verify; see muster backups list", items.len()))
}
