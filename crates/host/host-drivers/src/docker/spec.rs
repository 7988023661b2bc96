//! Builds the engine's create request for a replica.

mod host;
pub(super) mod overrides;

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use bollard::models::{
    ContainerCreateBody, EndpointIpamConfig, EndpointSettings, HealthConfig, NetworkingConfig,
};
use host_proto::DesiredState;
use host_proto::desired::{Attachment, Health, HealthCheck, Network, ReplicaSpec};

use super::connect::ApiVersion;
use super::{EngineOptions, labels};
pub(super) use host::{allowed_path, volume_options};

/// A create request with the container's first network, and the networks to attach before it starts.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) body: ContainerCreateBody,
    /// Names and settings of the additional networks.
    pub(crate) extra_networks: Vec<(String, EndpointSettings)>,
}

/// Builds the create request. `image` is the image's local name. The error is a human-readable message.
pub(crate) fn request(
    options: &EngineOptions,
    api: ApiVersion,
    desired: &DesiredState,
    spec: &ReplicaSpec,
    image: String,
) -> Result<Request, String> {
    let networks = networks(desired, spec)?;
    let mut endpoints: Vec<(String, EndpointSettings)> = networks
        .iter()
        .enumerate()
        .map(|(index, (network, attachment))| {
            (network.name.clone(), endpoint(attachment.ip, index == 0, api))
        })
        .collect();
    let extra_networks = if endpoints.is_empty() { Vec::new() } else { endpoints.split_off(1) };
    let first = (!endpoints.is_empty())
        .then(|| NetworkingConfig { endpoints_config: Some(HashMap::from_iter(endpoints)) });
    let env = spec.env.iter().map(|(name, value)| format!("{name}={}", value.expose())).collect();
    let body = ContainerCreateBody {
        image: Some(image),
        cmd: spec.command.clone(),
        entrypoint: spec.entrypoint.clone(),
        working_dir: spec.workdir.clone(),
        user: spec.user.clone(),
        hostname: spec.hostname.clone(),
        env: Some(env),
        healthcheck: health(&spec.health),
        labels: Some(labels::for_replica(&options.host, spec)),
        stop_signal: spec.stop.signal.clone(),
        stop_timeout: Some(whole_seconds(spec.stop.grace_ms)),
        host_config: Some(host::config(options, desired, spec, &networks)?),
        networking_config: first,
        ..ContainerCreateBody::default()
    };
    Ok(Request { body: overrides::apply(options, desired, spec, body)?, extra_networks })
}

/// The networks of a replica with its address in each, in order.
type Networks<'a> = Vec<(&'a Network, &'a Attachment)>;

fn networks<'a>(desired: &'a DesiredState, spec: &'a ReplicaSpec) -> Result<Networks<'a>, String> {
    spec.networks
        .iter()
        .map(|attachment| {
            let network = desired.networks.iter().find(|network| network.id == attachment.network_id);
            network
                .map(|network| (network, attachment))
                .ok_or_else(|| format!("network {} not found", attachment.network_id))
        })
        .collect()
}

/// Returns a container's endpoint settings. The first network provides the default route if the engine supports gateway
/// priorities; older engines choose by network name.
pub(crate) fn endpoint(ip: Ipv4Addr, first: bool, api: ApiVersion) -> EndpointSettings {
    let ipam = EndpointIpamConfig { ipv4_address: Some(ip.to_string()), ..EndpointIpamConfig::default() };
    let priority = (first && api >= ApiVersion::GATEWAY_PRIORITY).then_some(1);
    EndpointSettings { ipam_config: Some(ipam), gw_priority: priority, ..EndpointSettings::default() }
}

/// Returns the engine's health check. If the agent runs the check, the image's own is disabled, so that the two cannot
/// disagree.
fn health(health: &Health) -> Option<HealthConfig> {
    let test = match &health.check {
        HealthCheck::None | HealthCheck::Unknown => return None,
        HealthCheck::Disabled | HealthCheck::Http { .. } | HealthCheck::Tcp { .. } => vec!["NONE".to_owned()],
        HealthCheck::Exec { command } => command.clone(),
    };
    if !matches!(health.check, HealthCheck::Exec { .. }) {
        return Some(HealthConfig { test: Some(test), ..HealthConfig::default() });
    }
    Some(HealthConfig {
        test: Some(test),
        interval: Some(nanos(health.interval_ms)),
        timeout: Some(nanos(health.timeout_ms)),
        start_period: Some(nanos(health.start_period_ms)),
        retries: Some(i64::from(health.retries.max(1))),
        ..HealthConfig::default()
    })
}

/// Converts milliseconds to the API's nanoseconds.
fn nanos(millis: u64) -> i64 {
    i64::try_from(Duration::from_millis(millis).as_nanos()).unwrap_or(i64::MAX)
}

/// Rounds up to whole seconds, the engine's unit.
fn whole_seconds(millis: u64) -> i64 {
    signed(millis.div_ceil(1000))
}

/// Converts to the API's signed integers, saturating.
fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
