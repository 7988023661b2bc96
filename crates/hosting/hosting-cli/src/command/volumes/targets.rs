//! `muster volumes targets`.

use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::Failure;
use cli_base::input::{pem_file, read_secret, secret_text};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::volumes::{BackupTarget, SetBackupTarget};

use crate::args::volumes::{TargetsSet, TargetsVerb};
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
                ]
            };
            let table =
                || output::table(&["name", "location", "endpoint", "access key"], list.items.iter().map(row));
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
                    format!(
                        "backup-target/{}: {count} to verify; see muster volumes backups",
                        sanitize(&name)
                    )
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
    let TargetsSet { name, location, access_key_id, endpoint, region, endpoint_ca, .. } = args;
    let ca_pem = endpoint_ca.as_deref().map(pem_file).transpose()?;
    let secret = read_secret("the secret access key", None)?;
    let secret_access_key = secret_text(secret.as_slice(), "the secret access key")?.trim().to_owned();
    let set = SetBackupTarget { location, endpoint, region, access_key_id, secret_access_key, ca_pem };
    let target = client.set_backup_target(&name, &set).await?;
    output::note("Backups are encrypted. Keep the key away from this server: muster volumes export-key");
    output::line(&format!(
        "backup-target/{} set: {} is writable",
        sanitize(&name),
        sanitize(&target.location)
    ))
}
