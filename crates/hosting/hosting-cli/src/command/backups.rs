//! `muster backups`, which runs the backup commands of `muster volumes`.

use std::collections::BTreeSet;

use cli_base::args::{Connection, Global};
use cli_base::failure::Failure;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;

use super::target::{has_project, local_project, project_or_local};
use crate::args::daily::{BackupsArgs, BackupsVerb};
use crate::args::volumes::{VolumesArgs, VolumesVerb};
use crate::client;

/// Lists, takes, restores and schedules the backups of volumes.
pub fn backups(args: BackupsArgs, global: &Global) -> Result<(), Failure> {
    let full = |name: &str, connection: &Connection| runtime()?.block_on(full_name(name, connection, global));
    let verb = match args.verb {
        BackupsVerb::List { of, output, connection } => VolumesVerb::Backups { of, output, connection },
        BackupsVerb::Create { volume, mode_args, wait, output, connection } => {
            let volume = full(project_or_local(volume.as_deref())?, &connection)?;
            VolumesVerb::Backup { volume, mode_args, wait, output, connection }
        }
        BackupsVerb::Restore(mut args) => {
            for name in &mut args.backups {
                *name = full(name, &args.connection)?;
            }
            VolumesVerb::Restore(args)
        }
        BackupsVerb::Test(mut args) => {
            args.backup = full(&args.backup, &args.connection)?;
            VolumesVerb::TestRestore(args)
        }
        BackupsVerb::Schedule(mut args) => {
            args.volume = full(&args.volume, &args.connection)?;
            VolumesVerb::Schedule(args)
        }
        BackupsVerb::Targets(verb) => VolumesVerb::Targets { verb },
    };
    super::volumes(VolumesArgs { verb }, global)
}

/// Completes a project that has one volume, or a volume of this directory's project, to `PROJECT/VOLUME`.
async fn full_name(name: &str, connection: &Connection, global: &Global) -> Result<String, Failure> {
    if name.contains('/') || name.starts_with("bak_") {
        return Ok(name.to_owned());
    }
    let client = client(connection, global)?;
    if let Some(local) = local_project().filter(|local| *local != name)
        && !has_project(&client, name).await?
    {
        return Ok(format!("{local}/{name}"));
    }
    let used = client.project(name).await?.volumes.into_iter().filter(|it| it.used);
    let names: BTreeSet<_> = used.map(|it| format!("{name}/{}", it.name)).collect();
    match &Vec::from_iter(names)[..] {
        [] => Err(Failure::usage(format!("{name} uses no volume; see `muster volumes list`"))),
        [only] => Ok(only.clone()),
        several => {
            Err(Failure::usage(sanitize(&format!("name one of these volumes: {}", several.join(", ")))))
        }
    }
}
