//! What a host of the published wire format cannot run. The container is judged as it would be sent, by the same rules
//! as at the connection; the rest of a release is judged here.

use std::fmt;

use hosting_model::hosting::{Host, ProjectSnapshot, Release, Service};
use hosting_model::service::backup::BackupPolicy;
use hosting_model::service::domain::Domain;
use hosting_model::service::{
    MountSource, NetworkSpec, Port, Protocol, ServiceSpec, VolumeOrigin, VolumeSpec,
};
use published_wire::limits;
pub use published_wire::limits::{MAX_FILE_BYTES, MISSING_FEATURES};

/// The first setting of a release that a host's wire format cannot express, by its name in a Compose file.
pub fn inexpressible(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    host: &Host,
) -> Option<String> {
    if !host.facts.published_format {
        return None;
    }
    // A new field does not compile until it is passed or refused here.
    let ServiceSpec {
        container,
        ports,
        shared,
        jobs,
        backup,
        image_updates,
        // Part of the container as it is sent.
        host_access: _,
        image_pins: _,
        inherited_hashes: _,
        // Served by the ingress hosts, which may be others.
        domains: _,
        canary: _,
        preview_password: _,
        // The server acts on these.
        format: _,
        scale: _,
        placement: _,
        update: _,
        depends_on: _,
        one_shot: _,
        rehearse: _,
    } = &release.spec;
    let replica = crate::desired::probe(snapshot, service, release, host);
    if let Err(key) = limits::replica(&replica) {
        return Some(key);
    }
    if !jobs.is_empty()
        && let Err(key) = limits::job(&replica)
    {
        return Some(key);
    }
    let of_service = first_used([
        ("x-muster.backup", matches!(backup, Some(BackupPolicy::Scheduled(_))) && container.has_volume()),
        ("x-muster.image_updates", *image_updates != Default::default()),
        ("secrets and configs (uid or gid)", container.mounts.iter().any(|mount| has_owner(&mount.source))),
    ]);
    of_service
        .or_else(|| ports.iter().find_map(port))
        .or_else(|| shared.volumes.iter().find_map(volume))
        .or_else(|| shared.networks.iter().find_map(network))
        .map(str::to_owned)
}

fn has_owner(source: &MountSource) -> bool {
    match source {
        MountSource::Secret { access, .. } | MountSource::Config { access, .. } => {
            access.uid != 0 || access.gid != 0
        }
        MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => false,
    }
}

/// A domain with a setting that an ingress host's wire format cannot express.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnservableDomain {
    domain: String,
    host: String,
    key: String,
}

impl fmt::Display for UnservableDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { domain, host, key } = self;
        write!(
            f,
            "{domain}: the ingress host {host} uses the published wire format, which cannot express {key}; \
             leave the ingress to other hosts with muster hosts set {host} -l ingress=false"
        )
    }
}

/// Why one of the ingress hosts cannot serve a domain.
pub fn domain_refusal(domain: &Domain, ingress_hosts: &[&Host]) -> Option<UnservableDomain> {
    let host = ingress_hosts.iter().find(|host| host.facts.published_format)?;
    let key = limits::domain(domain).err()?;
    Some(UnservableDomain { domain: domain.to_string(), host: host.name.clone(), key })
}

fn first_used<const N: usize>(settings: [(&'static str, bool); N]) -> Option<&'static str> {
    settings.into_iter().find_map(|(key, is_used)| is_used.then_some(key))
}

fn port(
    Port { host: _, container: _, protocol, host_ip, names_all_addresses: _ }: &Port,
) -> Option<&'static str> {
    first_used([
        ("ports (UDP)", *protocol != Protocol::Tcp),
        ("ports (a host address)", host_ip.is_some_and(|ip| !ip.is_unspecified())),
    ])
}

fn volume(spec: &VolumeSpec) -> Option<&'static str> {
    let VolumeSpec { name: _, options, driver, engine_name } = spec;
    first_used([
        ("volumes (driver_opts)", !options.is_empty()),
        ("volumes (driver)", driver.as_ref().is_some_and(|name| name != "local")),
        ("volumes (external)", matches!(engine_name, Some((VolumeOrigin::External, _)))),
    ])
}

/// Other hosts reach a fixed subnet only through addresses that its host translates.
fn network(spec: &NetworkSpec) -> Option<&'static str> {
    let NetworkSpec {
        subnet,
        gateway,
        name: _,
        internal: _,
        shared_name: _,
        external: _,
        mtu: _,
        joined: _,
        stable: _,
    } = spec;
    first_used([("networks (ipam)", subnet.is_some() || gateway.is_some())])
}
