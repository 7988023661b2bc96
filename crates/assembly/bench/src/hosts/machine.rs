//! Fills the fake host's messages to the size of a real one's.

use std::net::Ipv4Addr;

use host_proto::desired::ReplicaSpec;
use host_proto::fake;
use host_proto::join::JoinRequest;
use host_proto::message::{AgentBuild, Disk, DockerFacts, Facts, Foreign, Hello, WireGuardFacts};
use host_proto::report::ReplicaReport;

/// A placeholder timestamp; only its length matters.
pub(super) const NOW: &str = "2026-01-01T00:00:00Z";

/// The start of the range for benchmarks (RFC 2544). The addresses are only reported.
const FIRST_IP: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// The join request of a machine.
pub(super) fn join(facts: &Facts, token: &str) -> JoinRequest {
    fake::join_request(fake::identity(&facts.hostname), facts.clone(), token)
}

/// The first message on a connection. The session overrides the fields that it tracks.
pub(super) fn hello(facts: &Facts) -> Hello {
    Hello {
        features: ["logs", host_proto::delta::FEATURE, host_proto::records::FEATURE]
            .map(str::to_owned)
            .into(),
        agent: AgentBuild {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            arch: "x86_64".to_owned(),
            os: "linux".to_owned(),
            started_at: NOW.to_owned(),
        },
        time_at: NOW.to_owned(),
        foreign: Foreign { containers: 1, networks: 3, ports: vec![22], blocks: Vec::new() },
        ..fake::hello(fake::identity(&facts.hostname), facts.clone())
    }
}

/// Typical facts of a small machine. With `mesh_index`, it supports the mesh and the ingress, and has an address.
pub(super) fn facts(name: &str, mesh_index: Option<u32>) -> Facts {
    let disk = |mount: &str| Disk {
        mount: mount.to_owned(),
        total_bytes: 40 << 30,
        free_bytes: 20 << 30,
        fs: "ext4".to_owned(),
    };
    Facts {
        hostname: name.to_owned(),
        kernel: "6.1.0-28-amd64".to_owned(),
        arch: "x86_64".to_owned(),
        os_release: "Debian GNU/Linux 12 (bookworm)".to_owned(),
        cpu_count: 2,
        memory_bytes: 8 << 30,
        disk: vec![disk("/"), disk("/var/lib/docker")],
        docker: Some(DockerFacts {
            version: "28.5.2".to_owned(),
            api_min: "1.24".to_owned(),
            api_max: "1.51".to_owned(),
            api: "1.51".to_owned(),
            storage_driver: "overlay2".to_owned(),
            firewall_backend: "iptables".to_owned(),
            cgroup_version: "2".to_owned(),
            live_restore: true,
            root_dir: "/var/lib/docker".to_owned(),
            host_access: Some(false),
            ..DockerFacts::default()
        }),
        virtualization: "kvm".to_owned(),
        wg: mesh_index.map(|_| WireGuardFacts { mode: "kernel".to_owned(), mtu: None }),
        private_ips: mesh_index
            .iter()
            .map(|index| Ipv4Addr::from(FIRST_IP.to_bits() + index).into())
            .collect(),
        ingress: mesh_index.is_some(),
        wait_for_server: false,
        telemetry: false,
        ..Facts::default()
    }
}

/// The report of a running replica.
pub(super) fn running(spec: &ReplicaSpec) -> ReplicaReport {
    ReplicaReport {
        container_id: Some("c0ffee".repeat(10)),
        started_at: Some(NOW.to_owned()),
        ip: spec.networks.first().map(|network| network.ip.into()),
        ..fake::running(spec)
    }
}
