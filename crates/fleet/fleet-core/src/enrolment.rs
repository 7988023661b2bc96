//! Enrolment tokens: the credentials that agents connect with.

pub(crate) mod credentials;
pub(crate) mod identity;

pub use credentials::Credentials;
use model::CredentialId;
use opamp_server::{CloseReason, Server};
use server_base::clock;
use store::{AuditEntry, StoreError};

use crate::opamp::Endpoint;
use crate::peers::Notice;

/// Reloads the tokens and ends the sessions of those that another server revoked. Memory is updated only after a
/// commit, so anything held before the read but missing from the store was lost in a database failover. Such a token is
/// revoked.
pub(crate) async fn reload(server: &Server<Endpoint>) -> Result<(), StoreError> {
    let Endpoint { store, credentials, peers, .. } = server.handler();
    let mut known = credentials.snapshot();
    for (hash, credential) in store.credential_hashes().await? {
        let id = credential.id;
        if known.remove(&hash) == Some(true) && credential.revoked_at.is_none() {
            revoke_again(store, id).await?;
            peers.publish(Notice::Tokens);
        }
        if credentials.merge(hash, &credential) {
            end_sessions(server, id);
        }
    }
    for id in known.into_keys().filter_map(|hash| credentials.remove(hash)) {
        tracing::error!(token = id.0, "the database lost enrolment token {id}; create a new one");
        end_sessions(server, id);
    }
    Ok(())
}

/// Revokes the tokens that this server knows to be revoked, in a database that has lost commits.
pub(crate) async fn repeat_revocations(
    credentials: &Credentials,
    store: &fleet_store::Store,
) -> Result<(), StoreError> {
    let known = credentials.snapshot();
    for (hash, credential) in store.credential_hashes().await? {
        if known.get(&hash) == Some(&true) && credential.revoked_at.is_none() {
            revoke_again(store, credential.id).await?;
        }
    }
    Ok(())
}

async fn revoke_again(store: &fleet_store::Store, id: CredentialId) -> Result<(), StoreError> {
    tracing::error!(
        token = id.0,
        "the database lost the revocation of enrolment token {id}; revoking it again"
    );
    store.revoke_credential(id, AuditEntry::system(clock::now(), "token.revoke", "token")).await?;
    Ok(())
}

/// Ends a token's sessions. WebSockets are closed with 1008, since all agents on a connection share its token. A
/// polling agent's session ends, and its next request gets 401 (REVOKE-3).
pub fn end_sessions(server: &Server<Endpoint>, id: CredentialId) {
    server.agents().for_each(|agent| {
        if agent.principal().credential.id == id {
            agent.close(CloseReason::Policy);
            if agent.transport() == opamp_server::Transport::Http {
                server.end(agent, CloseReason::Policy);
            }
        }
    });
}
