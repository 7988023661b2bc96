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
pub(crate) fn needs_collector(host_view: &ProjectSnapshot, host: &HostId) -> bool {
    host_view.replicas.iter().any(|it| it.host_id == *host && host_view.release_of(it).is_some_and(is_source))
}

/// The attributes of a service. Its own `OTEL_*` variables win, so that its logs and its spans have the same resource.
fn resource(project: &str, service: &str, release: &Release) -> BTreeMap<String, String> {
    let env = &release.spec.container.env;
    let own =
        env.get(ATTRIBUTES).into_iter().flat_map(|it| it.split(',')).filter_map(|it| it.split_once('='));
    let name =
        env.get("OTEL_SERVICE_NAME").filter(|it| !it.is_empty()).map(|it| ("service.name", it.as_str()));
    let defaults = [("service.namespace", project), ("service.name", service)];
    let all = defaults
        .into_iter()
        .chain(own)
        .chain(name)
        .chain([("muster.project", project), ("muster.service", service)]);
    all.map(|(key, value)| {
        (key.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8_lossy().into_owned())
    })
    .collect()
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
        spec.env.extend(
            resource.get("service.name").map(|it| ("OTEL_SERVICE_NAME".to_owned(), Secret::new(it.as_str()))),
        );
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
        Some(FirewallRule {
            id: format!(
                "fwr_opamp-{}-{}",
                crate::desired::id_suffix(replica.id.as_str()),
                address.ip.to_bits()
            )
            .parse()
            .ok()?,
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
    for host_view in projects {
        let is_collector = |it: &&Replica| {
            it.phase == Phase::Serving && host_view.release_of(it).is_some_and(|it| it.spec.is_collector())
        };
        let mut collectors: Vec<_> = host_view.replicas.iter().filter(is_collector).collect();
        collectors.sort_by_key(|it| host.is_some_and(|host| host.id != it.host_id));
        for service in &host_view.services {
            let Some(release) = host_view.desired(service).release.filter(|it| is_source(it)) else {
                continue;
            };
            let backend = |it| Some((address(it)?.into(), host_view.release_of(it)?.number));
            let mut resource = resource(&host_view.project.name, &service.name, release);
            // Each ingress host writes its own series.
            resource
                .extend(host.map(|it| ("service.instance.id".to_owned(), format!("ingress-{}", it.name))));
            let export = RequestExport {
                collectors: collectors.iter().filter_map(|it| address(it)).collect(),
                resource,
                releases: host_view.replicas_of(&service.id).filter_map(backend).collect(),
            };
            exports.insert(format!("{}/{}", host_view.project.name, service.name), export);
        }
    }
    exports
}
