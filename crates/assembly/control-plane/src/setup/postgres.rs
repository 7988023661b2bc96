//! Preflight checks for joining a PostgreSQL cluster. A server that fails them has changed nothing.

use fleet_store::Store;
use server_base::secrets::MasterKey;
use store::OpenOptions;

use super::{KEY_ID, SetupError, blocking};
use crate::config::{Config, DatabaseUrl};
use crate::installation::{self, LocateError, POSTGRES_MARKER};

/// Loads the key and checks it against the database. In an empty database, the first server's key wins.
pub(super) async fn check(config: &Config, url: &DatabaseUrl) -> Result<MasterKey, SetupError> {
    let key = MasterKey::load_existing(&config.key_file)?;
    let (storage, database_url) = (config.storage(), url.clone());
    let marker = config.data_dir.join(POSTGRES_MARKER);
    let was_used = std::fs::read_to_string(&marker).is_ok_and(|location| location.trim() == url.to_string());
    if (was_used || storage.database().exists())
        && blocking(move || installation::is_empty(&database_url)).await??
    {
        if !storage.database().exists() {
            return Err(SetupError::DatabaseLost { location: url.to_string(), trace: marker });
        }
        return Err(LocateError::NotMigrated {
            data_dir: config.data_dir.clone(),
            location: url.to_string(),
        }
        .into());
    }
    let options = storage.options(OpenOptions::administer(storage.database(), config.version.clone()));
    let store = blocking(move || Store::open(options, server_base::clock::wall())).await??;
    let expected = async {
        store.swap_setting(KEY_ID, None, key.id().to_owned(), None).await?;
        store.setting(KEY_ID).await
    };
    let expected = expected.await;
    blocking(move || store.close()).await?;
    Ok(key.require(&config.key_file, &expected?.unwrap_or_default())?)
}
