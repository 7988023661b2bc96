//! The attestation settings in the database: one document, so that a chain and its key always change together.

use std::collections::BTreeSet;

use fleet_store::Store;
use serde::{Deserialize, Serialize};
use server_base::secrets::Sealer;
use store::StoreError;
use zeroize::Zeroizing;

use super::keys::{Keys, KeysError};

const SETTING: &str = "attestation";
const SEALED_AS: &str = "attestation-key";
const CORRUPT: &str = "attestation settings";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stored {
    /// Kept while another chain is imported, so that a reset returns to the same trust anchor.
    pub(super) built_in: SealedKeys,
    pub(super) imported: Option<SealedKeys>,
    pub(super) extra_names: BTreeSet<String>,
}

/// [`Keys`] with the private key encrypted, in hex.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SealedKeys {
    pub(super) root: String,
    chain: String,
    key: String,
}

impl SealedKeys {
    pub(super) fn seal(keys: &Keys, sealer: &Sealer) -> Result<Self, KeysError> {
        let key = hex::encode(sealer.seal(SEALED_AS, keys.key.as_bytes())?.ciphertext);
        Ok(Self { root: keys.root.clone(), chain: keys.chain.clone(), key })
    }

    pub(super) fn open(&self, sealer: &Sealer) -> Result<Keys, KeysError> {
        let key = sealer.open_ciphertext(SEALED_AS, hex::decode(&self.key).unwrap_or_default())?;
        let key = Zeroizing::new(String::from_utf8_lossy(&key).into_owned());
        Ok(Keys { root: self.root.clone(), chain: self.chain.clone(), key })
    }
}

impl Stored {
    /// Returns the stored text and its content. The first call creates the built-in root.
    pub(super) async fn load(store: &Store, sealer: &Sealer) -> Result<(String, Self), StoreError> {
        let mut text = store.setting(SETTING).await?;
        if text.is_none() {
            let built_in = Keys::built_in(sealer).and_then(|keys| SealedKeys::seal(&keys, sealer));
            let built_in = built_in.map_err(|_| StoreError::Corrupt(CORRUPT))?;
            // Another server may have stored it meanwhile, and changed it since.
            Self { built_in, imported: None, extra_names: BTreeSet::new() }.replace(store, None).await?;
            text = store.setting(SETTING).await?;
        }
        let text = text.unwrap_or_default();
        let stored = serde_json::from_str(&text).map_err(|_| StoreError::Corrupt(CORRUPT))?;
        Ok((text, stored))
    }

    /// Stores it if the stored text is still `expected`, and returns whether it was.
    pub(super) async fn replace(&self, store: &Store, expected: Option<String>) -> Result<bool, StoreError> {
        store.swap_setting(SETTING, expected, serde_json::json!(self).to_string(), None).await
    }

    /// The keys that sign.
    pub(super) fn active(&self) -> &SealedKeys {
        self.imported.as_ref().unwrap_or(&self.built_in)
    }
}
