//! `muster recover`: rebuilds a lost server from its backup, starts it if it is installed, and prints the commands
//! that replace its hosts.

mod drill;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use cli_base::failure::{Failure, Kind};
use cli_base::input::{self, read_failure};
use cli_base::output::{self, bytes, sanitize};
use control_plane::recovery::{Found, FoundVolume, Location, NotChosen, Purpose, RecoveryFile, Wanted};
use hosting_api::volumes::SetBackupTarget;

use crate::installed::{DEFAULT_DATA_DIR, SERVER, Unit};

/// The settings of `muster.service`.
const SETTINGS: &str = "/etc/default/muster";
/// The host agent's data directory.
const HOST_DATA_DIR: &str = "/var/lib/5050";
const COPY_HINT: &str = "Copy it from a host: scp -r root@HOST:/var/lib/5050/server-backups .";
const PUBLIC_URL: &str = "MUSTER_PUBLIC_URL";

/// `muster recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The recovery file, or an exported backup key
    file: PathBuf,
    /// Use a copy of server-backups from a host or the server [default: the file's bucket; without one, the copy beside the file or on this machine]
    #[arg(long, value_name = "DIR", conflicts_with_all = ["location", "endpoint", "endpoint_ca", "region", "access_key_id"])]
    from: Option<PathBuf>,
    /// Download and check everything that a recovery needs, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Test a full recovery beside the real server: at another URL, without writes to buckets, alerts or cron jobs
    #[arg(long, conflicts_with = "dry_run")]
    drill: bool,
    /// Recover this installation, if there are backups of several
    #[arg(long, value_name = "ID")]
    installation: Option<String>,
    /// An empty or new directory [default: that of the installed server, or else ./muster-data; for a drill, ./muster-drill]
    #[arg(long, env = "MUSTER_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Use the latest server backup whose name starts with this, such as 20260131
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Go on without images and packages that cannot be read
    #[arg(long)]
    skip_damaged: bool,
    /// Another URL for the server, at which the old hosts and agents will not find it
    #[arg(long, value_name = "URL")]
    public_url: Option<String>,
    /// s3://BUCKET or s3://BUCKET/PREFIX [default: the file's]
    #[arg(long)]
    location: Option<String>,
    /// URL of an S3-compatible service [default: the file's]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// CA certificate to trust for the endpoint, in PEM [default: the file's]
    #[arg(long, value_name = "FILE")]
    endpoint_ca: Option<PathBuf>,
    /// Region [default: the file's]
    #[arg(long)]
    region: Option<String>,
    /// Access key ID; its secret key is read from a prompt or standard input [default: the file's]
    #[arg(long, value_name = "ID")]
    access_key_id: Option<String>,
}

fn failed(text: impl AsRef<str>) -> Failure {
    Failure::new(Kind::Failed, sanitize(text.as_ref()))
}

pub(crate) fn run(args: &RecoverArgs) -> Result<(), Failure> {
    let name = args.file.display().to_string();
    let text = input::text(File::open(&args.file).map_err(|error| read_failure(&name, &error))?, &name)?;
    let file = RecoveryFile::parse(&text).map_err(|error| Failure::usage(format!("{name}: {error}")))?;
    let installed = Unit::find(SERVER).map(|it| it.settings()).unwrap_or_default();
    let unit_dir = installed.get("MUSTER_DATA_DIR").map(PathBuf::from);
    // A drill leaves the installed service alone: that may be the real server.
    let default_dir = if args.drill { Some(drill::DATA_DIR.into()) } else { unit_dir.clone() };
    let data_dir = args.data_dir.clone().or(default_dir).unwrap_or_else(|| DEFAULT_DATA_DIR.into());
    let location = location(args, &file, unit_dir.as_deref().unwrap_or(&data_dir))?;
    let runtime = crate::server::runtime()?;
    let wanted = Wanted {
        backup: args.backup.as_deref().unwrap_or_default(),
        installation: args.installation.as_deref(),
    };
    let mut found =
        runtime.block_on(Found::new(&file, location, wanted)).map_err(|reason| not_chosen(&reason))?;
    output::line(&overview(&found))?;
    if args.dry_run {
        let mut problems = runtime.block_on(found.verify());
        problems.extend(found.check_room(&data_dir).err());
        return match problems.is_empty() {
            true => output::line("These backups were downloaded and are intact. Nothing was written."),
            false => Err(failed(problems.join("; "))),
        };
    }
    let is_installed = !args.drill && unit_dir.as_ref() == Some(&data_dir);
    let settings = found.settings();
    settings.extend(installed.clone().into_iter().filter(|_| is_installed));
    let public_url = args.public_url.as_deref().map(|url| url.trim_end_matches('/'));
    if args.drill {
        drill::separate(settings, public_url, &drill::own_addresses()).map_err(Failure::usage)?;
    } else if let Some(url) = public_url
        && settings.insert(PUBLIC_URL.to_owned(), url.to_owned()).is_some_and(|old| old != url)
    {
        output::warning(drill::NOT_A_DRILL);
    }
    let purpose = if args.drill { Purpose::Drill } else { Purpose::Replacement };
    let settings = settings.clone();
    let warn: fn(&str) = |it| output::warning(&sanitize(it));
    let is_new = runtime
        .block_on(found.restore(&data_dir, purpose, args.skip_damaged.then_some(warn)))
        .map_err(failed)?;
    output::line(&match is_new {
        true => format!("The server is restored into {}.", data_dir.display()),
        false => format!("{} was already recovered, and stays as it is.", data_dir.display()),
    })?;
    if !found.has_own_ca()
        && !settings.contains_key("MUSTER_INSECURE_HTTP")
        && !settings.contains_key("MUSTER_TLS_CERT")
    {
        output::warning(
            "the lost server had a certificate of yours, which is in no backup; set --tls-cert and --tls-key again",
        );
    }
    warn_of_foreign_addresses(&settings);
    if is_installed {
        start_unit(&settings, &installed, &data_dir)?;
    } else {
        output::line(&format!("Start it:\n\n  {}\n", server_command(&settings, &data_dir)))?;
    }
    output::line(&match purpose {
        Purpose::Replacement => next_steps(&found, &settings, &data_dir),
        Purpose::Drill => drill::next_steps(&found, &settings, &data_dir),
    })
}

fn not_chosen(reason: &NotChosen) -> Failure {
    let failure = failed(reason.to_string());
    let NotChosen::SeveralLines(lines) = reason else { return failure };
    let lines: Vec<_> = lines.iter().map(|line| sanitize(line)).collect();
    failure.hint(format!("Repeat the command with one of these:\n  {}", lines.join("\n  ")))
}

/// Listening on every address instead could expose a server that was private.
fn warn_of_foreign_addresses(settings: &BTreeMap<String, String>) {
    for (name, value) in settings.iter().filter(|(name, _)| name.ends_with("_LISTEN")) {
        if let Ok(address) = value.parse::<SocketAddr>()
            && UdpSocket::bind((address.ip(), 0)).is_err()
        {
            output::warning(&format!(
                "{} is {address}, which this machine does not have; the server cannot start until you change that in \
                 its command or in {SETTINGS}",
                sanitize(name)
            ));
        }
    }
}

fn location(args: &RecoverArgs, file: &RecoveryFile, data_dir: &Path) -> Result<Location, Failure> {
    if let Some(directory) = &args.from {
        let message = format!("--from: cannot find backups of a server in {}", directory.display());
        return Location::find_in(directory).ok_or_else(|| Failure::usage(message).hint(COPY_HINT));
    }
    if file.target.is_some() || args.location.is_some() {
        return target(args, file).map(Location::Bucket);
    }
    let beside_file = args.file.parent().unwrap_or(Path::new("."));
    // The server's own disk has the newest.
    [beside_file, data_dir, Path::new(HOST_DATA_DIR)].into_iter().find_map(Location::find_in).ok_or_else(
        || {
            let message = "the file has no bucket, and no backup was found on this machine; pass --from, or \
             --location and --access-key-id";
            Failure::usage(message).hint(COPY_HINT)
        },
    )
}

fn target(args: &RecoverArgs, file: &RecoveryFile) -> Result<SetBackupTarget, Failure> {
    if file.target.is_none() && (args.location.is_none() || args.access_key_id.is_none()) {
        return Err(Failure::usage("the file has a key but no bucket; pass --location and --access-key-id"));
    }
    let mut target = file.target.clone().unwrap_or_default();
    target.location = args.location.clone().unwrap_or(target.location);
    target.endpoint = args.endpoint.clone().or(target.endpoint);
    target.region = args.region.clone().or(target.region);
    target.ca_pem = args.endpoint_ca.as_deref().map(input::pem_file).transpose()?.or(target.ca_pem);
    if let Some(id) = &args.access_key_id {
        let secret = input::read_secret("the secret access key", None)?;
        target.secret_access_key = input::text(secret.as_slice(), "the secret access key")?;
        target.access_key_id.clone_from(id);
    }
    Ok(target)
}

fn age(age: Duration) -> String {
    format!("{} old", model::duration::describe(age))
}

fn overview(found: &Found) -> String {
    let row = |it: &FoundVolume| {
        let backup = match (&it.backup, &it.recorded) {
            (Some(backup), _) => format!("{}, {}", age(backup.age()), bytes(backup.size)),
            (None, Some(location)) if location.starts_with(&format!("{}/", found.location())) => {
                "missing".to_owned()
            }
            (None, Some(_)) => "at another target, not checked".to_owned(),
            (None, None) => "none: a new machine cannot get this data".to_owned(),
        };
        let returns_to = match &it.backup {
            Some(backup) => format!("{} ({})", backup.time(), sanitize(&backup.id)),
            None => "-".to_owned(),
        };
        vec![sanitize(&it.name), sanitize(&it.host), backup, returns_to]
    };
    let server = vec![
        "server".to_owned(),
        "-".to_owned(),
        format!("{}, {} ({})", age(found.age()), bytes(found.bytes()), sanitize(&found.name)),
        "-".to_owned(),
    ];
    let table = output::full_table(
        &["data", "host", "latest backup", "a lost host returns to"],
        [server].into_iter().chain(found.volumes.iter().map(row)),
    );
    let predecessor =
        found.predecessor.as_ref().map(|id| format!(" (recovered from {id})")).unwrap_or_default();
    let installation = sanitize(&format!("{}{predecessor}", found.installation));
    let omitted = match found.omitted_blobs {
        0 => String::new(),
        count => format!(
            "\nThis copy lacks {count} of the files of images and packages. Build or upload those again.\n"
        ),
    };
    format!("{} has, of installation {installation}:\n\n{table}\n{omitted}", found.location())
}

fn quote(word: &str) -> String {
    model::shell::quote(&sanitize(word))
}

fn server_command(settings: &BTreeMap<String, String>, data_dir: &Path) -> String {
    let mut words = vec![format!("muster server --data-dir {}", quote(&data_dir.to_string_lossy()))];
    for (name, value) in settings {
        words.push(quote(&name.replacen("MUSTER_", "--", 1).replace('_', "-").to_lowercase()));
        words.extend((value != "true").then(|| quote(value)));
    }
    words.join(" ")
}

/// Adds the settings that the unit lacks, and starts it.
fn start_unit(
    settings: &BTreeMap<String, String>,
    installed: &BTreeMap<String, String>,
    data_dir: &Path,
) -> Result<(), Failure> {
    let missing = settings.iter().filter(|(name, value)| installed.get(*name) != Some(value));
    let lines: Vec<_> = missing.map(|(name, value)| format!("{}={}", sanitize(name), quote(value))).collect();
    if !lines.is_empty() {
        let file = File::options().append(true).create(true).mode(0o600).open(SETTINGS);
        let written =
            file.and_then(|mut it| writeln!(it, "\n# From the recovered server.\n{}", lines.join("\n")));
        written.map_err(|error| {
            failed(format!("cannot write {SETTINGS}: {error}; run the command with sudo"))
        })?;
    }
    // systemd gives a state directory and its files to the unit's user only if the directory has another owner.
    std::os::unix::fs::chown(data_dir, Some(0), Some(0)).map_err(|error| Failure::of(&error))?;
    for verb in ["enable", "restart"] {
        let status = std::process::Command::new("systemctl").args([verb, "--quiet", SERVER]).status();
        if !status.is_ok_and(|it| it.success()) {
            return Err(failed(format!("cannot {verb} muster.service; see journalctl -u muster")));
        }
    }
    output::line(&format!("muster.service is starting, with the settings in {SETTINGS}."))
}

fn next_steps(found: &Found, settings: &BTreeMap<String, String>, data_dir: &Path) -> String {
    let url = sanitize(settings.get(PUBLIC_URL).map_or("", String::as_str));
    let mut lines = vec![format!(
        "Point {url} at this machine. Agents and surviving hosts then reconnect by themselves."
    )];
    for (name, command) in found.join_commands(data_dir).unwrap_or_default() {
        let (name, command) = (sanitize(&name), sanitize(&command));
        lines.push(format!(
            "If host {name} is lost, run this as root on its new machine, within a day:\n\n  {command}\n"
        ));
    }
    lines.push(
        "Log in as before; muster status shows what is left. Then resume Git sources and cron jobs:"
            .to_owned(),
    );
    lines.push("muster approve history:server".to_owned());
    lines.join("\n")
}
