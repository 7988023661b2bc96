//! The objects of a repository, and where they are kept.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Mutex;
use std::{fmt, io};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;

use crate::lock;

/// Maximum size of an object in bytes. Only the listing of a huge directory makes a pack larger than 24 MiB.
pub const MAX_OBJECT: usize = 128 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Config,
    Key,
    Snapshot,
    Index,
    Pack,
}

impl Kind {
    pub const ALL: [Self; 5] = [Self::Config, Self::Key, Self::Snapshot, Self::Index, Self::Pack];

    /// Its name in restic's layout.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Key => "keys",
            Self::Snapshot => "snapshots",
            Self::Index => "index",
            Self::Pack => "data",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text)
    }

    /// The path of an object in restic's layout.
    pub fn path(self, id: &Id) -> String {
        match self {
            Self::Config => self.as_str().to_owned(),
            Self::Pack => format!("data/{}/{id}", &id.to_string()[..2]),
            _ => format!("{}/{id}", self.as_str()),
        }
    }
}

/// The SHA-256 of an object. The config has the default ID, which is all zeros.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub(crate) rustic_core::Id);

impl Id {
    pub fn of(content: &[u8]) -> Self {
        let mut hasher = Hasher::default();
        hasher.update(content);
        hasher.finish()
    }
}

/// Computes an [`Id`] from an object's parts. Without SHA instructions, AWS-LC is faster than the `sha2` crate.
pub struct Hasher(Context);

impl Default for Hasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hasher").finish_non_exhaustive()
    }
}

impl Hasher {
    pub fn update(&mut self, part: &[u8]) {
        self.0.update(part);
    }

    pub fn finish(self) -> Id {
        let mut hash = [0; 32];
        hash.copy_from_slice(self.0.finish().as_ref());
        Id(rustic_core::Id::new(hash))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.to_hex().as_str())
    }
}

impl FromStr for Id {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let invalid = |_| io::Error::new(io::ErrorKind::InvalidInput, "an object ID must be 64 hex digits");
        text.parse::<rustic_core::Id>().map(Self).map_err(invalid)
    }
}

/// A place for the objects of one repository. Several threads call it at once.
/// Reading a missing object fails with [`io::ErrorKind::NotFound`].
pub trait Storage: Send + Sync + 'static {
    /// Returns each object's ID and size. It is not called for [`Kind::Config`].
    fn list(&self, kind: Kind) -> io::Result<Vec<(Id, u64)>>;

    fn read(&self, kind: Kind, id: &Id) -> io::Result<Bytes>;

    fn read_range(&self, kind: Kind, id: &Id, offset: u64, length: u64) -> io::Result<Bytes>;

    /// Stores an object atomically and durably.
    fn write(&self, kind: Kind, id: &Id, content: Bytes) -> io::Result<()>;

    fn remove(&self, kind: Kind, id: &Id) -> io::Result<()>;
}

/// A storage for tests.
#[derive(Debug, Default)]
pub struct MemoryStorage(Mutex<BTreeMap<(Kind, Id), Bytes>>);

impl Clone for MemoryStorage {
    fn clone(&self) -> Self {
        Self(Mutex::new(lock(&self.0).clone()))
    }
}

impl Storage for MemoryStorage {
    fn list(&self, kind: Kind) -> io::Result<Vec<(Id, u64)>> {
        let objects = lock(&self.0);
        let of_kind = objects.iter().filter(|((own, _), _)| *own == kind);
        Ok(of_kind.map(|((_, id), content)| (*id, content.len() as u64)).collect())
    }

    fn read(&self, kind: Kind, id: &Id) -> io::Result<Bytes> {
        lock(&self.0).get(&(kind, *id)).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn read_range(&self, kind: Kind, id: &Id, offset: u64, length: u64) -> io::Result<Bytes> {
        slice(&self.read(kind, id)?, offset, length).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn write(&self, kind: Kind, id: &Id, content: Bytes) -> io::Result<()> {
        lock(&self.0).insert((kind, *id), content);
        Ok(())
    }

    fn remove(&self, kind: Kind, id: &Id) -> io::Result<()> {
        lock(&self.0).remove(&(kind, *id));
        Ok(())
    }
}

pub(crate) fn slice(content: &Bytes, offset: u64, length: u64) -> Option<Bytes> {
    let start = usize::try_from(offset).ok()?;
    let end = start.checked_add(usize::try_from(length).ok()?)?;
    (end <= content.len()).then(|| content.slice(start..end))
}
