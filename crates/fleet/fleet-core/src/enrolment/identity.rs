//! Recognises a restarted Kubernetes OpAMP Bridge. A Bridge generates a new `instance_uid` at each start and is
//! reassigned its previous one, so it keeps its labels, pin, approval and place in rollouts.
//!
//! Labels can select secrets, so a name that any holder of a shared token could claim is not enough. The Bridge must
//! report a resource with the same UID. Without resources, its token must serve only one cluster name.

use agent_config::bridge::cluster::Cluster;
use fleet_store::Store;
use model::CredentialId;
use opamp_proto::InstanceUid;
use opamp_server::StatusReport;
use store::StoreError;

const CLUSTER_NAME_KEY: &str = "k8s.cluster.name";

/// The `instance_uid` that a Bridge had before it restarted. `None` for any other agent.
pub(crate) async fn previous_uid(
    store: &Store,
    token: CredentialId,
    uid: InstanceUid,
    first: &StatusReport<'_>,
) -> Result<Option<InstanceUid>, StoreError> {
    let Some(new) = Cluster::of(|part| first.raw(part)) else { return Ok(None) };
    if token == fleet_store::trust::NO_TOKEN || store.agent_binding(uid).await?.is_some() {
        return Ok(None);
    }
    let known = store.agents_of_token(token, new.attributes.text("service.name").unwrap_or_default()).await?;
    let name = new.attributes.text(CLUSTER_NAME_KEY);
    let is_named = name.is_some()
        && known
            .iter()
            .all(|(_, it)| it.text(CLUSTER_NAME_KEY).is_none() || it.text(CLUSTER_NAME_KEY) == name);
    for (old, attributes) in known {
        let previous_name = attributes.text(CLUSTER_NAME_KEY);
        if name.is_some() && previous_name.is_some() && previous_name != name {
            continue;
        }
        if store
            .get_agent(old)
            .await?
            .is_some_and(|agent| new.is_same_bridge(&agent, is_named && previous_name == name))
        {
            return Ok(Some(old));
        }
    }
    Ok(None)
}
