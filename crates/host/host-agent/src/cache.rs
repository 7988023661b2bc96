//! On-disk cache of the desired state (STATE-3), so that a host can boot without its control plane. It is encrypted
//! because it holds secrets. The host id and age are authenticated, so a swapped file is detected. An unreadable cache
//! is quarantined and never applied (STATE-12).
//!
//! Format: `MSTCACHE`, header length (u32, big-endian), JSON header, nonce (24 bytes), ciphertext. Everything before
//! the nonce is associated data for XChaCha20-Poly1305.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use host_proto::DesiredState;
use host_proto::id::HostId;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroize as _;

use crate::atomic;

const MAGIC: &[u8; 8] = b"MSTCACHE";
const FORMAT: u32 = 1;
const NONCE_LEN: usize = 24;
/// Maximum header size in bytes.
const MAX_HEADER: usize = 4096;

/// The desired state cache of one host.
#[derive(Clone)]
pub struct Cache {
    path: PathBuf,
    host: HostId,
    key: [u8; 32],
}

/// The contents of the cache.
#[derive(Debug, Clone, PartialEq)]
pub struct Cached {
    pub state: DesiredState,
    /// Whether the host is adopting (R32).
    pub adopting: bool,
    /// The unclaimed resources that keep running during adoption.
    pub unclaimed: Option<DesiredState>,
    /// Age by the wall clock; zero if the clock went backwards.
    pub age: Duration,
}

#[derive(Debug, Serialize, Deserialize)]
struct Header {
    format: u32,
    host_id: String,
    key_id: String,
    epoch: String,
    generation: u64,
    adopting: bool,
    saved_at_s: u64,
}

/// The encrypted payload. Older agents ignore `unclaimed`.
#[derive(Serialize)]
struct Contents<'a> {
    #[serde(flatten)]
    state: &'a DesiredState,
    #[serde(skip_serializing_if = "Option::is_none")]
    unclaimed: Option<&'a DesiredState>,
}

/// The `unclaimed` part of the payload.
#[derive(Deserialize)]
struct UnclaimedPart {
    #[serde(default)]
    unclaimed: Option<DesiredState>,
}

/// Why a cache file was quarantined.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCache {
    /// Not a cache file, truncated or modified.
    #[error("it is corrupt: {0}")]
    Corrupt(&'static str),
    /// Belongs to another host.
    #[error("it belongs to another host, {0}")]
    Foreign(String),
    /// Encrypted with the key of an earlier identity.
    #[error("it was encrypted with a key that this host no longer has")]
    OtherKey,
    /// Written by a newer version.
    #[error("it has format {0}, but this version supports {FORMAT}")]
    Format(u32),
}

/// An error from loading or saving the cache.
#[derive(Debug, thiserror::Error)]
pub enum CacheError {
    /// The file is unusable and was moved aside.
    #[error("cannot use the desired state cache {}: {reason}; moved it to {}", path.display(), moved_to.display())]
    Quarantined {
        path: PathBuf,
        /// The file's new path.
        moved_to: PathBuf,
        reason: InvalidCache,
    },
    /// An I/O error.
    #[error("the desired state cache {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

impl Cache {
    pub fn new(path: impl Into<PathBuf>, host: HostId, key: [u8; 32]) -> Self {
        Self { path: path.into(), host, key }
    }

    /// Durably replaces the cached state.
    ///
    /// # Errors
    /// If the write fails. The previous state is then still in place.
    pub fn save(
        &self,
        state: &DesiredState,
        adopting: bool,
        unclaimed: Option<&DesiredState>,
    ) -> Result<(), CacheError> {
        let failed = |source| CacheError::Io { path: self.path.clone(), source };
        let header = Header {
            format: FORMAT,
            host_id: self.host.to_string(),
            key_id: self.key_id(),
            epoch: state.epoch.clone(),
            generation: state.generation,
            adopting,
            saved_at_s: now_s(),
        };
        let head = encode_header(&header).map_err(failed)?;
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce).map_err(|error| failed(io::Error::other(error.to_string())))?;
        let mut plaintext =
            serde_json::to_vec(&Contents { state, unclaimed }).map_err(|error| failed(error.into()))?;
        let ciphertext = self.cipher().encrypt(&XNonce::from(nonce), Payload { msg: &plaintext, aad: &head });
        plaintext.zeroize();
        let ciphertext = ciphertext.map_err(|_| failed(io::Error::other("too large to encrypt")))?;
        atomic::replace(&self.path, &[&head, &nonce, &ciphertext]).map_err(failed)
    }

    /// Loads the cached state, or `None` if there is none.
    ///
    /// # Errors
    /// `CacheError::Quarantined` if it is unusable. The file is then renamed and nothing is applied.
    pub fn load(&self) -> Result<Option<Cached>, CacheError> {
        let failed = |source| CacheError::Io { path: self.path.clone(), source };
        let bytes = match std::fs::read(&self.path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed(error)),
        };
        match self.decrypt(&bytes) {
            Ok(cached) => Ok(Some(cached)),
            Err(reason) => {
                let moved_to = self.path.with_extension("cache.bad");
                std::fs::rename(&self.path, &moved_to).map_err(failed)?;
                Err(CacheError::Quarantined { path: self.path.clone(), moved_to, reason })
            }
        }
    }

    /// Removes the cache and any quarantined copy.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn remove(&self) -> io::Result<()> {
        remove(&self.path)?;
        remove(&self.path.with_extension("cache.bad"))
    }

    fn decrypt(&self, bytes: &[u8]) -> Result<Cached, InvalidCache> {
        let (header, head, rest) = split(bytes)?;
        if header.format != FORMAT {
            return Err(InvalidCache::Format(header.format));
        }
        if header.host_id != self.host.as_str() {
            return Err(InvalidCache::Foreign(header.host_id));
        }
        if header.key_id != self.key_id() {
            return Err(InvalidCache::OtherKey);
        }
        let (nonce, ciphertext) =
            rest.split_at_checked(NONCE_LEN).ok_or(InvalidCache::Corrupt("unexpected end of data"))?;
        let nonce: [u8; NONCE_LEN] =
            nonce.try_into().map_err(|_| InvalidCache::Corrupt("unexpected end of data"))?;
        let mut plaintext = self
            .cipher()
            .decrypt(&XNonce::from(nonce), Payload { msg: ciphertext, aad: head })
            .map_err(|_| InvalidCache::Corrupt("truncated or modified"))?;
        let parsed: Result<(DesiredState, UnclaimedPart), _> = serde_json::from_slice(&plaintext)
            .and_then(|state| Ok((state, serde_json::from_slice::<UnclaimedPart>(&plaintext)?)));
        plaintext.zeroize();
        let (state, unclaimed_part) = parsed.map_err(|_| InvalidCache::Corrupt("invalid desired state"))?;
        if (&state.epoch, state.generation) != (&header.epoch, header.generation) {
            return Err(InvalidCache::Corrupt("the header does not match the state"));
        }
        let age = Duration::from_secs(now_s().saturating_sub(header.saved_at_s));
        Ok(Cached { state, adopting: header.adopting, unclaimed: unclaimed_part.unclaimed, age })
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(&self.key.into())
    }

    /// Returns a fingerprint that identifies the key without revealing it.
    fn key_id(&self) -> String {
        hex::encode(&Sha256::digest(self.key)[..8])
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

fn encode_header(header: &Header) -> io::Result<Vec<u8>> {
    let json = serde_json::to_vec(header)?;
    let length = u32::try_from(json.len()).map_err(io::Error::other)?;
    Ok([MAGIC.as_slice(), &length.to_be_bytes(), &json].concat())
}

fn split(bytes: &[u8]) -> Result<(Header, &[u8], &[u8]), InvalidCache> {
    let rest = bytes.strip_prefix(MAGIC).ok_or(InvalidCache::Corrupt("unrecognized file format"))?;
    let (length, rest) =
        rest.split_first_chunk::<4>().ok_or(InvalidCache::Corrupt("unexpected end of data"))?;
    let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
    if length > MAX_HEADER {
        return Err(InvalidCache::Corrupt("header too long"));
    }
    let json = rest.get(..length).ok_or(InvalidCache::Corrupt("unexpected end of data"))?;
    let header = serde_json::from_slice(json).map_err(|_| InvalidCache::Corrupt("invalid header"))?;
    let (head, rest) = bytes.split_at(MAGIC.len() + 4 + length);
    Ok((header, head, rest))
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map(|since| since.as_secs()).unwrap_or_default()
}

fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
