//! What a host of the published wire format cannot run. The container is judged as it would be sent, by the same rules
//! as at the connection; the rest of a release is judged here.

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
        // Served by the ingress hosts, which may be others.
        domains: _,
        canary: _,
        // The server acts on these.
        format: _,
        scale: _,
        placement: _,
        update: _,
        depends_on: _,
        one_shot: _,
        rehearse: _,
    } = &release.spec;
    let has_owner = |source: &MountSource| match source {
        MountSource::Secret { access, .. } | MountSource::Config { access, .. } => {
            (access.uid, access.gid) != (0, 0)
        }
        MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => false,
    };
    let own = first([
        ("x-muster.backup", matches!(backup, Some(BackupPolicy::Scheduled(_)))),
        ("x-muster.image_updates", *image_updates != Default::default()),
        ("secrets and configs (uid or gid)", container.mounts.iter().any(|it| has_owner(&it.source))),
    ]);
    let own = own
        .or_else(|| ports.iter().find_map(port))
        .or_else(|| shared.volumes.iter().find_map(volume))
        .or_else(|| shared.networks.iter().find_map(network));
    let spec = crate::desired::probe(snapshot, service, release, host);
    let in_jobs = || limits::job(&spec).err().filter(|_| !jobs.is_empty());
    limits::replica(&spec).err().or_else(in_jobs).or(own.map(str::to_owned))
}

/// Why one of the ingress hosts cannot serve a domain.
pub fn domain_refusal(domain: &Domain, ingress_hosts: &[&Host]) -> Option<String> {
    let name = &ingress_hosts.iter().find(|it| it.facts.published_format)?.name;
    let key = limits::domain(domain).err()?;
    Some(format!(
        "{domain}: the ingress host {name} uses the published wire format, which cannot express {key}; leave the \
         ingress to other hosts with muster hosts set {name} -l ingress=false"
    ))
}

fn first<const N: usize>(settings: [(&'static str, bool); N]) -> Option<&'static str> {
    settings.into_iter().find_map(|(key, is_used)| is_used.then_some(key))
}

fn port(Port { host: _, container: _, protocol, host_ip }: &Port) -> Option<&'static str> {
    first([
        ("ports (UDP)", *protocol != Protocol::Tcp),
        ("ports (a host address)", host_ip.is_some_and(|it| !it.is_unspecified())),
    ])
}

fn volume(spec: &VolumeSpec) -> Option<&'static str> {
    let VolumeSpec {
        name: _,
        claims: _,
        targets: _,
        isolated: _,
        loader: _,
        lost: _,
        moving: _,
        incarnation: _,
        options,
        driver,
        engine_name,
    } = spec;
    first([
        ("volumes (driver_opts)", !options.is_empty()),
        ("volumes (driver)", driver.as_ref().is_some_and(|it| it != "local")),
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
    first([("networks (ipam)", subnet.is_some() || gateway.is_some())])
}
