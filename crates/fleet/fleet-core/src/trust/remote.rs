//! Applies trust changes that another server has committed to this server's sessions.

use std::collections::HashSet;
use std::sync::atomic::Ordering;

use opamp_proto::InstanceUid;
use opamp_server::Server;
use server_base::clock;
use store::StoreError;

use super::changes::{CSR_REJECTED, disconnect_holders, recheck_sessions};
use crate::opamp::Endpoint;

/// Rereads the policy and the client CAs. Sessions are checked again only if they changed.
pub(crate) async fn reload_settings(server: &Server<Endpoint>) -> Result<(), StoreError> {
    let trust = &server.handler().trust;
    let _changing = trust.changing.lock().await;
    let before = trust.settings.load_full();
    let current = super::Settings::load(&trust.store, &trust.sealer).await?;
    if before.policy != current.policy || !before.issuer.has_same_cas(&current.issuer) {
        trust.install(current);
        recheck_sessions(server);
    }
    Ok(())
}

/// Queues agents whose records changed, each with whether its CSR was refused. The task then enforces each record.
pub(crate) fn apply_decision(server: &Server<Endpoint>, agents: Vec<(InstanceUid, bool)>, revokes: bool) {
    let trust = &server.handler().trust;
    trust.generation.fetch_add(1, Ordering::SeqCst);
    for (uid, refuses_csr) in &agents {
        let Some(agent) = server.agents().get(*uid) else { continue };
        if *refuses_csr {
            agent.send_error(CSR_REJECTED.to_owned());
        }
        trust.queue.push(*uid, clock::now(), None);
    }
    if revokes {
        disconnect_holders(server, &agents.into_iter().map(|(uid, _)| uid).collect::<HashSet<_>>());
    }
}
