//! Merges a replica's engine overrides into its create request.

use bollard::models::ContainerCreateBody;
use host_proto::DesiredState;
use host_proto::desired::{NAMESPACE_MODES, ReplicaSpec};
use serde_json::Value;

use crate::docker::EngineOptions;

/// The request with the overrides, if the host permits them.
pub(super) fn apply(
    options: &EngineOptions,
    desired: &DesiredState,
    spec: &ReplicaSpec,
    mut body: ContainerCreateBody,
) -> Result<ContainerCreateBody, String> {
    if spec.engine.is_empty() {
        return Ok(body);
    }
    let needs = spec.engine.host_access();
    if !(needs.is_empty() || spec.host_access && options.permits_host_access()) {
        return Err(format!(
            "{} needs host access; run on this host: sudo muster agent host-access allow",
            needs.join(", ")
        ));
    }
    // The engine tries three resolvers at most, so the user's follow only one of ours.
    if spec.engine.host_config.contains_key("Dns") {
        body.host_config.iter_mut().flat_map(|it| &mut it.dns).for_each(|servers| servers.truncate(1));
    }
    let invalid = |error| format!("invalid container option: {error}");
    let mut request = serde_json::to_value(body).map_err(invalid)?;
    for (field, value) in &spec.engine.host_config {
        let joined = value.as_str().and_then(|it| it.strip_prefix("service:"));
        let value = match joined.filter(|_| NAMESPACE_MODES.contains(&field.as_str())) {
            Some(service) => {
                let target =
                    desired.replicas.iter().find(|it| Some(&it.replica_id) == spec.joins.get(service));
                format!(
                    "container:{}",
                    target.ok_or_else(|| format!("service {service} does not run on this host"))?.name
                )
                .into()
            }
            None => value.clone(),
        };
        merge(&mut request["HostConfig"], field, value);
    }
    for (field, value) in &spec.engine.config {
        merge(&mut request, field, value.clone());
    }
    serde_json::from_value(request).map_err(invalid)
}

/// Lists are appended and maps extended. A log driver takes none of our options.
fn merge(parent: &mut Value, field: &str, value: Value) {
    match (&mut parent[field], value) {
        (Value::Array(ours), Value::Array(theirs)) => ours.extend(theirs),
        (Value::Object(ours), Value::Object(theirs)) if field != "LogConfig" => ours.extend(theirs),
        (ours, theirs) => *ours = theirs,
    }
}
