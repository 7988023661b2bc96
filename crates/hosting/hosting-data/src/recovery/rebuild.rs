//! `muster recover`: reads the bucket, and rebuilds a data directory from it. The database comes last, so no server starts
//! on a partial directory, and a repeated run keeps the blobs that it has. Nothing is written to the bucket.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use futures_util::TryStreamExt;
use host_proto::id::HostId;
use hosting_api::volumes::SetBackupTarget;
use hosting_model::service::bind;
use model::WallTime;
use serde::{Deserialize, Serialize};
use server_base::blobs::files;
use server_base::blobs::s3::describe;
use server_base::clock;
use store::DatabaseCopy;

use super::RecoveryFile;
use super::bucket::{Bucket, Index, IndexedVolume, ROOT, SUFFIX, blob_name, installation};
use crate::space::format_bytes;
use crate::volumes::backup::key_segment;
use crate::volumes::continuous::folder::{self, Folder};
use crate::volumes::{scan, target};

const HANDOVER: &str = "recovery.json";
const DATABASE: &str = "muster.db";
const STAGED_DATABASE: &str = "recovered.db";
/// A file has this name until it is complete.
const PARTIAL: &str = ".partial";
/// What a data directory may have before a recovery.
const HARMLESS: [&str; 3] = ["lost+found", "agents", PARTIAL];

/// What `muster recover` leaves in the data directory for the server, and for its own next run.
#[derive(Serialize, Deserialize)]
pub(super) struct Handover {
    installation: String,
    /// The join token that replaces each host's machine.
    pub(super) tokens: BTreeMap<HostId, String>,
    /// The settings that opened the bucket, until the server has taken them over.
    pub(super) target: Option<SetBackupTarget>,
}

impl Handover {
    pub(super) fn read(data_dir: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(data_dir.join(HANDOVER)).ok()?).ok()
    }

    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        write_file(&data_dir.join(HANDOVER), &mut serde_json::to_vec(self)?.as_slice())
    }
}

fn write_file(path: &Path, content: &mut dyn Read) -> io::Result<()> {
    let (directory, partial) = (path.parent().unwrap_or(path), path.with_file_name(PARTIAL));
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
    io::copy(content, &mut file)?;
    file.sync_all()?;
    fs::rename(partial, path)?;
    File::open(directory)?.sync_all()
}

/// A backup of the server, and what the bucket has for its volumes.
pub struct Found {
    bucket: Bucket,
    index: Index,
    installation: String,
    series: String,
    /// The value of `--backup` that selects it.
    pub name: String,
    pub volumes: Vec<FoundVolume>,
}

impl std::fmt::Debug for Found {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Found").field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone)]
pub struct FoundVolume {
    /// `PROJECT/VOLUME`.
    pub name: String,
    pub host: String,
    /// The key, age and size of its latest backup in the bucket.
    pub backup: Option<(String, Duration, u64)>,
    /// Where the server had its latest backup.
    pub recorded: Option<String>,
    /// The backup's ID if it is a base, with the end of its log.
    log: Option<(String, WallTime)>,
}

async fn find_volume(
    bucket: &Bucket,
    volume: &IndexedVolume,
    objects: &BTreeMap<String, u64>,
) -> Result<FoundVolume, String> {
    let is_relative = bind::is_directory(&volume.name) && !volume.name.starts_with('/');
    let names = [volume.name.as_str()].into_iter().chain(is_relative.then_some(bind::DATA_VOLUME));
    let backups = names.flat_map(|name| {
        let prefix = format!("{}/{}/", key_segment(&volume.project), key_segment(name));
        objects.range(prefix.clone()..).take_while(move |it| it.0.starts_with(&prefix))
    });
    let backups: Vec<_> = backups.filter_map(|(key, size)| Some((scan::from_key(key)?, *size))).collect();
    let mut latest =
        backups.iter().max_by_key(|it| it.0.created_at).map(|it| (it, WallTime(it.0.created_at)));
    let mut log = None;
    if let Some(base) = backups.iter().filter(|it| it.0.log.is_some()).max_by_key(|it| it.0.created_at) {
        let pieces = Folder::Bucket(bucket.object(&folder::key(&base.0.id))?).pieces().await?;
        let until = pieces.iter().rev().find_map(|it| it.at);
        if let Some(until) = until.filter(|it| Some(*it) > latest.map(|it| it.1)) {
            (latest, log) = (Some((base, until)), Some((base.0.id.clone(), until)));
        }
    }
    Ok(FoundVolume {
        log,
        name: format!("{}/{}", volume.project, volume.name),
        host: volume.host.clone(),
        backup: latest.map(|((backup, size), at)| (backup.key.clone(), clock::wall().since(at), *size)),
        recorded: volume.latest.clone(),
    })
}

impl Found {
    /// Finds the latest backup whose name starts with `wanted`, and reads its database once to check it.
    pub async fn new(file: &RecoveryFile, target: SetBackupTarget, wanted: &str) -> Result<Self, String> {
        let target = target::checked(target).map_err(|it| it.detail().to_owned())?;
        let (bucket, installation) =
            (Bucket { target, identities: file.identities() }, installation(&file.identity));
        let objects = bucket.list("").await;
        let objects = objects.map_err(|it| {
            format!("{it}; if its address or key has changed, pass --endpoint or --access-key-id")
        })?;
        let own = objects.keys().filter(|it| it.starts_with(&installation));
        let mut backups: Vec<_> = own.filter_map(|it| it.strip_suffix(SUFFIX)?.rsplit_once('/')).collect();
        backups.sort_by_key(|it| std::cmp::Reverse(it.1));
        let Some(position) = backups.iter().position(|it| it.1.starts_with(wanted)) else {
            let (location, names) = (&bucket.target.location, Vec::from_iter(backups.iter().map(|it| it.1)));
            return Err(match objects.keys().any(|it| it.starts_with(ROOT)) {
                _ if !names.is_empty() => {
                    format!("there is no backup {wanted:?}; choose from {}", names.join(", "))
                }
                true => format!(
                    "the backups in {location} are of another installation; use that one's recovery file"
                ),
                false => format!(
                    "{location} has no backup of a server; check the location. To restore only volumes, set it as a \
                     target of a new server, and run muster volumes import-key"
                ),
            });
        };
        let (series, name) = backups[position];
        let read = |it: &mut dyn Read| {
            Index::read(it).and_then(|index| io::copy(it, &mut io::sink()).map(|_| index))
        };
        let index =
            bucket.get(&format!("{series}/{name}{SUFFIX}"), read).await.map_err(|error| {
                match backups.get(position + 1) {
                    Some((_, earlier)) => format!("{error}; for the one before it, pass --backup {earlier}"),
                    None => error,
                }
            })?;
        let numbers =
            |version: &str| Vec::from_iter(version.split(['.', '-']).map_while(|it| it.parse::<u32>().ok()));
        if numbers(&index.version) > numbers(env!("CARGO_PKG_VERSION")) {
            return Err(format!("the backup needs muster {} or newer", index.version));
        }
        let mut volumes = Vec::new();
        for volume in &index.volumes {
            volumes.push(find_volume(&bucket, volume, &objects).await?);
        }
        Ok(Self { bucket, index, installation, series: series.to_owned(), name: name.to_owned(), volumes })
    }

    pub fn location(&self) -> &str {
        &self.bucket.target.location
    }

    pub fn age(&self) -> Duration {
        clock::wall().since(self.index.taken_at)
    }

    /// The size of the database, images and packages.
    pub fn bytes(&self) -> u64 {
        self.index.blobs.values().fold(self.index.database_bytes, |sum, it| sum.saturating_add(*it))
    }

    /// The lost server's addresses and ranges, as variables of `muster server`.
    pub const fn settings(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.index.settings
    }

    /// Whether clients trust the server by its own CA, which is in the backup.
    pub const fn has_own_ca(&self) -> bool {
        self.index.ca_pem.is_some()
    }

    fn blobs(&self) -> impl Iterator<Item = (String, &String)> {
        self.index
            .blobs
            .keys()
            .filter(|it| files::is_digest(it))
            .map(|it| (format!("{}/{}", self.series, blob_name(it)), it))
    }

    /// Downloads and decrypts every blob, and each volume's latest backup. Returns what is wrong.
    pub async fn verify(&self) -> Vec<String> {
        let mut keys: Vec<_> = self.blobs().map(|it| it.0).collect();
        for volume in &self.volumes {
            let recorded = || {
                volume.recorded.as_ref()?.strip_prefix(self.location())?.strip_prefix('/').map(str::to_owned)
            };
            keys.extend(volume.backup.as_ref().map(|it| it.0.clone()).or_else(recorded));
        }
        keys.dedup();
        let mut problems = Vec::new();
        for key in keys {
            problems.extend(self.bucket.get(&key, |it| io::copy(it, &mut io::sink())).await.err());
        }
        for (base, until) in self.volumes.iter().filter_map(|it| it.log.as_ref()) {
            problems
                .extend(self.verify_log(base, *until).await.err().map(|it| format!("backup {base}: {it}")));
        }
        problems
    }

    async fn verify_log(&self, base: &str, until: WallTime) -> Result<(), String> {
        let folder = Folder::Bucket(self.bucket.object(&folder::key(base))?);
        let (pieces, _) = folder.needed(until).await?;
        let content = folder.read(pieces, self.bucket.identities.clone());
        content.try_for_each(|_| async { Ok(()) }).await.map_err(describe)
    }

    /// Refuses a disk that lacks room for what is still to be fetched, and for the copy that the next backup makes.
    pub fn check_room(&self, data_dir: &Path) -> Result<(), String> {
        let missing = self.index.blobs.iter().filter(|it| !data_dir.join(files::key(it.0)).exists());
        let needed =
            missing.fold(self.index.database_bytes.saturating_mul(2), |sum, it| sum.saturating_add(*it.1));
        let existing = data_dir.ancestors().find(|it| it.exists()).unwrap_or(Path::new("."));
        let disk = nix::sys::statvfs::statvfs(existing)
            .map_err(|error| format!("{}: {error}", existing.display()))?;
        let free = u64::try_from(u128::from(disk.blocks_available()) * u128::from(disk.fragment_size()))
            .unwrap_or(u64::MAX);
        if free >= needed {
            return Ok(());
        }
        let (path, needed, free) = (data_dir.display(), format_bytes(needed), format_bytes(free & !0xf_ffff));
        Err(format!(
            "not enough space for {path}: {needed} is needed and {free} is free; make room, or pass --data-dir"
        ))
    }

    /// Fills a data directory. Returns false if an earlier run has finished that. With `skip_damaged`, a blob that cannot
    /// be read is passed to it and left out.
    pub async fn restore(&self, data_dir: &Path, skip_damaged: Option<fn(&str)>) -> Result<bool, String> {
        let failed = |error: io::Error| format!("cannot write to {}: {error}", data_dir.display());
        let mut entries = fs::read_dir(data_dir).into_iter().flatten().flatten();
        match Handover::read(data_dir).filter(|it| it.installation == self.installation) {
            Some(_) if data_dir.join(DATABASE).exists() => return Ok(false),
            None if entries.any(|entry| HARMLESS.iter().all(|it| entry.file_name() != *it)) => {
                return Err(format!(
                    "{} is not empty; stop its server and move it away, or pass another --data-dir",
                    data_dir.display()
                ));
            }
            _ => self.check_room(data_dir)?,
        }
        self.begin(data_dir).map_err(failed)?;
        for (key, sha256) in self.blobs() {
            let path = data_dir.join(files::key(sha256));
            if !path.exists()
                && let Err(error) = self.bucket.get(&key, move |it| write_file(&path, it)).await
            {
                let advice =
                    "try again, or pass --skip-damaged to do without this part of an image or package";
                skip_damaged.ok_or_else(|| format!("{error}; {advice}"))?(&error);
            }
        }
        let (staged, key) =
            (data_dir.join(STAGED_DATABASE), format!("{}/{}{SUFFIX}", self.series, self.name));
        let path = staged.clone();
        self.bucket.get(&key, move |it| write_file(&path, &mut zstd::Decoder::new(it)?)).await?;
        DatabaseCopy::open(&staged)
            .and_then(|it| it.mark_restored(clock::wall(), self.index.taken_at))
            .map_err(describe)?;
        fs::rename(staged, data_dir.join(DATABASE))
            .and_then(|()| File::open(data_dir)?.sync_all())
            .map_err(failed)?;
        Ok(true)
    }

    fn begin(&self, data_dir: &Path) -> io::Result<()> {
        let token = || server_base::random::bytes::<32>().map(|it| format!("mst_join_{}", hex::encode(it)));
        let tokens =
            self.index.hosts.iter().map(|it| Ok((it.id.clone(), token()?))).collect::<io::Result<_>>()?;
        let target = Some(self.bucket.target.clone());
        Handover { installation: self.installation.clone(), tokens, target }.write(data_dir)?;
        // Only the owner of a mount point can do this. The server checks the mode again.
        let _ = fs::set_permissions(data_dir, fs::Permissions::from_mode(0o700));
        for (name, suffix) in [STAGED_DATABASE, DATABASE]
            .into_iter()
            .flat_map(|it| [(it, "-wal"), (it, "-shm"), (it, "-journal")])
        {
            let _ = fs::remove_file(data_dir.join(format!("{name}{suffix}")));
        }
        let key = hex::decode(&self.index.master_key).map_err(io::Error::other)?;
        write_file(&data_dir.join("master.key"), &mut key.as_slice())
    }

    /// Each host's name, with the command that puts a new machine in its place.
    pub fn join_commands(&self, data_dir: &Path) -> Option<Vec<(String, String)>> {
        let Index { settings, hosts, ca_pem, .. } = &self.index;
        let (url, networks) =
            (settings.get("MUSTER_PUBLIC_URL")?, settings.get("MUSTER_NETWORK_RANGE")?.parse().ok()?);
        let (agents, tokens) =
            (hosting::AgentBinaries::new(data_dir, networks), Handover::read(data_dir)?.tokens);
        let commands = hosts.iter().filter_map(|host| {
            let mut command = agents.command(url, ca_pem.as_deref(), tokens.get(&host.id)?);
            command.extend(host.host_access.then_some(" && /usr/local/bin/muster agent host-access allow"));
            Some((host.name.clone(), command))
        });
        Some(commands.collect())
    }
}
