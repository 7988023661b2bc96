//! A repository's master key, and the key file through which `restic` gets it from a password.

use std::num::NonZeroU32;
use std::{fmt, io};

use aes256ctr_poly1305aes::Aes256CtrPoly1305Aes;
use aes256ctr_poly1305aes::aead::Aead as _;
use rustic_core::Credentials;
use rustic_core::repofile::{KeyFile, MasterKey};

use crate::MAX_OBJECT;

/// Bounds the memory that a forged index can claim for a blob.
const MAX_BLOB: usize = 2 * MAX_OBJECT;
/// scrypt's cost. The password is a random key, so it needs no stretching. The library's own takes 128 MiB.
const SCRYPT_COST: u32 = 1024;

/// The AES-256 key, and then the two halves of the Poly1305-AES key.
#[derive(Clone)]
pub struct Key([u8; 64]);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(…)")
    }
}

impl Key {
    pub fn from_bytes(bytes: [u8; 64]) -> Self {
        Self(bytes)
    }

    pub fn from_hex(text: &str) -> io::Result<Self> {
        let mut bytes = [0; 64];
        let invalid =
            |_| io::Error::new(io::ErrorKind::InvalidInput, "a repository key must be 128 hex digits");
        hex::decode_to_slice(text, &mut bytes).map_err(invalid)?;
        Ok(Self(bytes))
    }

    pub fn to_hex(&self) -> String {
        hex::encode(self.0)
    }

    fn master_key(&self) -> MasterKey {
        let mut key = MasterKey::new();
        key.encrypt = self.0[..32].to_vec();
        key.mac.k = self.0[32..48].to_vec();
        key.mac.r = self.0[48..].to_vec();
        key
    }

    pub(crate) fn credentials(&self) -> Credentials {
        Credentials::Masterkey(self.master_key())
    }

    /// The content of a blob, which starts with its nonce. The index has a length for it if it is compressed.
    pub(crate) fn open_blob(
        &self,
        sealed: &[u8],
        uncompressed_length: Option<NonZeroU32>,
    ) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk::<16>()?;
        let plain = Aes256CtrPoly1305Aes::new(&self.0.into()).decrypt(&(*nonce).into(), rest).ok()?;
        let Some(length) = uncompressed_length else { return Some(plain) };
        let length = usize::try_from(length.get()).ok().filter(|length| *length <= MAX_BLOB)?;
        zstd::bulk::decompress(&plain, length).ok().filter(|content| content.len() == length)
    }

    /// Returns a key file that `password` opens.
    pub(crate) fn key_file(&self, password: &str) -> io::Result<Vec<u8>> {
        let mut file = KeyFile {
            hostname: None,
            username: None,
            created: None,
            kdf: "scrypt".to_owned(),
            n: SCRYPT_COST,
            r: 8,
            p: 1,
            data: Vec::new(),
            salt: random::<64>()?.to_vec(),
        };
        let derived = file.kdf_key(&password).map_err(|error| io::Error::other(error.display_log()))?;
        let (encrypt, k, r) = derived.to_keys();
        let mut wrapping = [0_u8; 64];
        wrapping.copy_from_slice(&[encrypt, k, r].concat());
        let nonce = random::<16>()?;
        let plain = serde_json::to_vec(&self.master_key())?;
        let sealed = Aes256CtrPoly1305Aes::new(&wrapping.into())
            .encrypt(&nonce.into(), plain.as_slice())
            .map_err(|_| io::Error::other("cannot encrypt the repository's key"))?;
        file.data = [nonce.to_vec(), sealed].concat();
        Ok(serde_json::to_vec(&file)?)
    }
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| io::Error::other("cannot get random bytes"))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blob_opens_only_with_its_true_length() {
        let key = Key::from_bytes([1; 64]);
        let nonce = [2_u8; 16];
        let compressed = zstd::encode_all(&b"content"[..], 0).unwrap();
        let cipher = Aes256CtrPoly1305Aes::new(&key.0.into());
        let sealed = [nonce.to_vec(), cipher.encrypt(&nonce.into(), compressed.as_slice()).unwrap()].concat();
        assert_eq!(key.open_blob(&sealed, NonZeroU32::new(7)), Some(b"content".to_vec()));
        for length in [6, 8, u32::MAX] {
            assert_eq!(key.open_blob(&sealed, NonZeroU32::new(length)), None, "{length}");
        }
        assert_eq!(key.open_blob(&sealed, None), Some(compressed));
    }

    #[test]
    fn only_its_password_opens_a_key_file() {
        let key = Key::from_bytes(random().unwrap());
        let file: KeyFile = serde_json::from_slice(&key.key_file("right").unwrap()).unwrap();
        let (encrypt, k, r) = file.key_from_password(&"right").unwrap().to_keys();
        assert_eq!(hex::encode([encrypt, k, r].concat()), key.to_hex());
        assert!(file.key_from_password(&"wrong").is_err());
    }
}
