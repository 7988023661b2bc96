//! Resolves the agents that a request targets, by instance_uid or by selector.

use std::collections::BTreeSet;

use fleet_store::Store;
use fleet_store::trust::TrustRow;
use model::Selector;
use opamp_proto::InstanceUid;
use opamp_proto::uid::InvalidUid;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;

/// Returns the distinct target agents in the caller's scope. With `include_replaced`, a selector also matches replaced
/// agents.
pub(crate) async fn resolve(
    store: &Store,
    caller: &Caller,
    agents: Option<Vec<String>>,
    selector: Option<String>,
    include_replaced: bool,
) -> Result<Vec<InstanceUid>, ApiError> {
    match (agents, selector) {
        (Some(agents), None) => {
            let uids: Result<BTreeSet<InstanceUid>, InvalidUid> =
                agents.iter().map(|text| text.parse()).collect();
            let uids = uids.map_err(|error| ApiError::parameter("agents", error.to_string()))?;
            for uid in &uids {
                if caller.scope().is_some() && !caller.can_access_agent(&store.labels(*uid).await?) {
                    return Err(agent_not_found(*uid));
                }
                require_agent(store, *uid).await?;
            }
            Ok(uids.into_iter().collect())
        }
        (None, Some(text)) => {
            let selector =
                Selector::parse(&text).map_err(|error| ApiError::parameter("selector", error.to_string()))?;
            Ok(store.target_agents(selector, caller.scope().cloned(), include_replaced).await?)
        }
        _ => Err(ApiError::parameter("selector", "give exactly one of agents and selector")),
    }
}

/// Returns an agent's trust row, or 404.
pub(crate) async fn require_agent(store: &Store, uid: InstanceUid) -> Result<TrustRow, ApiError> {
    store.agent_trust(uid).await?.ok_or_else(|| agent_not_found(uid))
}

fn agent_not_found(uid: InstanceUid) -> ApiError {
    ApiError::not_found(format!("agent {uid} not found"))
}
