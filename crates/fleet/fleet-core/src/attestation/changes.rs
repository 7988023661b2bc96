//! An operator's changes to the signing keys and names. Each is tried before it is stored.

use opamp_proto::wire::AgentCapabilities::RequiresPayloadTrustVerification;
use opamp_server::Server;
use opamp_server::attestation::Signer;
use serde_json::{Value, json};
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::keys::{Keys, KeysError};
use super::stored::{SealedKeys, Stored};
use crate::opamp::Endpoint;
use crate::peers::Notice;

/// Each name is sent to every agent, and over HTTP with every signed response.
const MAX_EXTRA_NAMES: usize = 100;

/// A change. Names are in the form of [`super::normalize_name`].
#[derive(Debug)]
pub enum Change {
    AddName(String),
    RemoveName(String),
    /// Signs with these keys, or else with the built-in root. `force` accepts that agents are locked out.
    SetKeys {
        keys: Option<Keys>,
        force: bool,
    },
}

/// Why a change was refused.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Keys(#[from] KeysError),
    #[error("name {0:?} not found")]
    UnknownName(String),
    #[error("name {0:?} already exists")]
    NameExists(String),
    #[error("there can be at most {MAX_EXTRA_NAMES} extra names")]
    TooManyNames,
    #[error("the imported chain does not allow the extra name {0}")]
    NameNotCovered(String),
    #[error(
        "this changes the trust anchor, and agents that require attestation ({0} known) refuse the server until \
         they have the new one; use --force to change it anyway"
    )]
    AnchorChanges(u64),
    #[error(
        "the new certificate lacks the name {0}, and agents that require attestation and connect to that name \
         would refuse the server; use --force to change it anyway"
    )]
    NameLost(String),
    #[error("the attestation settings were changed concurrently; try again")]
    Concurrent,
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Stores a change, and has every server sign accordingly.
pub async fn apply(server: &Server<Endpoint>, change: Change, entry: AuditEntry) -> Result<(), ChangeError> {
    let endpoint = server.handler();
    let attestation = &endpoint.attestation;
    let (text, before) = Stored::load(&endpoint.store, &attestation.sealer).await?;
    let mut next = before.clone();
    match change {
        Change::AddName(name) => {
            if !next.extra_names.insert(name.clone()) {
                return Err(ChangeError::NameExists(name));
            }
            if next.extra_names.len() > MAX_EXTRA_NAMES {
                return Err(ChangeError::TooManyNames);
            }
            checked_signer(server, &next)?;
        }
        Change::RemoveName(name) => {
            if !next.extra_names.remove(&name) {
                return Err(ChangeError::UnknownName(name));
            }
        }
        Change::SetKeys { keys, force } => {
            next.imported = keys.map(|keys| SealedKeys::seal(&keys, &attestation.sealer)).transpose()?;
            let signer = checked_signer(server, &next)?;
            if !force {
                require_no_lockout(server, &signer, before.active().root != next.active().root).await?;
            }
        }
    }
    if !next.replace(&endpoint.store, Some(text)).await? {
        return Err(ChangeError::Concurrent);
    }
    endpoint.peers.publish(Notice::Attestation);
    endpoint.store.record_action(entry.with(Some(audit_json(&before)), Some(audit_json(&next)))).await?;
    Ok(super::reload(server).await?)
}

fn checked_signer(server: &Server<Endpoint>, stored: &Stored) -> Result<Signer, ChangeError> {
    let signer = server.handler().attestation.signer(stored, clock::now_utc())?;
    match stored.extra_names.iter().find(|name| !signer.covers(name)) {
        Some(name) => Err(ChangeError::NameNotCovered(name.clone())),
        None => Ok(signer),
    }
}

/// No message can repair an agent that refuses the server, so a person must accept that risk.
async fn require_no_lockout(
    server: &Server<Endpoint>,
    next: &Signer,
    is_new_anchor: bool,
) -> Result<(), ChangeError> {
    let agents = server.handler().store.count_with_capability(RequiresPayloadTrustVerification).await?;
    if agents == 0 {
        return Ok(());
    }
    if is_new_anchor {
        return Err(ChangeError::AnchorChanges(agents));
    }
    let Some(current) = server.signer() else { return Ok(()) };
    match current.names().iter().find(|name| !next.names().contains(name) && !next.covers(name)) {
        Some(name) => Err(ChangeError::NameLost(name.clone())),
        None => Ok(()),
    }
}

fn audit_json(stored: &Stored) -> Value {
    json!({
        "imported": stored.imported.is_some(),
        "trust_anchor_sha256": hex::encode(model::hash::sha256(stored.active().root.as_bytes())),
        "extra_names": stored.extra_names,
    })
}
