//! Merges a replica's engine overrides into its create request.

use bollard::models::ContainerCreateBody;
use host_proto::DesiredState;
use host_proto::desired::{NAMESPACE_MODES, ReplicaSpec, host_capabilities};
use serde_json::Value;

use crate::docker::EngineOptions;

/// Lists the replica's settings that require host access, excluding mounts.
pub(crate) fn needed_host_access(desired: &DesiredState, spec: &ReplicaSpec) -> Vec<String> {
    let inherited = spec.joins.iter().filter(|(service, id)| {
        let target = desired.replicas.iter().find(|it| it.replica_id == **id);
        target.is_some_and(|it| it.host_access && spec.engine.inherits_host_access(service, &it.engine))
    });
    let mut needs = spec.engine.host_access();
    needs.extend(host_capabilities(&spec.security.cap_add));
    needs.extend(inherited.map(|(service, _)| format!("a namespace of {service}")));
    needs
}

/// Applies the overrides. Fails if they or the replica's capabilities need host access that is not permitted.
pub(super) fn apply(
    options: &EngineOptions,
    desired: &DesiredState,
    spec: &ReplicaSpec,
    mut body: ContainerCreateBody,
) -> Result<ContainerCreateBody, String> {
    let needs = needed_host_access(desired, spec);
    if !(needs.is_empty() || spec.host_access && options.permits_host_access()) {
        return Err(format!(
            "{} needs host access; run on this host: sudo muster agent host-access allow",
            needs.join(", ")
        ));
    }
    if spec.engine.is_empty() {
        return Ok(body);
    }
    // The engine tries at most three resolvers, so keep only one of Muster's ahead of the user's.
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
    limit_log(&mut request["HostConfig"]["LogConfig"], spec);
    for (field, value) in &spec.engine.config {
        merge(&mut request, field, value.clone());
    }
    serde_json::from_value(request).map_err(invalid)
}

/// The `json-file` driver never rotates unless it is given a size.
fn limit_log(log: &mut Value, spec: &ReplicaSpec) {
    if log["Type"] == "json-file"
        && let Some(options) = log["Config"].as_object_mut().filter(|it| !it.contains_key("max-size"))
    {
        options.insert("max-size".to_owned(), spec.logging.max_size_bytes.max(1).to_string().into());
        options.entry("max-file").or_insert_with(|| spec.logging.max_files.max(1).to_string().into());
    }
}

/// Appends to lists and extends maps. `LogConfig` is replaced, because Muster's options do not apply to another log
/// driver.
fn merge(parent: &mut Value, field: &str, value: Value) {
    match (&mut parent[field], value) {
        (Value::Array(base), Value::Array(overlay)) => base.extend(overlay),
        (Value::Object(base), Value::Object(overlay)) if field != "LogConfig" => base.extend(overlay),
        (base, overlay) => *base = overlay,
    }
}
