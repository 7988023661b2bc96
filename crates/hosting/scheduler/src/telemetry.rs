//! `x-muster.telemetry`: where a project's Collectors run, and the attributes of what is sent to them.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use host_proto::Secret;
use host_proto::desired::telemetry::{RequestExport, Telemetry};
use host_proto::desired::{Action, AddressMatch, Chain, FirewallRule, PortRange, Protocol, ReplicaSpec};
use host_proto::id::HostId;
use hosting_model::hosting::{Host, Phase, ProjectSnapshot, Release, Replica};
use hosting_model::service::TelemetryRole;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ATTRIBUTES: &str = "OTEL_RESOURCE_ATTRIBUTES";
const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/').remove(b':');

fn is_source(release: &Release) -> bool {
    release.spec.container.telemetry == Some(TelemetryRole::Source)
}

/// Whether a host needs the project's Collector. It stays until the last source is removed, so that it receives that
/// source's final logs.
pub(crate) fn needs_collector(snapshot: &ProjectSnapshot, host: &HostId) -> bool {
    snapshot
        .replicas
        .iter()
        .any(|replica| replica.host_id == *host && snapshot.release_of(replica).is_some_and(is_source))
}

/// The attributes of a service. Its own `OTEL_*` variables win, so that its logs and its spans have the same resource.
fn resource(project: &str, service: &str, release: &Release) -> BTreeMap<String, String> {
    let env = &release.spec.container.env;
    let mut attributes = BTreeMap::new();
    let mut set = |key: &str, value: &str| {
        let value = percent_decode_str(value.trim()).decode_utf8_lossy().into_owned();
        attributes.insert(key.trim().to_owned(), value);
    };
    set("service.namespace", project);
    set("service.name", service);
    if let Some(list) = env.get(ATTRIBUTES) {
        for (key, value) in list.split(',').filter_map(|pair| pair.split_once('=')) {
            set(key, value);
        }
    }
    if let Some(name) = env.get("OTEL_SERVICE_NAME").filter(|name| !name.is_empty()) {
        set("service.name", name);
    }
    set("muster.project", project);
    set("muster.service", service);
    attributes
}

/// Adds what differs between replicas and releases, and so must not be part of the container's hash.
pub(crate) fn extend(spec: &mut ReplicaSpec, release: &Release, host: &Host) {
    if release.spec.is_collector() {
        spec.telemetry = Some(Telemetry::Collector);
        spec.env.insert("MUSTER_HOST_NAME".to_owned(), Secret::new(host.name.as_str()));
    } else if is_source(release) {
        let mut resource = resource(&spec.project, &spec.service, release);
        resource.entry("service.instance.id".to_owned()).or_insert_with(|| spec.replica_id.to_string());
        resource.entry("host.name".to_owned()).or_insert_with(|| host.name.clone());
        resource.insert("muster.release".to_owned(), release.number.to_string());
        let pairs: Vec<_> = resource
            .iter()
            .map(|(key, value)| format!("{key}={}", utf8_percent_encode(value, RESERVED)))
            .collect();
        spec.env.insert(ATTRIBUTES.to_owned(), Secret::new(pairs.join(",")));
        if let Some(name) = resource.get("service.name") {
            spec.env.insert("OTEL_SERVICE_NAME".to_owned(), Secret::new(name.as_str()));
        }
        spec.telemetry = Some(Telemetry::Source { resource });
    }
}

/// Lets a Collector reach a server on its own host.
pub(crate) fn server_rules<'a>(
    replica: &'a Replica,
    release: &'a Release,
) -> impl Iterator<Item = FirewallRule> {
    replica.addresses.iter().filter_map(|address| {
        let TelemetryRole::Collector { opamp_port: port } = release.spec.container.telemetry? else {
            return None;
        };
        let replica_suffix = crate::desired::id_suffix(replica.id.as_str());
        Some(FirewallRule {
            id: format!("fwr_opamp-{replica_suffix}-{}", address.ip.to_bits()).parse().ok()?,
            chain: Chain::HostIn,
            action: Action::Accept,
            proto: Some(Protocol::Tcp),
            src: AddressMatch::Cidr(format!("{}/32", address.ip)),
            dst: AddressMatch::Any,
            ports: vec![PortRange { first: port, last: port }],
            comment: String::new(),
        })
    })
}

/// Where an ingress host reports each service's requests: to its own Collector, or to another through the mesh.
pub fn exports(
    projects: &[Arc<ProjectSnapshot>],
    host: Option<&Host>,
    address: impl Fn(&Replica) -> Option<Ipv4Addr>,
) -> BTreeMap<String, RequestExport> {
    let mut exports = BTreeMap::new();
    for snapshot in projects {
        let collectors = serving_collectors(snapshot, host);
        for service in &snapshot.services {
            let Some(release) = snapshot.desired(service).release.filter(|release| is_source(release)) else {
                continue;
            };
            let backend = |replica| Some((address(replica)?.into(), snapshot.release_of(replica)?.number));
            let mut resource = resource(&snapshot.project.name, &service.name, release);
            // Each ingress host writes its own series.
            if let Some(host) = host {
                resource.insert("service.instance.id".to_owned(), format!("ingress-{}", host.name));
            }
            let export = RequestExport {
                collectors: collectors.iter().filter_map(|collector| address(collector)).collect(),
                resource,
                releases: snapshot.replicas_of(&service.id).filter_map(backend).collect(),
            };
            exports.insert(format!("{}/{}", snapshot.project.name, service.name), export);
        }
    }
    exports
}

/// A project's Collectors, the one on `host` first.
fn serving_collectors<'a>(snapshot: &'a ProjectSnapshot, host: Option<&Host>) -> Vec<&'a Replica> {
    let is_collector =
        |replica: &Replica| snapshot.release_of(replica).is_some_and(|release| release.spec.is_collector());
    let mut collectors: Vec<_> = snapshot
        .replicas
        .iter()
        .filter(|replica| replica.phase == Phase::Serving && is_collector(replica))
        .collect();
    if let Some(host) = host {
        collectors.sort_by_key(|collector| collector.host_id != host.id);
    }
    collectors
}
