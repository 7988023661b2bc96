//! The key file: one line, `muster-key-1 <key id> <64 hexadecimal digits>`, with mode 0600. The id is derived from the
//! key, so corruption is detected and errors can name a wrong key.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use model::text::InvalidText;
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use zeroize::{Zeroize, Zeroizing};

const FORMAT: &str = "muster-key-1";

/// The key that all secrets are sealed with.
pub struct MasterKey {
    id: String,
    bytes: [u8; 32],
}

/// An error loading or creating the master key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The database's key file is missing.
    #[error(
        "the key file {} is missing, but the database has secrets encrypted with key {key_id}; restore \
         the file, or pass it with --key-file",
        path.display()
    )]
    Missing {
        path: PathBuf,
        /// The expected key id.
        key_id: String,
    },
    /// A required key file does not exist.
    #[error(
        "the key file {0} does not exist; copy it from another server, or for a new installation create it \
         with `muster admin generate-key {0}`",
        path.display()
    )]
    NotFound { path: PathBuf },
    /// The file holds a different key from the database's.
    #[error("the key file {} contains key {found}, but the database's secrets are encrypted with key \
         {wanted}", path.display())]
    Mismatch {
        path: PathBuf,
        /// The id of the key in the file.
        found: String,
        /// The expected key id.
        wanted: String,
    },
    /// The file is corrupt or not a key file.
    #[error("the key file {} is corrupt or not a key file", path.display())]
    Corrupt { path: PathBuf },
    #[error("the key file {} is {cause}", path.display())]
    NotText { path: PathBuf, cause: InvalidText },
    /// The path is not a regular file.
    #[error("the key file {} is not a file; pass a file path, such as {}",
        path.display(), path.join("master.key").display())]
    NotAFile { path: PathBuf },
    /// The file is accessible to other users.
    #[error("the key file {} is readable by other users (mode {mode:03o}); run chmod 600 on it",
        path.display())]
    Exposed {
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The file cannot be read or created.
    #[error("cannot {action} the key file {}", path.display())]
    File {
        /// The operation that failed.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl std::fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MasterKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Drop for MasterKey {
    fn drop(&mut self) {
        self.bytes.zeroize();
    }
}

impl MasterKey {
    fn new(bytes: [u8; 32]) -> Self {
        let digest = Sha256::new().chain_update(b"muster key id\0").chain_update(bytes).finalize();
        Self { id: hex::encode(&digest[..8]), bytes }
    }

    /// Generates a random key.
    pub fn generate() -> io::Result<Self> {
        Ok(Self::new(crate::random::bytes()?))
    }

    /// The key id, which is safe to display.
    pub fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn bytes(&self) -> &[u8; 32] {
        &self.bytes
    }

    /// Loads the key with the id `expected`.
    pub fn load(path: &Path, expected: &str) -> Result<Self, KeyError> {
        let missing = || KeyError::Missing { path: path.to_owned(), key_id: expected.to_owned() };
        Self::read(path)?.ok_or_else(missing)?.require(path, expected)
    }

    /// Reads whichever key is in a file.
    pub fn load_existing(path: &Path) -> Result<Self, KeyError> {
        Self::read(path)?.ok_or_else(|| KeyError::NotFound { path: path.to_owned() })
    }

    /// Reads the content of a key file.
    pub fn from_file_content(bytes: &[u8]) -> Option<Self> {
        parse(&Zeroizing::new(model::text::decode(bytes).ok()?))
    }

    /// Returns this key, read from `path`, if it has the id `expected`.
    pub fn require(self, path: &Path, expected: &str) -> Result<Self, KeyError> {
        match self.id == expected {
            true => Ok(self),
            false => Err(KeyError::Mismatch {
                path: path.to_owned(),
                found: self.id.clone(),
                wanted: expected.to_owned(),
            }),
        }
    }

    /// Loads the database's key, or creates one if the database has none yet.
    pub fn load_or_create(path: &Path, sealed_with: Option<&str>) -> Result<Self, KeyError> {
        match sealed_with {
            Some(expected) => Self::load(path, expected),
            None => Self::read(path)?.map_or_else(|| Self::create(path), Ok),
        }
    }

    fn read(path: &Path) -> Result<Option<Self>, KeyError> {
        let io_error = |source| KeyError::File { action: "read", path: path.to_owned(), source };
        let mode = match fs::metadata(path) {
            Ok(metadata) if !metadata.is_file() => return Err(KeyError::NotAFile { path: path.to_owned() }),
            Ok(metadata) => metadata.mode() & 0o777,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_error(error)),
        };
        if mode & 0o077 != 0 {
            return Err(KeyError::Exposed { path: path.to_owned(), mode });
        }
        let bytes = Zeroizing::new(fs::read(path).map_err(io_error)?);
        let text = model::text::decode(&bytes).map(Zeroizing::new);
        let text = text.map_err(|cause| KeyError::NotText { path: path.to_owned(), cause })?;
        parse(&text).map(Some).ok_or_else(|| KeyError::Corrupt { path: path.to_owned() })
    }

    /// Creates the key file atomically: a partial file left by a crash or a full disk would block every later start.
    fn create(path: &Path) -> Result<Self, KeyError> {
        let io_error = |source| KeyError::File { action: "make", path: path.to_owned(), source };
        let key = Self::generate().map_err(io_error)?;
        let mut digits = hex::encode(key.bytes);
        let line = Zeroizing::new(format!("{FORMAT} {} {digits}\n", key.id));
        digits.zeroize();
        let absolute = std::path::absolute(path).map_err(io_error)?;
        let directory = absolute.parent().unwrap_or(&absolute);
        // A temporary file has mode 0600.
        let mut file = NamedTempFile::new_in(directory).map_err(io_error)?;
        file.write_all(line.as_bytes()).and_then(|()| file.as_file().sync_all()).map_err(io_error)?;
        // Another process may have created a key in the meantime.
        file.persist_noclobber(path).map_err(|error| io_error(error.error))?;
        // Losing the key in a power failure would lose every secret.
        fs::File::open(directory).and_then(|directory| directory.sync_all()).map_err(io_error)?;
        Ok(key)
    }
}

fn parse(text: &str) -> Option<MasterKey> {
    let mut fields = text.split_ascii_whitespace();
    let (format, id, digits) = (fields.next()?, fields.next()?, fields.next()?);
    let mut bytes = [0; 32];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    let key = MasterKey::new(bytes);
    bytes.zeroize();
    (format == FORMAT && fields.next().is_none() && key.id == id).then_some(key)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn key_is_created_once_with_mode_0600_and_reloaded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master.key");
        let created = MasterKey::load_or_create(&path, None).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        let read = MasterKey::load_or_create(&path, Some(created.id())).unwrap();
        assert_eq!((read.id(), read.bytes()), (created.id(), created.bytes()));
        assert!(!format!("{created:?}").contains(&hex::encode(created.bytes)[..16]));
    }

    #[test]
    fn creation_replaces_no_key_and_leaves_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master.key");
        let created = MasterKey::create(&path).unwrap();
        assert!(matches!(MasterKey::create(&path), Err(KeyError::File { .. })));
        assert_eq!(MasterKey::load_or_create(&path, Some(created.id())).unwrap().bytes(), created.bytes());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn key_saved_as_utf16_needs_its_byte_order_mark() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master.key");
        let created = MasterKey::load_or_create(&path, None).unwrap();
        let text = format!("\u{feff}{}", fs::read_to_string(&path).unwrap());
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&path, &utf16).unwrap();
        assert_eq!(MasterKey::load_or_create(&path, None).unwrap().bytes(), created.bytes());
        fs::write(&path, &utf16[2..]).unwrap();
        let error = MasterKey::load_or_create(&path, None).unwrap_err().to_string();
        assert!(error.contains("UTF-16 without a byte order mark"), "{error}");
    }

    #[test]
    fn errors_name_missing_or_wrong_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master.key");
        let missing = MasterKey::load_or_create(&path, Some("abc")).unwrap_err().to_string();
        assert!(missing.contains("is missing") && missing.contains("abc") && missing.contains("--key-file"));
        MasterKey::load_or_create(&path, None).unwrap();
        let other = MasterKey::load_or_create(&path, Some("abc")).unwrap_err();
        assert!(matches!(other, KeyError::Mismatch { .. }), "{other}");
    }

    #[test]
    fn rejects_directory_regardless_of_permissions() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let text = MasterKey::load_or_create(dir.path(), None).unwrap_err().to_string();
        assert!(
            text.contains("is not a file") && text.contains("/master.key") && !text.contains("chmod"),
            "{text}"
        );
    }

    #[test]
    fn rejects_corrupt_or_exposed_key_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("master.key");
        MasterKey::load_or_create(&path, None).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replace("muster-key-1 ", "muster-key-1 0")).unwrap();
        assert!(matches!(MasterKey::load_or_create(&path, None), Err(KeyError::Corrupt { .. })));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(MasterKey::load_or_create(&path, None), Err(KeyError::Exposed { mode: 0o644, .. })));
    }
}
