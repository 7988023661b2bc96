//! Sealing: XChaCha20-Poly1305 with a random nonce. The secret's name and the key id are associated data, so a
//! ciphertext moved to another name fails to decrypt.

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{Key, XChaCha20Poly1305, XNonce};
use sha2::{Digest, Sha256};
use store::SealedSecret;
use zeroize::Zeroizing;

use super::key::MasterKey;

/// Length of the nonce that prefixes a ciphertext.
const NONCE_LEN: usize = 24;

/// Encrypts and decrypts secrets with one key.
#[derive(Clone)]
pub struct Sealer {
    key_id: String,
    cipher: XChaCha20Poly1305,
    fingerprint_key: Zeroizing<[u8; 32]>,
}

/// An error sealing or opening a secret.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// The secret was sealed with a different key.
    #[error("the secret {name} is encrypted with key {key_id}, which this server does not have")]
    WrongKey { name: String, key_id: String },
    /// The ciphertext was modified, or belongs to another name.
    #[error("the secret {0} is corrupt")]
    Corrupt(String),
    /// The system RNG failed.
    #[error("the system random number generator failed")]
    Random(#[source] std::io::Error),
}

impl std::fmt::Debug for Sealer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sealer").field("key_id", &self.key_id).finish_non_exhaustive()
    }
}

impl Sealer {
    pub fn new(key: &MasterKey) -> Self {
        let cipher = XChaCha20Poly1305::new(&Key::from(*key.bytes()));
        let mut hasher = Sha256::new();
        hasher.update(b"muster fingerprint 1\0");
        hasher.update(key.bytes());
        let fingerprint_key = Zeroizing::new(hasher.finalize().into());
        Self { key_id: key.id().to_owned(), cipher, fingerprint_key }
    }

    /// Encrypts plaintext under a name.
    pub fn seal(&self, name: &str, plaintext: &[u8]) -> Result<SealedSecret, SealError> {
        let nonce = crate::random::bytes::<NONCE_LEN>().map_err(SealError::Random)?;
        let payload = Payload { msg: plaintext, aad: &self.associated_data(name) };
        let sealed = self
            .cipher
            .encrypt(&XNonce::from(nonce), payload)
            .map_err(|_| SealError::Corrupt(name.to_owned()))?;
        let mut ciphertext = nonce.to_vec();
        ciphertext.extend_from_slice(&sealed);
        Ok(SealedSecret { key_id: self.key_id.clone(), ciphertext })
    }

    /// Decrypts a secret that was sealed under this name.
    pub fn open(&self, name: &str, sealed: &SealedSecret) -> Result<Zeroizing<Vec<u8>>, SealError> {
        if sealed.key_id != self.key_id {
            return Err(SealError::WrongKey { name: name.to_owned(), key_id: sealed.key_id.clone() });
        }
        let corrupt = || SealError::Corrupt(name.to_owned());
        let (nonce, ciphertext) = sealed.ciphertext.split_first_chunk::<NONCE_LEN>().ok_or_else(corrupt)?;
        let payload = Payload { msg: ciphertext, aad: &self.associated_data(name) };
        let plaintext = self.cipher.decrypt(&XNonce::from(*nonce), payload).map_err(|_| corrupt())?;
        Ok(Zeroizing::new(plaintext))
    }

    /// Like `open`, for a bare ciphertext that was sealed with this sealer's key.
    pub fn open_ciphertext(&self, name: &str, ciphertext: Vec<u8>) -> Result<Zeroizing<Vec<u8>>, SealError> {
        self.open(name, &SealedSecret { key_id: self.key_id.clone(), ciphertext })
    }

    /// Computes a keyed hash of `plaintext` under `name`. It allows equality checks without storing the plaintext, and
    /// short values cannot be guessed from it.
    pub fn fingerprint(&self, name: &str, plaintext: &[u8]) -> [u8; 32] {
        let mut hasher = Sha256::new();
        hasher.update(self.fingerprint_key.as_slice());
        hasher.update(u64::try_from(name.len()).unwrap_or(u64::MAX).to_le_bytes());
        hasher.update(name.as_bytes());
        hasher.update(plaintext);
        // Hash again to prevent length extension.
        Sha256::digest(hasher.finalize()).into()
    }

    fn associated_data(&self, name: &str) -> Vec<u8> {
        format!("muster secret 1\0{}\0{name}", self.key_id).into_bytes()
    }
}

impl store::vault::Cipher for Sealer {
    fn seal(&self, name: &str, plaintext: &[u8]) -> Option<SealedSecret> {
        Self::seal(self, name, plaintext).ok()
    }

    fn open(&self, name: &str, sealed: &SealedSecret) -> Option<Vec<u8>> {
        Self::open(self, name, sealed).ok().map(|it| it.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opening_requires_same_name_key_and_ciphertext() {
        let sealer = Sealer::new(&MasterKey::generate().unwrap());
        let sealed = sealer.seal("a", b"text").unwrap();
        assert_eq!(sealer.open("a", &sealed).unwrap().as_slice(), b"text");
        assert!(matches!(sealer.open("b", &sealed), Err(SealError::Corrupt(_))));
        let mut changed = sealed.clone();
        let mut bytes = changed.ciphertext.clone();
        if let Some(last) = bytes.last_mut() {
            *last ^= 1;
        }
        changed.ciphertext = bytes;
        assert!(matches!(sealer.open("a", &changed), Err(SealError::Corrupt(_))));
        let other = Sealer::new(&MasterKey::generate().unwrap());
        assert!(matches!(other.open("a", &sealed), Err(SealError::WrongKey { .. })));
        let short = SealedSecret { key_id: sealed.key_id.clone(), ciphertext: vec![1; 5] };
        assert!(matches!(sealer.open("a", &short), Err(SealError::Corrupt(_))));
    }
}
