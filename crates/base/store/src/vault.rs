//! Seals and opens stored values through a `Cipher`. The store never holds the key.

use std::sync::{Arc, OnceLock};

use crate::error::StoreError;
use crate::secrets::SealedSecret;
use crate::sql::Row;

/// Seals and opens with the master key. The name is authenticated with the text.
pub trait Cipher: Send + Sync {
    /// `None` if encryption fails.
    fn seal(&self, name: &str, text: &[u8]) -> Option<SealedSecret>;
    /// `None` for a wrong key or name, or corrupt ciphertext.
    fn open(&self, name: &str, sealed: &SealedSecret) -> Option<Vec<u8>>;
}

/// The store's cipher, once it has one.
#[derive(Clone, Default)]
pub struct Vault(Arc<OnceLock<Box<dyn Cipher>>>);

impl Vault {
    /// Only the first call has an effect.
    pub fn set_cipher(&self, cipher: impl Cipher + 'static) {
        self.0.get_or_init(|| Box::new(cipher));
    }

    pub fn has_cipher(&self) -> bool {
        self.0.get().is_some()
    }

    pub fn seal(&self, name: &str, text: &str) -> Result<SealedSecret, StoreError> {
        self.0
            .get()
            .and_then(|it| it.seal(name, text.as_bytes()))
            .ok_or(StoreError::Missing("the master key"))
    }

    /// Opens the key ID at `column` and the ciphertext after it.
    pub fn open(&self, name: &str, row: &Row<'_>, column: usize) -> Result<String, StoreError> {
        let sealed = SealedSecret { key_id: row.get(column)?, ciphertext: row.get(column + 1)? };
        let bytes = self.0.get().and_then(|it| it.open(name, &sealed));
        bytes.and_then(|it| String::from_utf8(it).ok()).ok_or(StoreError::Corrupt("encrypted project value"))
    }
}
