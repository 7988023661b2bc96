//! Arguments of `muster backups`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use crate::complete::{ResourceKind, names};

/// `muster backups`.
#[derive(Debug, Args)]
pub struct BackupsArgs {
    #[command(subcommand)]
    pub(crate) verb: BackupsVerb,
}

/// Subcommands of `muster backups`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupsVerb {
    /// List backups
    List {
        /// PROJECT, PROJECT/VOLUME or PROJECT/SERVICE
        #[arg(add = names(ResourceKind::Project))]
        of: Option<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Back up a project or a volume now, and wait until each backup is verified at its target
    #[command(aliases = ["now", "run"])]
    Create {
        /// PROJECT, PROJECT/VOLUME, or a service that has one volume [default: this directory's project]
        volume: Option<String>,
        #[command(flatten)]
        mode_args: BackupModeArgs,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// List the times that a whole project can return to
    Timeline {
        /// Project name [default: this directory's project]
        #[arg(add = names(ResourceKind::Project))]
        project: Option<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Restore a project or backups into new volumes and switch their services to them; the old volumes are kept, or go to the trash after a continuous backup
    Restore(BackupsRestore),
    /// Cancel a restore that is in progress
    Cancel(RestoreChange),
    /// Return to the data from before a restore; what was written since is kept
    Undo(RestoreChange),
    #[command(flatten)]
    Data(super::backup_data::DataVerb),
    /// Check that a backup restores, on an isolated copy of its service
    #[command(alias = "test-restore")]
    Test(BackupsTest),
    /// List restore tests
    #[command(alias = "restore-tests")]
    Tests {
        /// PROJECT, PROJECT/VOLUME or PROJECT/SERVICE
        #[arg(add = names(ResourceKind::Project))]
        of: Option<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Set a volume's backup schedule and retention; it takes precedence over x-muster.backup
    Schedule(BackupsSchedule),
    /// Remove a volume's backup schedule; its backups are kept
    Unschedule {
        /// PROJECT/VOLUME, or a service or project that has one volume
        volume: String,
        #[command(flatten)]
        connection: Connection,
    },
    /// Move a backup to the trash
    Rm {
        /// Backup ID (bak_...)
        id: String,
        /// Delete it now; this cannot be undone
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
    /// Manage where backups are stored
    #[command(subcommand)]
    Targets(TargetsVerb),
    /// Back up the server off site, and print the file that `muster recover` needs; keep it away from this server
    RecoveryFile(Connection),
    /// Read the volume backups of another server, with its exported key or recovery file
    ImportKey {
        /// The key or recovery file
        file: PathBuf,
        #[command(flatten)]
        connection: Connection,
    },
    /// Print the age identity that decrypts backups without Muster; keep it away from this server
    ExportKey(Connection),
}

/// Backup mode and target flags.
#[derive(Debug, Args)]
pub(crate) struct BackupModeArgs {
    /// Where to store the backup [default: the schedule's target, else the off-site target, else server]
    #[arg(long, value_name = "NAME")]
    pub(crate) target: Option<String>,
    /// Stop the volume's containers meanwhile, copy it live, or dump it; a recognised database needs no dump command [default: the schedule's mode, else dump for a database and live for other files]
    #[arg(long, value_parser = ["stop", "live", "dump"])]
    pub(crate) mode: Option<String>,
    /// Shell command that writes a dump to standard output, in the service's container; implies --mode dump
    #[arg(long, value_name = "COMMAND", requires = "restore_command")]
    pub(crate) dump_command: Option<String>,
    /// Shell command that loads the dump from standard input
    #[arg(long, value_name = "COMMAND")]
    pub(crate) restore_command: Option<String>,
    /// Service that runs these commands [default: the only one that mounts the volume]
    #[arg(long, value_name = "NAME")]
    pub(crate) service: Option<String>,
}

/// Flags that control waiting for a backup or restore.
#[derive(Debug, Args)]
pub(crate) struct Wait {
    /// Return once it has started
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Maximum time to wait (90s, 15m, 12h); the work continues afterwards
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    pub(crate) timeout: String,
}

/// `muster backups restore`.
#[derive(Debug, Args)]
pub(crate) struct BackupsRestore {
    /// PROJECT for all its data, or backup IDs, or PROJECT/VOLUME for that volume's latest backup
    #[arg(required = true, value_name = "BACKUP")]
    pub(crate) backups: Vec<String>,
    /// Time to return to, for a project or a continuous backup: '10 minutes ago', 'yesterday 14:00' or '2027-01-31 14:05'; local unless a zone follows
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<String>,
    /// Host to restore on [default: the volume's host if it is online, else any eligible host]
    #[arg(long, value_name = "NAME", add = names(ResourceKind::Host))]
    pub(crate) host: Option<String>,
    /// Project to restore into [default: the one that was backed up]
    #[arg(long, value_name = "NAME", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// What that project is, if nobody has stated it. A staging is locked once it holds production's data
    #[arg(long, requires = "project", value_parser = ["production", "staging"])]
    pub(crate) kind: Option<String>,
    /// If a service moves to another host, start it with empty copies of its other volumes
    #[arg(long)]
    pub(crate) empty_volumes: bool,
    /// Shell command that loads a dump [default: the one saved with the backup]
    #[arg(long, value_name = "COMMAND")]
    pub(crate) restore_command: Option<String>,
    /// Restore although the host has less space than the data occupied
    #[arg(long)]
    pub(crate) ignore_space: bool,
    #[command(flatten)]
    pub(crate) wait: Wait,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster backups cancel` and `muster backups undo`.
#[derive(Debug, Args)]
pub(crate) struct RestoreChange {
    /// Restore ID (rst_...), or a project for its latest restore [default: this directory's project]
    #[arg(add = names(ResourceKind::Project))]
    pub(crate) restore: Option<String>,
    #[command(flatten)]
    pub(crate) wait: Wait,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster backups test`.
#[derive(Debug, Args)]
pub(crate) struct BackupsTest {
    /// PROJECT for all its data, or a backup ID, or PROJECT/VOLUME for that volume's latest backup
    pub(crate) backup: String,
    /// Shell command that must succeed in the copy's container [default: the schedule's, or read every table of a database]
    #[arg(long, value_name = "COMMAND")]
    pub(crate) check: Option<String>,
    #[command(flatten)]
    pub(crate) wait: Wait,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster backups schedule`.
#[derive(Debug, Args)]
pub(crate) struct BackupsSchedule {
    /// PROJECT/VOLUME
    pub(crate) volume: String,
    /// Cron expression such as "0 3 * * *", or hourly, daily, weekly, monthly or, for PostgreSQL, continuous
    pub(crate) cron: String,
    /// IANA time zone, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    pub(crate) time_zone: Option<String>,
    /// Keep the last N backups [default: unchanged; a new schedule without --keep flags keeps the last 7, 7 daily and 4 weekly]
    #[arg(long, value_name = "N")]
    pub(crate) keep_last: Option<u32>,
    /// Keep the last backup of each of N days
    #[arg(long, value_name = "N")]
    pub(crate) keep_daily: Option<u32>,
    /// Keep the last backup of each of N weeks
    #[arg(long, value_name = "N")]
    pub(crate) keep_weekly: Option<u32>,
    /// Keep the last backup of each of N months
    #[arg(long, value_name = "N")]
    pub(crate) keep_monthly: Option<u32>,
    /// Test the latest backup on this schedule, such as weekly, or off [default: unchanged; weekly in a database's new schedule]
    #[arg(long, value_name = "CRON")]
    pub(crate) restore_test: Option<String>,
    /// Shell command that must succeed in a restore test [default: read every table of a database]
    #[arg(long, value_name = "COMMAND", requires = "restore_test")]
    pub(crate) check: Option<String>,
    /// Do not ask if the schedule stops a service, leaves the bucket or keeps fewer backups
    #[arg(long, short)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) mode_args: BackupModeArgs,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Subcommands of `muster backups targets`.
#[derive(Debug, Subcommand)]
pub(crate) enum TargetsVerb {
    /// List backup targets
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Add or change an S3 target; the secret key is read from a prompt or standard input
    Set(TargetsSet),
    /// Find unlisted backups at a target, and listed ones whose files are gone
    Scan {
        /// Target name
        name: String,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Remove a target that no backup or schedule uses
    Rm {
        /// Target name
        name: String,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
}

/// `muster backups targets set`.
#[derive(Debug, Args)]
pub(crate) struct TargetsSet {
    /// Target name
    pub(crate) name: String,
    /// s3://BUCKET or s3://BUCKET/PREFIX
    pub(crate) location: String,
    /// Access key ID
    #[arg(long, value_name = "ID")]
    pub(crate) access_key_id: String,
    /// URL of an S3-compatible service [default: AWS]
    #[arg(long, value_name = "URL")]
    pub(crate) endpoint: Option<String>,
    /// Region [default: us-east-1]
    #[arg(long)]
    pub(crate) region: Option<String>,
    /// CA certificate to trust for the endpoint, in PEM
    #[arg(long, value_name = "FILE")]
    pub(crate) endpoint_ca: Option<PathBuf>,
    /// Send the server's own backups here, and declared backups that name no target [default: if no other target does]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) offsite: Option<bool>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
