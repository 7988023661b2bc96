//! `muster admin`: maintenance on the database and the data directory, without the API.

use std::path::Path;

use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::pluralize;
use cli_base::runtime::runtime;
use control_plane::admin::{self, MigrateError, Progress, ResetError};
use control_plane::config::Storage;

use crate::cli::operations::MigrateDatabase;
use crate::cli::{AdminArgs, AdminVerb, ResetLogin};

/// `muster admin`.
pub(crate) fn admin(args: AdminArgs) -> Result<(), Failure> {
    match args.verb {
        AdminVerb::FirstLogin { data_dir } => first_login(&data_dir),
        AdminVerb::ResetLogin(args) => reset_login(args),
        AdminVerb::GenerateKey { file } => generate_key(&file),
        AdminVerb::MigrateDatabase(args) => migrate_database(&args),
    }
}

fn first_login(data_dir: &Path) -> Result<(), Failure> {
    let path = admin::first_login::path(data_dir);
    let text = std::fs::read_to_string(&path).map_err(|error| {
        cli_base::input::read_failure(&path.display().to_string(), &error).hint(
            "The server deletes it after the first login. For a new password, run: muster admin reset-login",
        )
    })?;
    output::line(text.trim_end())
}

fn reset_login(ResetLogin { data_dir, user, database }: ResetLogin) -> Result<(), Failure> {
    let storage = Storage::new(data_dir, database.database_url, None).map_err(Failure::usage)?;
    let reset = admin::reset_login(&storage, Some(&user), env!("CARGO_PKG_VERSION"));
    let password = runtime()?.block_on(reset).map_err(|error| match error {
        ResetError::NoUser(_) | ResetError::NotLocal(_) => Failure::new(Kind::NotFound, error.to_string()),
        other => Failure::of(&other),
    })?;
    output::line(&format!(
        "user      {user}\npassword  {password}\nAll sessions of {user} were revoked. This password is \
         shown once.\nPassword login is on, and {user} has no second factor."
    ))
}

fn generate_key(file: &Path) -> Result<(), Failure> {
    if file.symlink_metadata().is_ok() {
        return Err(Failure::usage(format!("{} already exists; a key is never overwritten", file.display())));
    }
    let id = admin::generate_key(file).map_err(|error| Failure::of(&error))?;
    output::line(&format!(
        "Created key {id} in {}.\nPass it to every server with --key-file, and back it up separately from the database.",
        file.display()
    ))
}

fn migrate_database(args: &MigrateDatabase) -> Result<(), Failure> {
    args.to.check("--to").map_err(Failure::usage)?;
    let storage = Storage::new(&args.data_dir, Some(args.to.clone()), args.blobs.blob_store.as_deref())
        .map_err(Failure::usage)?;
    let migrated =
        admin::migrate_database(&storage, env!("CARGO_PKG_VERSION"), print_progress).map_err(|error| {
            match error {
                MigrateError::NoDatabase(_) => Failure::new(Kind::NotFound, error.to_string()),
                other => Failure::of(&other),
            }
        })?;
    let summary = || {
        let blob_store =
            args.blobs.blob_store.as_ref().map(|it| format!(" --blob-store {it}")).unwrap_or_default();
        let (rows, directory) = (migrated.tables.values().sum::<u64>(), args.data_dir.display());
        let key = args.data_dir.join("master.key");
        let key = if key.exists() { key.display().to_string() } else { "FILE".to_owned() };
        format!(
            "Migrated to {}: {} and {}, verified. The SQLite database is unchanged.\n\
             Start the server with: muster server --data-dir {directory} --database-url URL --key-file {key}{blob_store}",
            migrated.database,
            pluralize(rows, "row", "rows"),
            pluralize(migrated.files, "file", "files"),
        )
    };
    output::value(args.output.format, &migrated, summary, || migrated.tables.keys().cloned().collect())
}

fn print_progress(progress: Progress<'_>) {
    match progress {
        Progress::File(key, number, total) => {
            output::note(&format!("file {number}/{total}: {}", output::sanitize(key)))
        }
        Progress::Table(_, 0) => {}
        Progress::Table(name, rows) => {
            output::note(&format!("table {name}: {}", pluralize(rows, "row", "rows")))
        }
    }
}
