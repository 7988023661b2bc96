//! The server's backups at the off-site target or in a directory, under `muster.server/KEY/INSTALLATION/`. A backup,
//! `TIME.db.zst.age`, is the database after an [`Index`] in a skippable frame. Images and packages are stored once, as
//! `blobs/SHA256.age`.
//!
//! A server deletes only in its own installation's directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use age::x25519::Identity;
use futures_util::StreamExt;
use host_proto::id::{DataSetId, HostId};
use host_proto::records::server_backups::DIRECTORY;
use hosting_api::volumes::SetBackupTarget;
use model::WallTime;
use serde::{Deserialize, Serialize};
use server_base::blobs::s3::{Chunks, Object, describe};
use sha2::{Digest, Sha256};
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};

use crate::volumes::installation::Installation;
use crate::volumes::{target, transfer};

/// No project has this name in a key.
pub(super) const ROOT: &str = "muster.server";
pub(super) const SUFFIX: &str = ".db.zst.age";
const MAGIC: [u8; 4] = 0x184D_2A5C_u32.to_le_bytes();
const MAX_INDEX_BYTES: u32 = 64 << 20;

/// What can be known of a backup without its database. A new field needs a default.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Index {
    pub(super) taken_at: WallTime,
    pub(super) installation: Option<Installation>,
    /// When that installation first listed the bucket.
    pub(super) began_at: Option<WallTime>,
    pub(super) version: String,
    /// The bytes of the master key's file, in hexadecimal.
    pub(super) master_key: String,
    pub(super) settings: BTreeMap<String, String>,
    pub(super) ca_pem: Option<String>,
    pub(super) database_bytes: u64,
    /// Sizes by SHA-256.
    pub(super) blobs: BTreeMap<String, u64>,
    pub(super) hosts: Vec<IndexedHost>,
    pub(super) volumes: Vec<IndexedVolume>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct IndexedHost {
    pub(super) id: HostId,
    pub(super) name: String,
    pub(super) host_access: bool,
    #[serde(default)]
    pub(super) labels: model::Labels,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct IndexedVolume {
    pub(super) project: String,
    pub(super) name: String,
    pub(super) host: String,
    pub(super) data_set: Option<DataSetId>,
    /// The location of its latest backup in any bucket.
    pub(super) latest: Option<String>,
    /// When it returned to that backup, which discarded those in between.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) restored_at: Option<WallTime>,
}

impl Index {
    pub(super) fn frame(&self) -> io::Result<Vec<u8>> {
        let json = serde_json::to_vec(self)?;
        let size = u32::try_from(json.len()).map_err(io::Error::other)?;
        Ok([&MAGIC[..], &size.to_le_bytes(), &json].concat())
    }

    pub(super) fn read(backup: &mut dyn Read) -> io::Result<Self> {
        let mut magic = [0; 4];
        let mut size = [0; 4];
        let mut json = Vec::new();
        backup.read_exact(&mut magic)?;
        backup.read_exact(&mut size)?;
        backup.take(u32::from_le_bytes(size).min(MAX_INDEX_BYTES).into()).read_to_end(&mut json)?;
        let index = serde_json::from_slice(&json).ok().filter(|_| magic == MAGIC);
        index.ok_or_else(|| io::Error::other("it has an unknown format; use a newer version of muster"))
    }
}

/// The directory of all installations that this key opens.
pub(super) fn key_directory(identity: &Identity) -> String {
    format!("{ROOT}/{:.16}", hex::encode(Sha256::digest(identity.to_public().to_string())))
}

pub(super) fn blob_name(sha256: &str) -> String {
    format!("blobs/{sha256}.age")
}

/// Where a server's backups are.
#[derive(Debug, Clone)]
pub enum Location {
    Bucket(SetBackupTarget),
    /// `server-backups` of the server or a host, or a copy of it.
    Directory(PathBuf),
}

impl From<SetBackupTarget> for Location {
    fn from(target: SetBackupTarget) -> Self {
        Self::Bucket(target)
    }
}

impl Location {
    /// The backups in a directory, or in its `server-backups`.
    pub fn find_in(directory: &Path) -> Option<Self> {
        let candidates = [directory.to_owned(), directory.join(DIRECTORY)];
        candidates.into_iter().find(|path| path.join(ROOT).is_dir()).map(Self::Directory)
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bucket(target) => f.write_str(&target.location),
            Self::Directory(path) => write!(f, "{}", path.display()),
        }
    }
}

/// The sizes of the files below a directory, by `prefix` and their relative path. Blocks.
fn list_files(directory: &Path, prefix: &str) -> io::Result<BTreeMap<String, u64>> {
    let mut files = BTreeMap::new();
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let key = format!("{prefix}{}", entry.file_name().to_string_lossy());
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            files.extend(list_files(&entry.path(), &format!("{key}/"))?);
        } else {
            files.insert(key, metadata.len());
        }
    }
    Ok(files)
}

pub(super) async fn read_file(path: &Path) -> io::Result<Chunks> {
    Ok(ReaderStream::with_capacity(tokio::fs::File::open(path).await?, 256 << 10).boxed())
}

/// A location, with the keys of its objects.
pub(super) struct Bucket {
    pub(super) location: Location,
    /// The first one encrypts.
    pub(super) identities: Vec<Identity>,
}

impl Bucket {
    pub(super) fn object(&self, key: &str) -> Result<Object, String> {
        match &self.location {
            Location::Bucket(target) => target::object(target, key),
            Location::Directory(_) => Err(format!("{} is not a bucket", self.location)),
        }
    }

    /// Sizes by key, relative to `directory`.
    pub(super) async fn list(&self, directory: &str) -> Result<BTreeMap<String, u64>, String> {
        let listed = if let Location::Directory(root) = &self.location {
            let path = root.join(directory);
            server_base::tasks::blocking(move || list_files(&path, "")).await.map_err(describe)?
        } else {
            let objects = self.object(directory)?.list_except(crate::volumes::UNLISTED).await;
            objects.map(BTreeMap::from_iter)
        };
        listed.map_err(|error| format!("cannot list {}: {error}", self.location))
    }

    /// Encrypts `prefix` and `content`. For a bucket, they pass through a file in `scratch`, and are read back.
    pub(super) async fn put(
        &self,
        key: &str,
        prefix: Vec<u8>,
        content: Chunks,
        scratch: &Path,
    ) -> Result<(), String> {
        let recipient = self.identities.first().ok_or("there is no key")?.to_public();
        if let Location::Directory(root) = &self.location {
            let path = root.join(key);
            let written = tokio::task::spawn_blocking(move || {
                let directory = path.parent().unwrap_or(&path);
                transfer::encrypt(&prefix, content, &recipient, directory)?.0.persist(&path)?;
                File::open(directory)?.sync_all()
            });
            return written.await.map_err(describe)?.map_err(describe);
        }
        let scratch = scratch.to_owned();
        let encrypted =
            tokio::task::spawn_blocking(move || transfer::encrypt(&prefix, content, &recipient, &scratch));
        let (file, expected) = encrypted.await.map_err(describe)?.map_err(describe)?;
        let object = self.object(key)?;
        object.write(file.path()).await.map_err(describe)?;
        let verified = match object.read(None).await {
            Ok(stored) => transfer::verify(stored, &expected).await.map_err(|error| error.to_string()),
            Err(error) => Err(describe(error)),
        };
        if verified.is_err() {
            let _ = object.delete().await;
        }
        verified
    }

    /// Passes an object's decrypted content to `consume`, on a blocking thread. What it reads is authenticated.
    pub(super) async fn get<T: Send + 'static>(
        &self,
        key: &str,
        consume: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let identities = self.identities.clone();
        let read = async {
            let chunks = match &self.location {
                Location::Bucket(_) => self.object(key).map_err(io::Error::other)?.read(None).await?,
                Location::Directory(root) => read_file(&root.join(key)).await?,
            };
            tokio::task::spawn_blocking(move || {
                consume(&mut transfer::decrypt(SyncIoBridge::new(StreamReader::new(chunks)), &identities)?)
            })
            .await?
        };
        let location = &self.location;
        read.await.map_err(|error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => format!("{location}/{key} is missing"),
            io::ErrorKind::StorageFull => format!("the disk has no room for {location}/{key}"),
            _ => format!("{location}/{key} is damaged or cannot be read: {error}"),
        })
    }
}
