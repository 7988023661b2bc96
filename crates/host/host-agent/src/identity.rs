//! The host's identity (JOIN-5): keys and tokens in one owner-only file. It is created before the first request, so
//! that a join with a lost response can be retried (JOIN-8). Only `leave` removes it, never a network or server failure
//! (R7).

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use host_proto::Secret;
use host_proto::id::HostId;
use host_proto::join::{JoinResponse, MeshAddress, RegistryAddress, TrustAnchor};
use serde::{Deserialize, Serialize};
use zeroize::Zeroize as _;

use crate::atomic;

/// File format version.
const FORMAT: u32 = 1;

/// The contents of the identity file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    format: u32,
    /// Random id, generated once.
    pub instance_id: String,
    /// WireGuard private key in base64. Never leaves the host.
    wg_private_key: Secret,
    /// Encryption key of the state cache, in base64. Not derived from a token, since tokens rotate.
    cache_key: Secret,
    /// Absent before the host has joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<Joined>,
}

/// Credentials and settings from the join, as updated by later sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    pub host_id: HostId,
    pub name: String,
    /// The current bearer token.
    pub host_token: Secret,
    /// The token that was current before, which is tried when the server rejects the current one (TOKEN-3).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_token: Option<Secret>,
    /// The secret to present in the next `hello` (R12).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_secret: Option<Secret>,
    /// The WebSocket URL.
    pub connect_url: String,
    /// Trust anchors for the server's certificate.
    pub trust_anchors: Vec<TrustAnchor>,
    pub mesh: MeshAddress,
    /// The control plane's image registry.
    #[serde(default)]
    pub registry: RegistryAddress,
    #[serde(default)]
    pub format: WireFormat,
}

/// The encoding of the host protocol that a server and its host use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WireFormat {
    /// Muster's own.
    #[default]
    Native,
    /// The one that was published with the protocol's specification. It expresses less.
    Published,
}

/// An error from loading, saving or generating the identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file is missing, or the host has not joined.
    #[error(
        "this machine has not joined yet; run the join command from `muster hosts add` or the console. If \
         it has joined and its identity file is not {}, pass --identity", path.display()
    )]
    NotJoined { path: PathBuf },
    /// The file cannot be read or written.
    #[error("the identity file {}", path.display())]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The file is corrupt. It is left unchanged for an operator to inspect.
    #[error("cannot read the identity file {}: {reason} at line {line}", path.display())]
    Corrupt {
        path: PathBuf,
        /// The kind of error; never the file's contents.
        reason: &'static str,
        line: usize,
    },
    /// Written by a newer version.
    #[error("the identity file {} has format {format}, but this version supports {FORMAT}", path.display())]
    Format { path: PathBuf, format: u32 },
    /// The system's random number generator failed.
    #[error("cannot generate random bytes: {0}")]
    Random(String),
}

impl Identity {
    /// Generates a new identity.
    ///
    /// # Errors
    /// If the system's random number generator fails.
    pub fn generate() -> Result<Self, IdentityError> {
        let mut id = random::<16>()?;
        // A version 4 UUID.
        id[6] = id[6] & 0x0f | 0x40;
        id[8] = id[8] & 0x3f | 0x80;
        let (mut wg, mut cache) = (random::<32>()?, random::<32>()?);
        let identity = Self {
            format: FORMAT,
            instance_id: uuid::Uuid::from_bytes(id).to_string(),
            wg_private_key: Secret::new(BASE64_STANDARD.encode(wg)),
            cache_key: Secret::new(BASE64_STANDARD.encode(cache)),
            joined: None,
        };
        wg.zeroize();
        cache.zeroize();
        Ok(identity)
    }

    /// Reads the file; `None` when there is none.
    ///
    /// # Errors
    /// See [`IdentityError`].
    pub fn read(path: &Path) -> Result<Option<Self>, IdentityError> {
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(IdentityError::File { path: path.to_owned(), source }),
        };
        let text = Secret::new(text);
        let identity: Self = serde_json::from_str(text.expose()).map_err(|error| IdentityError::Corrupt {
            path: path.to_owned(),
            reason: if error.is_data() { "a field is missing or has the wrong type" } else { "invalid JSON" },
            line: error.line(),
        })?;
        if identity.format != FORMAT {
            return Err(IdentityError::Format { path: path.to_owned(), format: identity.format });
        }
        // A restore from backup may have changed the permissions.
        let _ = std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600));
        Ok(Some(identity))
    }

    /// Reads the identity of a joined host.
    ///
    /// # Errors
    /// `IdentityError::NotJoined` if it has not joined.
    pub fn read_joined(path: &Path) -> Result<(Self, Joined), IdentityError> {
        let not_joined = || IdentityError::NotJoined { path: path.to_owned() };
        let identity = Self::read(path)?.ok_or_else(not_joined)?;
        let joined = identity.joined.clone().ok_or_else(not_joined)?;
        Ok((identity, joined))
    }

    /// Writes the file durably.
    ///
    /// # Errors
    /// If the write fails. The old file is then still in place.
    pub fn write(&self, path: &Path) -> Result<(), IdentityError> {
        let failed = |source| IdentityError::File { path: path.to_owned(), source };
        let mut text = serde_json::to_vec_pretty(self).map_err(|error| failed(error.into()))?;
        text.push(b'\n');
        let written = atomic::replace(path, &[&text]).map_err(failed);
        text.zeroize();
        written
    }

    /// Returns the WireGuard public key in base64.
    pub fn wg_public_key(&self) -> String {
        let mut bytes = decode_key(&self.wg_private_key);
        let public = x25519_dalek::PublicKey::from(&x25519_dalek::StaticSecret::from(bytes));
        bytes.zeroize();
        BASE64_STANDARD.encode(public.as_bytes())
    }

    /// The key and address for netd's WireGuard interface.
    pub(crate) fn mesh(
        &self,
        joined: &Joined,
        refused_marker: PathBuf,
    ) -> Option<host_drivers::mesh::Identity> {
        let std::net::IpAddr::V4(address) = joined.mesh.ip else { return None };
        Some(host_drivers::mesh::Identity {
            private_key: self.wg_private_key.clone(),
            address,
            port: match joined.format {
                WireFormat::Native => host_proto::mesh::PORT,
                WireFormat::Published => joined.mesh.listen_port,
            },
            refused_marker,
        })
    }

    /// Returns the encryption key of the state cache.
    pub fn cache_key(&self) -> [u8; 32] {
        decode_key(&self.cache_key)
    }

    /// Stores the result of a join.
    pub fn join(&mut self, response: JoinResponse) {
        self.joined = Some(Joined {
            host_id: response.host_id,
            name: response.name,
            host_token: response.host_token,
            previous_token: None,
            session_secret: None,
            connect_url: response.connect_url,
            trust_anchors: response.trust_anchors,
            mesh: response.mesh,
            registry: response.registry,
            format: WireFormat::Native,
        });
    }
}

/// A corrupt key decodes to zeros and decrypts nothing, so the cache is then quarantined.
fn decode_key(text: &Secret) -> [u8; 32] {
    let mut bytes = BASE64_STANDARD.decode(text.expose()).unwrap_or_default();
    let key = bytes.as_slice().try_into().unwrap_or_default();
    bytes.zeroize();
    key
}

fn random<const N: usize>() -> Result<[u8; N], IdentityError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| IdentityError::Random(error.to_string()))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_5_the_identity_is_written_whole_with_mode_0600_and_reads_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etc/agent.json");
        assert_eq!(Identity::read(&path).unwrap(), None);
        assert!(matches!(Identity::read_joined(&path), Err(IdentityError::NotJoined { .. })));
        let identity = Identity::generate().unwrap();
        identity.write(&path).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let loaded = Identity::read(&path).unwrap().unwrap();
        assert_eq!(loaded, identity);
        assert_eq!(loaded.wg_public_key(), identity.wg_public_key());
        assert_ne!(loaded.wg_public_key(), Identity::generate().unwrap().wg_public_key());
        assert!(!format!("{identity:?}").contains(identity.cache_key.expose()));
    }

    #[test]
    fn corrupt_identity_is_left_unchanged_and_not_quoted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.json");
        std::fs::write(&path, "{\"format\": 1,\n\"wg_private_key\": [\"hunter2\"]}").unwrap();
        let error = Identity::read(&path).unwrap_err().to_string();
        assert!(error.contains("line 2") && !error.contains("hunter2"), "{error}");
        assert!(std::fs::read_to_string(&path).unwrap().contains("hunter2"));
    }

    #[test]
    fn public_key_is_a_wireguard_key() {
        let mut identity = Identity::generate().unwrap();
        // RFC 7748, section 6.1.
        let private = "77076d0a7318a57d3c16c17251b26645b25ab8a7e1bb0bd4bc5b4bd7d4bf8c1e";
        let private = hex::decode(&private[..64]).unwrap();
        identity.wg_private_key = Secret::new(BASE64_STANDARD.encode(&private));
        let key = identity.wg_public_key();
        assert_eq!(BASE64_STANDARD.decode(key).unwrap().len(), 32);
    }
}
