//! `muster backup` and `muster restore`. Both work directly on the stored data, without the API.

use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::pluralize;
use control_plane::archive::{self, ArchiveError, Counts};

use crate::cli::operations::{BackupArgs, RestoreArgs};

fn to_failure(error: ArchiveError) -> Failure {
    match &error {
        ArchiveError::NoDatabase(_) => Failure::new(Kind::NotFound, error.to_string()),
        ArchiveError::File { source, .. } if source.kind() == std::io::ErrorKind::NotFound => {
            Failure::new(Kind::NotFound, Failure::of(&error).to_string())
        }
        ArchiveError::Exists(_) | ArchiveError::NotEmpty(_) | ArchiveError::OnlyDatabase(_) => {
            Failure::usage(error)
        }
        other => Failure::of(other),
    }
}

/// Summarises a database's contents. Zero counts are omitted, except for agents.
fn describe_counts(counts: &Counts) -> String {
    let Counts { agents, configs, hosts, projects, services } = *counts;
    let rest = [
        (configs, "configuration", "configurations"),
        (hosts, "host", "hosts"),
        (projects, "project", "projects"),
        (services, "service", "services"),
    ];
    let rest = rest.into_iter().filter(|(count, ..)| *count > 0);
    let all = std::iter::once((agents, "agent", "agents")).chain(rest);
    all.map(|(count, singular, plural)| pluralize(count, singular, plural)).collect::<Vec<_>>().join(", ")
}

/// `muster backup`.
pub(crate) fn backup(args: &BackupArgs) -> Result<(), Failure> {
    let storage = args.storage.check(&args.data_dir)?;
    let archive::BackupSummary { counts, bytes, key_id } =
        archive::backup(&storage, &args.to, args.key_file.as_deref(), env!("CARGO_PKG_VERSION"))
            .map_err(to_failure)?;
    output::line(&format!(
        "{}: {}, {bytes} bytes\nIt is encrypted with key {key_id}. The key file is NOT included: keep a copy of it elsewhere.",
        args.to.display(),
        describe_counts(&counts)
    ))
}

/// `muster restore`.
pub(crate) fn restore(args: &RestoreArgs) -> Result<(), Failure> {
    let storage = args.storage.check(&args.data_dir)?;
    let is_postgres = args.storage.database.database_url.as_ref().is_some_and(|url| !url.expose().is_empty());
    if archive::pre_upgrade::is_database(&args.file) && !is_postgres {
        let kept = archive::pre_upgrade::go_back(&args.file, &args.data_dir).map_err(to_failure)?;
        return output::line(&format!(
            "The database is as it was before the upgrade. The newer one is kept as {}.\n\
             Start the earlier version of muster, and review `muster approve`.",
            kept.display()
        ));
    }
    let restored = archive::restore(&args.file, &storage, args.key_file.as_deref()).map_err(to_failure)?;
    let directory = args.data_dir.display();
    let mut lines = vec![format!(
        "{directory}: {}, as of {} (muster {})",
        describe_counts(&restored.counts),
        restored.made_at,
        output::sanitize(&restored.build)
    )];
    let mut start = format!("muster server --data-dir {directory}");
    start.extend(is_postgres.then_some(" --database-url URL"));
    start.extend(args.storage.blobs.blob_store.iter().map(|location| format!(" --blob-store {location}")));
    match (restored.key_id, &args.key_file) {
        (Some(_), Some(file)) => lines.push(format!("Start it with: {start} --key-file {}", file.display())),
        (Some(key), None) if is_postgres => {
            lines.push(format!(
                "Start it with the file of key {}: {start} --key-file FILE",
                output::sanitize(&key)
            ));
        }
        (Some(key), None) if !args.data_dir.join("master.key").exists() => {
            let key = output::sanitize(&key);
            lines.push(format!(
                "Put the key file (key {key}) at {directory}/master.key, or pass it with --key-file."
            ));
            lines.push(format!("Then start it with: {start}"));
        }
        _ => lines.push(format!("Start it with: {start}")),
    }
    lines.push(
        "Hosts and agents keep what they run. Git sources, image updates, cron jobs, failover, retention and \
         expiries are on hold.\nOnce the server runs, review `muster approve`, then resume them with: muster approve \
         history:server"
            .into(),
    );
    if nix::unistd::geteuid().is_root() {
        lines.push(format!(
            "The directory is owned by root. If the server runs as another user, first run: chown -R USER \
             {directory}"
        ));
    }
    output::line(&lines.join("\n"))
}
