//! Enrolment tokens: the credentials that agents connect with.

pub(crate) mod credentials;
pub(crate) mod routes;

use model::CredentialId;
use opamp_server::{CloseReason, Server};
use store::StoreError;

use crate::opamp::Endpoint;

pub(crate) use credentials::Credentials;

/// Rereads the tokens, and ends the sessions of those that another server revoked.
pub(crate) async fn reload(server: &Server<Endpoint>) -> Result<(), StoreError> {
    for (hash, credential) in server.handler().store.credential_hashes().await? {
        if server.handler().credentials.merge(hash, &credential) {
            end_sessions(server, credential.id);
        }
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
