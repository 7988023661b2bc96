//! Local admin commands, which may run alongside a running server.

pub mod first_login;
pub(crate) mod migrate;

use std::path::Path;

use server_base::secrets::{KeyError, MasterKey};
use store::{AuditEntry, Expected, StoreError, UserChange};

pub use migrate::{MigrateError, Migrated, Progress, migrate_database};

use crate::config::Storage;
use crate::setup::{ADMIN, SetupError, blocking, new_password};

/// An error resetting a login.
#[derive(Debug, thiserror::Error)]
pub enum ResetError {
    /// There is no database.
    #[error("--data-dir: no database at {}; start muster server once, or pass its data directory",
        .0.display())]
    NoDatabase(std::path::PathBuf),
    /// There is no such user.
    #[error("user {0} not found")]
    NoUser(String),
    /// The user belongs to the identity provider.
    #[error(
        "user {0} signs in through the identity provider and has no password; name a local user with --user"
    )]
    NotLocal(String),
    /// A database operation or password generation failed.
    #[error(transparent)]
    Setup(#[from] SetupError),
}

impl From<StoreError> for ResetError {
    fn from(error: StoreError) -> Self {
        Self::Setup(error.into())
    }
}

/// Gives a user (`admin` when none is named) a new password, which is returned, ends the user's sessions, removes
/// the user's second factor and switches password login on. Works while the server runs, which caches none of these.
pub async fn reset_login(storage: &Storage, user: Option<&str>, version: &str) -> Result<String, ResetError> {
    storage.check_marker().map_err(SetupError::from)?;
    if storage.database_url.is_none() && !storage.database().exists() {
        return Err(ResetError::NoDatabase(storage.database()));
    }
    let (opened, version) = (storage.clone(), version.to_owned());
    let store = blocking(move || opened.open_for_admin(&version)).await?.map_err(SetupError::from)?;
    let name = user.unwrap_or(ADMIN);
    let user = store.user_by_name(name).await?.ok_or_else(|| ResetError::NoUser(name.to_owned()))?;
    if !user.is_local() {
        return Err(ResetError::NotLocal(name.to_owned()));
    }
    let store::clock::Reading { now, calendar } = store.opened_at().clone();
    store.save_clock(now, Some(calendar)).await?;
    if !store.password_login().await? {
        let entry = AuditEntry::system(now, "password-login.set", "password-login");
        store.set_password_login(true, entry).await?;
    }
    let (password, hash) = new_password().await?;
    // The store ends the user's sessions in the same transaction. A reset also re-enables the user.
    let change = UserChange { password_hash: Some(hash), disabled: Some(false), ..UserChange::default() };
    let entry = AuditEntry::system(now, "user.reset-login", format!("user/{name}"));
    store.change_user(name, change, Expected::Any, entry.clone()).await?;
    store.remove_totp(user.id, AuditEntry { action: "user.disable-totp", ..entry }).await?;
    if name == ADMIN {
        first_login::remove(&storage.data_dir);
    }
    tokio::task::spawn_blocking(move || store.close()).await.ok();
    Ok(password)
}

/// Creates a key file unless it exists, and returns the key's ID.
pub fn generate_key(path: &Path) -> Result<String, KeyError> {
    Ok(MasterKey::load_or_create(path, None)?.id().to_owned())
}

/// A runtime for the asynchronous steps of a blocking command. Its worker keeps S3 connections alive between steps.
pub(crate) fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()
}
