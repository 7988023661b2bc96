//! The types of the published format, version 1. A field that a reader does not use is omitted, unless a writer must
//! send it. Unknown fields are ignored, and missing ones are empty.

use std::collections::BTreeMap;

use host_proto::Secret;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) const VERSION: u32 = 1;
/// Maximum size of a mounted file.
pub const MAX_FILE_BYTES: u64 = 256 << 10;

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The payload of a text frame.
pub(crate) trait Message: Serialize {
    /// The frame's `t`.
    const KIND: &str;
}

/// A message has its type after `=`. The fields after `;` are left out when they are empty.
macro_rules! types {
    ($($name:ident $(= $kind:literal)? {
        $($(#[$meta:meta])* $field:ident: $type:ty),* $(; $($optional:ident: $optional_type:ty),*)?
    })*) => {$(
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(crate) struct $name {
            $($(#[$meta])* pub(crate) $field: $type,)*
            $($(#[serde(skip_serializing_if = "is_default")] pub(crate) $optional: $optional_type,)*)?
        }
        $(impl Message for $name { const KIND: &str = $kind; })?
    )*};
}

type Strings = Vec<String>;
type Labels = BTreeMap<String, String>;
type Variables = BTreeMap<String, Secret>;

types! {
    JoinRequest {
        token: Secret, hostname: String, facts: Facts, machine_id: String, wg_public_key: String;
        replace_host_id: String
    }
    JoinResponse {
        host_id: String, host_token: Secret, roles: Strings, mesh: MeshSelf, registry_address: String, epoch: String
    }
    Facts {
        version: String, arch: String, os: String, kernel: String, cpus: u32, mem_bytes: u64, docker: String,
        public_ip: String, egress_ip: String, data_dir: String, disks: Vec<Disk>, wireguard: bool,
        reboot_required: bool
    }
    Disk { mount: String, used: u64, total: u64 }
    Hello = "hello" {
        host_id: String, machine_id: String, wg_public_key: String, facts: Facts, epoch: String, applied: u64,
        cached: bool, replicas: Vec<Status>
    }
    HelloAck = "hello_ack" { host_id: String, server_version: String, protocol_version: u32, epoch: String }
    TokenRotate = "token_rotate" { token: Secret }
    Ack = "ack" { ok: bool; error: String }

    DesiredState = "desired_state" {
        generation: u64, epoch: String, adopt: bool, host: Host, networks: Vec<Network>, replicas: Vec<Replica>,
        mesh: Mesh, dns: Vec<DnsEntry>, volumes: Vec<Volume>;
        ingress: Option<Ingress>, tcp_proxies: Vec<TcpProxy>
    }
    Host {
        roles: Strings, registry_pull: Registry, image_retention: u32, log_retention_days: u32,
        log_max_bytes_per_service: u64, log_max_pct_fs: u8, disk_prune_at_pct: u8, drain: bool, maintenance: bool,
        tools: Vec<Value>, images: Labels, pod_cidr: String, mesh_cidr: String, build_timeout_min: u64;
        registry_push: Option<Registry>
    }
    Registry { address: String, username: String, password: Secret, insecure: bool }
    Network {
        environment_id: String, name: String, subnet: String, gateway: String, egress: String, peer_subnets: Strings;
        egress_allow: Vec<Value>, allow_metadata: Vec<Value>, mtu: u32
    }
    Replica {
        id: String, deployment_id: String, service_id: String, environment_id: String, project_id: String,
        service_name: String, image: String, env: Variables, port: u16, ip: String, network: String,
        aliases: Strings, health: Health, restart: Restart, cgroup_parent: String, processes: u32,
        cluster_wrap: bool, stop_grace_sec: u64, labels: Labels, desired: String;
        entrypoint: Strings, cmd: Strings, cpu_limit: f64, mem_limit_mb: u64, memory_reservation: u64,
        memory_swap: i64, shm_size_mb: u64, user: String, mounts: Vec<Mount>, files: Vec<File>, probe: Vec<Value>
    }
    Health {
        interval_sec: u64, timeout_sec: u64, deadline_sec: u64, grace_sec: u64;
        path: String, host: String, exec: Strings
    }
    Restart { policy: String, max_retries: u32 }
    Mount { kind: String, source: String, target: String, read_only: bool }
    File { path: String, content: Secret, mode: u32 }
    Volume { name: String, service_id: String; trash: bool }
    Ingress {
        acme_primary: bool, routes: Vec<Route>, upstreams: Vec<Upstreams>, stream_close_delay_sec: u64;
        acme_email: String, acme_ca: String, acme_primary_addr: String, certificates: Vec<Certificate>,
        console: Option<Value>, trusted_proxies: Strings, private: bool
    }
    Route { domain: String, upstream_name: String, port: u16, tls: String, service_id: String, panic: bool }
    Upstreams { name: String, ips: Strings }
    Certificate = "cert_issued" { domain: String, cert_pem: String, key_pem: Secret, not_after: i64 }
    TcpProxy { host_port: u16, upstreams: Strings }
    Mesh { enabled: bool, #[serde(rename = "self")] own: MeshSelf, peers: Vec<Peer>, mtu: u16 }
    MeshSelf { index: u8, address: String, listen_port: u16, host_subnet: String }
    Peer { host_id: String, public_key: String, endpoint: String, allowed_ips: Strings }
    DnsEntry { environment_id: String, name: String, ips: Strings; aliases: Strings }

    StateApplied = "state_applied" { generation: u64, epoch: String; errors: Strings, unknown: Vec<Status> }
    Status = "replica_status" {
        replica_id: String, deployment_id: String, container_id: String, state: String, oom_killed: bool,
        restarts: u64, at: i64;
        exit_code: Option<i64>, diagnosis: String, loopback_only: Vec<u16>, image: String, started_at: i64
    }
    Maintenance = "maintenance" { on: bool, order: Strings }
    CertStatus = "cert_status" { domains: BTreeMap<String, DomainStatus> }
    DomainStatus { status: String; error: String }
    Event = "event" { kind: String, text: String, at: i64; replica_id: String }
    Metrics = "metrics" { at: i64, host: HostSample, containers: Vec<ContainerSample>; http: Vec<HttpSample> }
    HostSample {
        cpu_used: f64, cpus: u32, mem_used: u64, mem_total: u64, disks: Vec<Disk>, load1: f64;
        mesh_handshakes: BTreeMap<String, i64>
    }
    ContainerSample {
        replica_id: String, cpu: f64, mem_bytes: u64, mem_limit: u64, rx_bytes: u64, tx_bytes: u64,
        tx_external_bytes: u64, disk_bytes: u64
    }
    HttpSample {
        service_id: String, req2xx: u64, req3xx: u64, req4xx: u64, req5xx: u64, p50_ms: f64, p90_ms: f64,
        p95_ms: f64, p99_ms: f64
    }

    Build = "build" {
        build_id: String, service_id: String, root_dir: String, builder: String, env: Variables, env_file: bool,
        image: String, cache_ref: String, platform: String, no_cache: bool, timeout_sec: u64;
        git: Option<Git>, tarball_url: String, source_image: String, source_image_auth: Option<ImageAuth>,
        dockerfile_path: String, build_command: String
    }
    Git { url: String, commit: String, branch: String; token: Secret }
    ImageAuth { server: String, username: String, password: Secret }
    BuildResult = "build_result" {
        build_id: String, ok: bool, is_node: bool, duration_ms: u64;
        image: String, digest: String, provider: String, diagnosis: String
    }
    Job = "job" {
        job_id: String, kind: String, image: String, cmd: Strings, env: Variables, timeout_sec: u64, labels: Labels;
        network: String, ip: String, mounts: Vec<Mount>, files: Vec<File>, volumes: Strings, user: String,
        mem_limit_mb: u64, replica_id: String, stdin: Secret
    }
    JobResult = "job_result" {
        job_id: String, exit_code: i64, timed_out: bool, duration_ms: u64; error: String, output: String
    }
    BuildLog = "build_log" { build_id: String, lines: Strings }
    JobLog = "job_log" { job_id: String, lines: Strings }
    BuildCancel = "build_cancel" { build_id: String }
    JobCancel = "job_cancel" { job_id: String }

    LogsQuery = "logs_query" {
        service_ids: Strings, since: i64, until: i64, limit: u32;
        deployment_id: String, streams: Strings, filter: String, around: String
    }
    LogsSubscribe = "logs_subscribe" { sub_id: String, query: LogsQuery }
    LogsUnsubscribe = "logs_unsubscribe" { sub_id: String }
    Record { id: String, ts: i64, svc: String, dep: String, rep: String, stream: String, level: String, msg: String }
    LogsResult = "logs_result" { lines: Vec<Record>, truncated: bool }
    LogLines = "log_lines" { sub_id: String, lines: Vec<Record>; dropped: u64 }
    HostLogsTail = "host_logs_tail" { lines: Vec<Record> }

    ExecOpen = "exec_open" {
        stream_id: u64, replica_id: String, cmd: Strings, tty: bool, cols: u16, rows: u16; session: String
    }
    ExecResize = "exec_resize" { stream_id: u64, cols: u16, rows: u16 }
    ExecExit = "exec_exit" { stream_id: u64, code: i32 }
    TcpOpen = "tcp_open" { stream_id: u64, target: String }
    ExecClose = "exec_close" { stream_id: u64; error: String }
    TcpClose = "tcp_close" { stream_id: u64; error: String }
    Upgrade = "upgrade" { version: String, url: String, sha256: String }
}

/// The nanoseconds in one unit of a timestamp. The format states no unit, so the magnitude decides.
pub(crate) const fn unit_ns(time: i64) -> u64 {
    match time {
        1..100_000_000_000 => 1_000_000_000,
        100_000_000_000_000..100_000_000_000_000_000 => 1000,
        100_000_000_000_000_000.. => 1,
        _ => 1_000_000,
    }
}

/// Reads a timestamp as Unix microseconds.
pub(crate) fn micros(time: i64) -> u64 {
    u64::try_from(time).unwrap_or(0).saturating_mul(unit_ns(time)) / 1000
}

/// Writes a timestamp, in Unix milliseconds like the one whose unit the format states.
pub(crate) fn timestamp(millis: u64) -> i64 {
    i64::try_from(millis).unwrap_or(i64::MAX)
}

/// `None` for empty text or zero.
pub(crate) fn set<T: Default + PartialEq>(value: T) -> Option<T> {
    (!is_default(&value)).then_some(value)
}
