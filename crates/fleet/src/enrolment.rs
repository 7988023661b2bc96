//! Enrolment tokens: the credentials that agents connect with.

pub(crate) mod credentials;
pub(crate) mod identity;
pub(crate) mod routes;

use model::CredentialId;
use opamp_server::{CloseReason, Server};
use server_base::clock;
use store::{AuditEntry, StoreError};

use crate::opamp::Endpoint;
use crate::peers::Notice;

pub(crate) use credentials::Credentials;

/// Rereads the tokens, and ends the sessions of those that another server revoked. Memory changes only after a commit,
/// so what it held before the read and the store lacks was lost in a database failover: such a token is revoked.
pub(crate) async fn reload(server: &Server<Endpoint>) -> Result<(), StoreError> {
    let Endpoint { store, credentials, peers, .. } = server.handler();
    let mut known = credentials.snapshot();
    for (hash, credential) in store.credential_hashes().await? {
        let id = credential.id;
        if known.remove(&hash) == Some(true) && credential.revoked_at.is_none() {
            tracing::error!(
                token = id.0,
                "the database lost the revocation of enrolment token {id}; revoking it again"
            );
            store.revoke_credential(id, AuditEntry::of_system(clock::now(), "token.revoke", "token")).await?;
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

/// Closes the WebSockets with 1008: all agents of a connection came with the same token. A polling agent has no
/// connection: its session ends, and its next request is answered with 401 (REVOKE-3).
fn end_sessions(server: &Server<Endpoint>, id: CredentialId) {
    server.agents().for_each(|agent| {
        if agent.principal().credential.id == id {
            agent.close(CloseReason::Policy);
            if agent.transport() == opamp_server::Transport::Http {
                server.end(agent, CloseReason::Policy);
            }
        }
    });
}
