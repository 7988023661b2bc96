//! `muster recover`: reads the bucket or a copy on a disk, and rebuilds a data directory from it. The database comes last,
//! so no server starts on a partial directory, and a repeated run keeps the blobs that it has. The backups are only read.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use bytesize::ByteSize;
use futures_util::TryStreamExt;
use host_proto::id::HostId;
use host_proto::records::server_backups;
use hosting_api::volumes::SetBackupTarget;
use hosting_model::service::{StorageKind, bind};
use model::WallTime;
use serde::{Deserialize, Serialize};
use server_base::blobs::files;
use server_base::blobs::s3::describe;
use server_base::clock;
use store::{DatabaseCopy, StoreError};

use super::RecoveryFile;
use super::bucket::{Bucket, Index, IndexedVolume, Location, SUFFIX, blob_name, key_directory};
use super::choice::{self, Chosen, NotChosen, Wanted};
use crate::volumes::backup::key_segment;
use crate::volumes::continuous::folder::{self, Folder};
use crate::volumes::installation::{Installation, ORIGIN, Origin};
use crate::volumes::lines::{self, Line};
use crate::volumes::records::BackupRecord;
use crate::volumes::{manifest, scan, target};

const HANDOVER: &str = "recovery.json";
const DATABASE: &str = "muster.db";
const STAGED_DATABASE: &str = "recovered.db";
/// A file has this name until it is complete.
const PARTIAL: &str = ".partial";
/// What a data directory may have before a recovery.
const HARMLESS: [&str; 4] = ["lost+found", "agents", server_backups::DIRECTORY, PARTIAL];

/// What a recovered server is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// It takes the lost server's place.
    #[default]
    Replacement,
    /// It runs beside the real server, and must not affect that one.
    Drill,
}

/// What `muster recover` leaves in the data directory for the server, and for its own next run.
#[derive(Serialize, Deserialize)]
pub(super) struct Handover {
    #[serde(rename = "installation")]
    key_directory: String,
    /// The installation that was recovered.
    predecessor: Option<String>,
    #[serde(default)]
    purpose: Purpose,
    /// The join token that replaces each host's machine.
    pub(super) tokens: BTreeMap<HostId, String>,
    /// The settings that opened the bucket, until the server has taken them over.
    pub(super) target: Option<SetBackupTarget>,
    /// Whether the server has yet to start. A file with a `target` need not say so.
    #[serde(default)]
    pub(super) is_pending: bool,
}

impl Handover {
    pub(super) const fn is_taken_over(&self) -> bool {
        !self.is_pending && self.target.is_none()
    }

    pub(super) fn read(data_dir: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(data_dir.join(HANDOVER)).ok()?).ok()
    }

    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        write_file(&data_dir.join(HANDOVER), &mut serde_json::to_vec(self)?.as_slice())
    }
}

fn write_file(path: &Path, content: &mut dyn Read) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    let partial = path.with_file_name(PARTIAL);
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
    key_directory: String,
    series: String,
    origin: Origin,
    /// The value of `--installation` that selects it.
    pub installation: String,
    /// The installation that it was itself recovered from.
    pub predecessor: Option<String>,
    /// The value of `--backup` that selects it.
    pub name: String,
    pub volumes: Vec<FoundVolume>,
    /// How many parts of images and packages a copy on a disk had no room for.
    pub omitted_blobs: usize,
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
    /// Its latest backup in the bucket.
    pub backup: Option<FoundBackup>,
    /// Where the server had its latest backup.
    pub recorded: Option<String>,
}

#[derive(Debug, Clone)]
pub struct FoundBackup {
    pub id: String,
    pub size: u64,
    key: String,
    restores_to: WallTime,
    /// The backup's ID, if it is a base that needs its log to reach that time.
    base: Option<String>,
}

impl FoundBackup {
    pub fn age(&self) -> Duration {
        clock::wall().since(self.restores_to)
    }

    /// The time that a restore returns to, in whole seconds.
    pub fn time(&self) -> String {
        format!("{:.19}Z", clock::rfc3339(self.restores_to))
    }
}

/// A volume's backup, as far as its key describes it.
struct ListedBackup {
    record: BackupRecord,
    size: u64,
}

fn list_backups(volume: &IndexedVolume, objects: &BTreeMap<String, u64>) -> Vec<ListedBackup> {
    let mut names = vec![volume.name.as_str()];
    // A backup of all relative bind mounts has this one too.
    if StorageKind::of(&volume.name) == StorageKind::Directory {
        names.push(bind::DATA_VOLUME);
    }
    let mut backups = Vec::new();
    for name in names {
        let prefix = format!("{}/{}/", key_segment(&volume.project), key_segment(name));
        for (key, size) in objects.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix)) {
            backups.extend(scan::from_key(key).map(|record| ListedBackup { record, size: *size }));
        }
    }
    if let Some((restored_at, location)) = volume.restored_at.zip(volume.latest.as_ref()) {
        // A key has whole seconds.
        let is_later = |record: &BackupRecord| record.created_at.after(Duration::from_secs(1)) > restored_at;
        backups.retain(|listed| is_later(&listed.record) || location.ends_with(&listed.record.key));
    }
    backups.sort_by(|first, second| second.record.id.cmp(&first.record.id));
    backups
}

/// Whether a backup has data that was replaced, so that `lines::latest` passes it over however new it is.
fn is_set_aside(volume: &IndexedVolume, written: &BackupRecord, key: &str) -> bool {
    // The server's own choice stands: the volume may have returned to that backup, or have no other.
    let has_other_latest = volume.latest.as_ref().is_some_and(|location| !location.ends_with(key));
    written.is_of_replaced_volume && has_other_latest
}

/// The newest backup and the newest base that the recovered server will take for its volume's.
async fn ends_of_line(
    bucket: &Bucket,
    own: &Installation,
    volume: &IndexedVolume,
    listed: Vec<ListedBackup>,
) -> Vec<ListedBackup> {
    let mut ends = Vec::new();
    for backup in listed {
        let is_base = backup.record.log.is_some();
        if !is_base && !ends.is_empty() {
            continue;
        }
        // A file that cannot be read stays in, so that `--dry-run` reports it.
        if let Ok(Some(written)) = bucket.get(&backup.record.key, |file| Ok(manifest::split(file)?.0)).await {
            // A backup of all relative bind mounts has a data set of its own.
            let data_set = volume.data_set.as_ref().filter(|_| written.volume == volume.name);
            if own.line_of(&written) != Line::Own || !lines::holds(&written, data_set) {
                continue;
            }
            if is_set_aside(volume, &written, &backup.record.key) {
                continue;
            }
        }
        ends.push(backup);
        if is_base {
            break;
        }
    }
    ends
}

/// The newest backup, or the newest base if its log reaches further.
async fn latest_backup(bucket: &Bucket, backups: &[ListedBackup]) -> Result<Option<FoundBackup>, String> {
    let Some(newest) = backups.iter().max_by_key(|backup| backup.record.created_at) else { return Ok(None) };
    let newest = FoundBackup {
        id: newest.record.id.clone(),
        size: newest.size,
        key: newest.record.key.clone(),
        restores_to: newest.record.created_at,
        base: None,
    };
    let base =
        backups.iter().filter(|backup| backup.record.log.is_some()).max_by_key(|base| base.record.created_at);
    let Some(ListedBackup { record: base, size }) = base else { return Ok(Some(newest)) };
    let pieces = Folder::Bucket(bucket.object(&folder::key(&base.id))?).pieces().await?;
    let Some(log_end) = pieces.iter().rev().find_map(|piece| piece.at) else { return Ok(Some(newest)) };
    if log_end <= newest.restores_to {
        return Ok(Some(newest));
    }
    Ok(Some(FoundBackup {
        id: base.id.clone(),
        size: *size,
        key: base.key.clone(),
        restores_to: log_end,
        base: Some(base.id.clone()),
    }))
}

fn is_unused(data_dir: &Path) -> bool {
    let Ok(entries) = fs::read_dir(data_dir) else { return true };
    entries.flatten().all(|entry| HARMLESS.iter().any(|name| entry.file_name() == *name))
}

impl Found {
    /// Finds the latest of the `wanted` backups, and reads its database once to check it.
    pub async fn new(
        file: &RecoveryFile,
        location: impl Into<Location>,
        wanted: Wanted<'_>,
    ) -> Result<Self, NotChosen> {
        let (location, advice) = match location.into() {
            Location::Bucket(target) => (
                target::checked(target)
                    .map_err(|error| NotChosen::Unreadable(error.detail().to_owned()))?
                    .into(),
                "; if its address or key has changed, pass --endpoint or --access-key-id",
            ),
            directory @ Location::Directory(_) => (directory, ""),
        };
        let bucket = Bucket { location, identities: file.identities() };
        let key_directory = key_directory(&file.identity);
        let objects = bucket.list("").await.map_err(|error| NotChosen::Unreadable(error + advice))?;
        let Chosen { backup, mut index, installation, passed_over } =
            choice::choose(&bucket, &objects, &key_directory, wanted).await?;
        let needed_blobs = index.blobs.len();
        // A bucket has room for all, so one that it lacks is damage.
        if matches!(bucket.location, Location::Directory(_)) {
            index.blobs.retain(|sha256, _| {
                objects.contains_key(&format!("{}/{}", backup.directory, blob_name(sha256)))
            });
        }
        let mut volumes = Vec::new();
        for volume in &index.volumes {
            let ends = ends_of_line(&bucket, &installation, volume, list_backups(volume, &objects)).await;
            volumes.push(FoundVolume {
                name: format!("{}/{}", volume.project, volume.name),
                host: volume.host.clone(),
                backup: latest_backup(&bucket, &ends).await.map_err(NotChosen::Unreadable)?,
                recorded: volume.latest.clone(),
            });
        }
        let newest = objects.keys().filter_map(|key| Some(scan::from_key(key)?.created_at)).max();
        // A key has whole seconds.
        let seen_until = newest.unwrap_or_default().after(Duration::from_secs(1));
        Ok(Self {
            omitted_blobs: needed_blobs - index.blobs.len(),
            bucket,
            index,
            key_directory,
            series: backup.directory.to_owned(),
            origin: Origin { seen_until, passed_over },
            predecessor: installation.predecessor().map(str::to_owned),
            installation: installation.id,
            name: backup.name.to_owned(),
            volumes,
        })
    }

    pub const fn location(&self) -> &Location {
        &self.bucket.location
    }

    pub fn age(&self) -> Duration {
        clock::wall().since(self.index.taken_at)
    }

    /// The size of the database, images and packages.
    pub fn bytes(&self) -> u64 {
        self.index.blobs.values().fold(self.index.database_bytes, |sum, size| sum.saturating_add(*size))
    }

    /// The lost server's addresses and ranges, as variables of `muster server`.
    pub const fn settings(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.index.settings
    }

    /// Whether clients trust the server by its own CA, which is in the backup.
    pub const fn has_own_ca(&self) -> bool {
        self.index.ca_pem.is_some()
    }

    fn blobs(&self) -> impl Iterator<Item = &String> {
        self.index.blobs.keys().filter(|sha256| files::is_digest(sha256))
    }

    fn blob_key(&self, sha256: &str) -> String {
        format!("{}/{}", self.series, blob_name(sha256))
    }

    /// The key of a volume's latest backup, or of the one that the server had in this bucket.
    fn backup_key(&self, volume: &FoundVolume) -> Option<String> {
        if let Some(backup) = &volume.backup {
            return Some(backup.key.clone());
        }
        let path = volume.recorded.as_ref()?.strip_prefix(&self.location().to_string())?;
        path.strip_prefix('/').map(str::to_owned)
    }

    /// Downloads and decrypts every blob, and each volume's latest backup. Returns what is wrong.
    pub async fn verify(&self) -> Vec<String> {
        let mut keys: Vec<_> = self.blobs().map(|sha256| self.blob_key(sha256)).collect();
        keys.extend(self.volumes.iter().filter_map(|volume| self.backup_key(volume)));
        keys.dedup();
        let mut problems = Vec::new();
        for key in keys {
            if let Err(problem) = self.bucket.get(&key, |content| io::copy(content, &mut io::sink())).await {
                problems.push(problem);
            }
        }
        for volume in &self.volumes {
            let Some(FoundBackup { base: Some(base), restores_to, .. }) = &volume.backup else { continue };
            if let Err(problem) = self.verify_log(base, *restores_to).await {
                problems.push(format!("backup {base}: {problem}"));
            }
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
        let mut needed = self.index.database_bytes.saturating_mul(2);
        for (sha256, size) in &self.index.blobs {
            if !data_dir.join(files::key(sha256)).exists() {
                needed = needed.saturating_add(*size);
            }
        }
        let existing = data_dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
        let disk = nix::sys::statvfs::statvfs(existing)
            .map_err(|error| format!("{}: {error}", existing.display()))?;
        let free = u64::try_from(u128::from(disk.blocks_available()) * u128::from(disk.fragment_size()))
            .unwrap_or(u64::MAX);
        if free >= needed {
            return Ok(());
        }
        let path = data_dir.display();
        let needed = ByteSize(needed);
        let free = ByteSize(free);
        Err(format!(
            "not enough space for {path}: {needed:.2} is needed and {free:.2} is free; make room, or pass --data-dir"
        ))
    }

    /// Fills a data directory. Returns false if an earlier run has finished that. With `skip_damaged`, a blob that cannot
    /// be read is passed to it and left out.
    pub async fn restore(
        &self,
        data_dir: &Path,
        purpose: Purpose,
        skip_damaged: Option<fn(&str)>,
    ) -> Result<bool, String> {
        let failed = |error: io::Error| format!("cannot write to {}: {error}", data_dir.display());
        let is_repeated = Handover::read(data_dir).is_some_and(|earlier| self.repeats(&earlier, purpose));
        if is_repeated && data_dir.join(DATABASE).exists() {
            return Ok(false);
        }
        if !is_repeated && !is_unused(data_dir) {
            return Err(format!(
                "{} is not empty; stop its server and move it away, or pass another --data-dir",
                data_dir.display()
            ));
        }
        self.check_room(data_dir)?;
        self.begin(data_dir, purpose).map_err(failed)?;
        self.fetch_blobs(data_dir, skip_damaged).await?;
        let staged = data_dir.join(STAGED_DATABASE);
        let key = format!("{}/{}{SUFFIX}", self.series, self.name);
        let path = staged.clone();
        self.bucket.get(&key, move |packed| write_file(&path, &mut zstd::Decoder::new(packed)?)).await?;
        self.mark(&staged, purpose).map_err(describe)?;
        fs::rename(staged, data_dir.join(DATABASE))
            .and_then(|()| File::open(data_dir)?.sync_all())
            .map_err(failed)?;
        Ok(true)
    }

    /// A drill's directory must not pass for a recovery, nor that of one line for the other's.
    fn repeats(&self, earlier: &Handover, purpose: Purpose) -> bool {
        if earlier.key_directory != self.key_directory || earlier.purpose != purpose {
            return false;
        }
        let Some(recovered) = &earlier.predecessor else { return true };
        // The server of that run may have sent a backup of its own since.
        let has_started = earlier.is_taken_over();
        *recovered == self.installation || (has_started && Some(recovered) == self.predecessor.as_ref())
    }

    fn mark(&self, staged: &Path, purpose: Purpose) -> Result<(), StoreError> {
        let database = DatabaseCopy::open(staged)?;
        database.put_setting(ORIGIN, &self.origin)?;
        database.put_setting(store::history::DRILL, &(purpose == Purpose::Drill))?;
        database.mark_restored(clock::wall(), self.index.taken_at)
    }

    async fn fetch_blobs(&self, data_dir: &Path, skip_damaged: Option<fn(&str)>) -> Result<(), String> {
        for sha256 in self.blobs() {
            let path = data_dir.join(files::key(sha256));
            if path.exists() {
                continue;
            }
            let fetched =
                self.bucket.get(&self.blob_key(sha256), move |content| write_file(&path, content)).await;
            let Err(error) = fetched else { continue };
            let Some(report) = skip_damaged else {
                let advice =
                    "try again, or pass --skip-damaged to do without this part of an image or package";
                return Err(format!("{error}; {advice}"));
            };
            report(&error);
        }
        Ok(())
    }

    fn begin(&self, data_dir: &Path, purpose: Purpose) -> io::Result<()> {
        let mut tokens = BTreeMap::new();
        for host in &self.index.hosts {
            let secret = server_base::random::bytes::<32>()?;
            tokens.insert(host.id.clone(), format!("mst_join_{}", hex::encode(secret)));
        }
        let target = match self.location() {
            Location::Bucket(target) => Some(target.clone()),
            Location::Directory(_) => None,
        };
        let predecessor = Some(self.installation.clone());
        Handover {
            key_directory: self.key_directory.clone(),
            predecessor,
            purpose,
            tokens,
            target,
            is_pending: true,
        }
        .write(data_dir)?;
        // Only the owner of a mount point can do this. The server checks the mode again.
        let _ = fs::set_permissions(data_dir, fs::Permissions::from_mode(0o700));
        for name in [STAGED_DATABASE, DATABASE] {
            for suffix in ["-wal", "-shm", "-journal"] {
                let _ = fs::remove_file(data_dir.join(format!("{name}{suffix}")));
            }
        }
        let key = hex::decode(&self.index.master_key).map_err(io::Error::other)?;
        write_file(&data_dir.join("master.key"), &mut key.as_slice())
    }

    /// Each host's name, with the command that puts a new machine in its place.
    pub fn join_commands(&self, data_dir: &Path) -> Option<Vec<(String, String)>> {
        let Index { settings, hosts, ca_pem, .. } = &self.index;
        let url = settings.get("MUSTER_PUBLIC_URL")?;
        let networks = settings.get("MUSTER_NETWORK_RANGE")?.parse().ok()?;
        let agents = hosting::AgentBinaries::new(data_dir, networks);
        let tokens = Handover::read(data_dir)?.tokens;
        let mut commands = Vec::new();
        for host in hosts {
            let Some(token) = tokens.get(&host.id) else { continue };
            let mut command = agents.command(url, ca_pem.as_deref(), token);
            if host.host_access {
                command.push_str(" && /usr/local/bin/muster agent host-access allow");
            }
            commands.push((host.name.clone(), command));
        }
        Some(commands)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backups_that_a_restore_discarded_are_not_checked_in_its_place() {
        let key = |day: u8| format!("shop/db/2027010{day}T000000Z-bak_{day}.tar.zst.age");
        let volume = serde_json::json!({
            "project": "shop", "name": "db", "host": "h1", "latest": format!("s3://bucket/{}", key(1)),
            "restored_at": scan::from_key(&key(3)).unwrap().created_at,
        });
        let objects = [1, 2, 4].map(|day| (key(day), 1)).into();
        let listed = list_backups(&serde_json::from_value(volume).unwrap(), &objects);
        assert_eq!(Vec::from_iter(listed.into_iter().map(|backup| backup.record.key)), [key(4), key(1)]);
    }

    #[tokio::test]
    async fn a_volume_is_shown_with_the_backup_and_the_time_that_it_returns_to() {
        let key = |day: u8| format!("shop/db/2027010{day}T030405Z-bak_{day}.tar.zst.age");
        let listed = [1, 2].map(|day| ListedBackup { record: scan::from_key(&key(day)).unwrap(), size: 1 });
        let bucket =
            Bucket { location: Location::Directory("unused".into()), identities: Default::default() };
        let found = latest_backup(&bucket, &listed).await.unwrap().unwrap();
        assert_eq!([found.time().as_str(), found.id.as_str()], ["2027-01-02T03:04:05Z", "bak_2"]);
    }

    #[test]
    fn the_backup_before_a_file_restore_is_not_shown_as_the_one_to_recover() {
        let volume = serde_json::json!({ "project": "shop", "name": "media", "host": "h1", "latest": "s3://bucket/daily" });
        let volume: IndexedVolume = serde_json::from_value(volume).unwrap();
        let replaced = BackupRecord { is_of_replaced_volume: true, ..BackupRecord::default() };
        assert!(is_set_aside(&volume, &replaced, "later"));
        assert!(!is_set_aside(&volume, &BackupRecord::default(), "later"));
        assert!(!is_set_aside(&volume, &replaced, "daily"), "the server had chosen it");
    }
}
