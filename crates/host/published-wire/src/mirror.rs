//! The fields that both formats have. One table converts them in both directions; each edge adds what needs its state.

use std::str::FromStr;

use host_proto::Secret;
use host_proto::desired::RestartPolicy::{No, OnFailure, UnlessCompleted, UnlessStopped};
use host_proto::desired::{DesiredRun as Run, Egress, HealthCheck, Network, Peer, RegistryAuth, ReplicaSpec};
use host_proto::id::InvalidId;
use host_proto::message::{
    Disk, DiskMetrics, DockerFacts, Facts, HostMetrics, ReplicaMetrics, WireGuardFacts,
};
use host_proto::report::ReplicaState::{
    Creating, Exited, Failed, Held, Removed, Removing, Restarting, Running, Starting, Stuck, Unhealthy,
};
use host_proto::report::{HealthState, ReplicaReport};
use serde_json::json;

use crate::format::{self, set};
use crate::{Result, channel, ids};

/// A published type and its counterpart.
pub(crate) trait Mirror<Ours>: Sized {
    fn of(ours: &Ours) -> Self;
    fn read(&self) -> Result<Ours>;
}

/// A row is `theirs = ours: unit`. Ours start from the JSON, which has what is required, and theirs empty. The two
/// closures at the end convert what is more than a field.
macro_rules! mirror {
    ($($theirs:ident = $ours:ident $blank:tt {
        $($($their:ident).+ = $($our:ident).+: $unit:expr),*; $($write:expr, $read:expr)?
    })*) => {$(
        impl Mirror<$ours> for format::$theirs {
            fn of(ours: &$ours) -> Self {
                let mut theirs = Self::default();
                $(theirs.$($their).+ = $unit.0(&ours.$($our).+);)*
                $(let write: fn(&$ours, &mut Self) = $write; write(ours, &mut theirs);)?
                theirs
            }

            fn read(&self) -> Result<$ours> {
                let mut ours: $ours = channel::parse(json!($blank))?;
                $(ours.$($our).+ = $unit.1(&self.$($their).+).ok_or_else(|| invalid(&[$(stringify!($their)),+]))?;)*
                $(let read: fn(&Self, &mut $ours) = $read; read(self, &mut ours);)?
                Ok(ours)
            }
        }
    )*};
}

mirror! {
    Disk = Disk {} {
        mount = mount: same(), total = total_bytes: same();
        |ours, it| it.used = ours.total_bytes.saturating_sub(ours.free_bytes),
        |it, ours| ours.free_bytes = it.total.saturating_sub(it.used)
    }
    Disk = DiskMetrics {} {
        mount = mount: same(), total = total_bytes: same();
        |ours, it| it.used = ours.total_bytes.saturating_sub(ours.free_bytes),
        |it, ours| ours.free_bytes = it.total.saturating_sub(it.used)
    }
    Facts = Facts { "ingress": true, "published_format": true } {
        os = os_release: same(), kernel = kernel: same(), cpus = cpu_count: same(), mem_bytes = memory_bytes: same(),
        disks = disk: each(), public_ip = public_ips: first(), egress_ip = private_ips: first();
        |ours, it| {
            it.arch = ARCHITECTURES.iter().find(|it| it.1 == ours.arch).map_or(&*ours.arch, |it| it.0).into();
            it.docker = ours.docker.as_ref().map(|it| it.version.clone()).unwrap_or_default();
            it.wireguard = ours.wg.as_ref().is_some_and(|it| it.mode == "kernel");
        },
        |it, ours| {
            ours.arch = ARCHITECTURES.iter().find(|known| known.0 == it.arch).map_or(&*it.arch, |it| it.1).into();
            let engine = DockerFacts { host_access: Some(false), ..DockerFacts::default() };
            ours.docker = set(it.docker.clone()).map(|version| DockerFacts { version, ..engine });
            let mode = if it.wireguard { "kernel" } else { "userspace" }.to_owned();
            ours.wg = Some(WireGuardFacts { mode, mtu: None });
            ours.private_ips.retain(|ip| !ours.public_ips.contains(ip));
        }
    }
    HostSample = HostMetrics {} {
        load1 = load1: same(), mem_total = mem_total_bytes: same(), disks = disk: each();
        |ours, it| it.mem_used = ours.mem_total_bytes.saturating_sub(ours.mem_available_bytes),
        |it, ours| ours.mem_available_bytes = it.mem_total.saturating_sub(it.mem_used)
    }
    ContainerSample = ReplicaMetrics { "replica_id": "rep_0" } {
        replica_id = replica_id: id(), mem_bytes = mem_bytes: same(), mem_limit = mem_limit_bytes: same(),
        rx_bytes = rx_bytes: same(), tx_bytes = tx_bytes: same();
    }
    Registry = RegistryAuth { "registry": "", "username": "", "password": "" } {
        address = registry: same(), username = username: same(), password = password: same();
    }
    Peer = Peer { "host_id": "hst_0", "public_key": "", "allowed_ips": [], "keepalive_s": 25 } {
        host_id = host_id: id(), public_key = public_key: same(), allowed_ips = allowed_ips: same(),
        endpoint = endpoints: first();
    }
    Network = Network {
        "id": "net_0", "name": "", "bridge": "", "project_id": "prj_0", "project": "", "subnet": "",
        "gateway": "0.0.0.0"
    } {
        name = name: same(), subnet = subnet: same(), gateway = gateway: text(), mtu = mtu: optional(),
        egress = egress: names(&[("blocked", Egress::Deny), ("allowed", Egress::Allow), ("", Egress::Allow)]);
    }
    Status = ReplicaReport {
        "replica_id": "rep_0", "service_id": "svc_0", "release_id": "rel_0", "spec_hash": "", "state": "unknown"
    } {
        replica_id = replica_id: id(), deployment_id = release_id: id(), container_id = container_id: optional(),
        exit_code = exit_code: same(), oom_killed = oom_killed: same(), restarts = restarts: same(),
        diagnosis = last_error: optional(), state = state: names(&[
            ("starting", Starting), ("pulling", Creating), ("running", Running), ("healthy", Running),
            ("running", Removing), ("running", Stuck), ("unhealthy", Unhealthy), ("exited", Exited),
            ("stopped", Exited), ("crashed", Restarting), ("crashed", Failed), ("removed", Removed),
        ]);
        write_state, read_state
    }
    Replica = ReplicaSpec {
        "replica_id": "rep_0", "service_id": "svc_0", "release_id": "rel_0", "project": "", "service": "", "number": 1,
        "name": "", "spec_hash": "", "image": { "ref": "" }, "init": false, "security": { "no_new_privileges": false }
    } {
        id = replica_id: id(), deployment_id = release_id: id(), service_id = service_id: id(),
        service_name = service: same(), image = image.reference: same(), entrypoint = entrypoint: optional(),
        cmd = command: optional(), env = env: same(), user = user: optional(), labels = labels: same(),
        cpu_limit = resources.cpu_millis: CORES, mem_limit_mb = resources.memory_bytes: MEGABYTES,
        memory_reservation = resources.memory_reserved_bytes: optional(), shm_size_mb = resources.shm_bytes: MEGABYTES,
        memory_swap = resources.memory_swap_bytes: SIGNED, stop_grace_sec = stop.grace_ms: SECONDS,
        restart.max_retries = restart.max_retries: optional(), restart.policy = restart.policy: names(&[
            ("always", UnlessStopped), ("", UnlessStopped), ("on_failure", OnFailure), ("on_failure", UnlessCompleted),
            ("never", No),
        ]),
        desired = desired: names(&[("stopped", Run::Stopped), ("running", Run::Running), ("", Run::Running)]),
        health.interval_sec = health.interval_ms: SECONDS, health.timeout_sec = health.timeout_ms: SECONDS;
        write_health, read_health
    }
}

const DEFAULT_GRACE_S: u64 = 5;
/// Go's names, and ours.
const ARCHITECTURES: [(&str, &str); 2] = [("amd64", "x86_64"), ("arm64", "aarch64")];

fn write_state(ours: &ReplicaReport, it: &mut format::Status) {
    // Our report hides the 0 of a container that was stopped.
    it.exit_code = ours.exit_code.or((ours.state == Exited).then_some(0));
    let name = match (ours.state, ours.exit_code) {
        (Held, _) if ours.container_id.is_none() => "pulling",
        (Creating, _) if ours.container_id.is_some() => "starting",
        (Running, _) if ours.health == HealthState::Healthy => "healthy",
        (Exited, None) => "stopped",
        (Exited, Some(code)) if code != 0 => "crashed",
        _ => return,
    };
    name.clone_into(&mut it.state);
}

/// Some agents leave out an exit code of 0. A server also exits with 0 when it is stopped, which is no completion.
fn read_state(it: &format::Status, ours: &mut ReplicaReport) {
    ours.exit_code = it.exit_code.and_then(set);
    match (it.state.as_str(), it.exit_code.unwrap_or(0), it.restarts) {
        ("starting", ..) => ours.health = HealthState::Starting,
        ("healthy", ..) => ours.health = HealthState::Healthy,
        ("unhealthy", ..) => ours.health = HealthState::Unhealthy,
        ("exited", code, _) => ours.exit_code = Some(code),
        ("stopped", 0, _) if it.started_at == 0 => ours.state = Creating,
        ("crashed", code, 0) => ours.state = if code == 0 && !it.oom_killed { Failed } else { Exited },
        _ => {}
    }
}

/// Port 0 means that there is no port to check.
fn write_health(spec: &ReplicaSpec, it: &mut format::Replica) {
    let (ours, health) = (&spec.health, &mut it.health);
    let period = health.interval_sec.saturating_add(health.timeout_sec);
    health.deadline_sec =
        period.saturating_mul(ours.retries.into()).saturating_add(ours.start_period_ms.div_ceil(1000));
    // A replica of ours is ready at its first passed check, but 0 would mean the default.
    health.grace_sec = 1;
    health.host = ours.headers.get("Host").map(|it| it.expose().to_owned()).unwrap_or_default();
    match &ours.check {
        HealthCheck::Http { path, port, .. } => (health.path, it.port) = (path.clone(), *port),
        HealthCheck::Tcp { port } => it.port = *port,
        HealthCheck::Exec { command } => {
            let shell =
                ["/bin/sh", "-c"].iter().filter(|_| command.first().is_some_and(|it| it == "CMD-SHELL"));
            health.exec = shell.map(ToString::to_string).chain(command.iter().skip(1).cloned()).collect();
        }
        HealthCheck::None | HealthCheck::Disabled | HealthCheck::Unknown => {}
    }
}

/// A container has one check, so a command replaces that of the port.
fn read_health(it: &format::Replica, spec: &mut ReplicaSpec) {
    let (health, ours) = (&it.health, &mut spec.health);
    ours.check = match (set(health.exec.clone()), set(health.path.clone()), it.port) {
        (Some(exec), ..) => HealthCheck::Exec { command: [vec!["CMD".to_owned()], exec].concat() },
        (.., 0) => HealthCheck::None,
        (_, Some(path), port) => HealthCheck::Http { path, port, expect: Vec::new() },
        (.., port) => HealthCheck::Tcp { port },
    };
    [ours.interval_ms, ours.timeout_ms] =
        [ours.interval_ms, ours.timeout_ms].map(|it| set(it).unwrap_or(5000));
    // No failure counts before the deadline.
    ours.start_period_ms = health.deadline_sec.saturating_mul(1000);
    // A replica that is not healthy yet is checked every second, so this waits after its first passed check.
    let grace = set(health.grace_sec).unwrap_or(DEFAULT_GRACE_S);
    ours.success_threshold = u32::try_from(grace).unwrap_or(u32::MAX).saturating_add(1);
    ours.headers.extend(set(&*health.host).map(|host| ("Host".to_owned(), Secret::new(host))));
}

fn invalid(path: &[&str]) -> String {
    let path = path.join(".");
    let capital = |word: &str| word.split_at_checked(1).map(|(first, rest)| first.to_uppercase() + rest);
    let words = path.split('_').take(1).map(str::to_owned).chain(path.split('_').skip(1).filter_map(capital));
    words.collect::<String>() + " is not valid"
}

/// How a field of ours is written, and how it is read back.
type Unit<Ours, Theirs> = (fn(&Ours) -> Theirs, fn(&Theirs) -> Option<Ours>);

const SECONDS: Unit<u64, u64> = (|it| it.div_ceil(1000), |it| it.checked_mul(1000));
const SIGNED: Unit<Option<u64>, i64> =
    (|it| it.map_or(0, u64::cast_signed), |it| Some(u64::try_from(*it).ok().and_then(set)));
/// Rounded down, so that a limit holds.
const MEGABYTES: Unit<Option<u64>, u64> =
    (|it| it.map_or(0, |bytes| (bytes >> 20).max(1)), |it| it.checked_mul(1 << 20).map(set));
#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "small"
)]
const CORES: Unit<Option<u64>, f64> =
    (|it| it.unwrap_or(0) as f64 / 1000.0, |it| Some(set((it * 1000.0).round() as u64)));

fn same<T: Clone>() -> Unit<T, T> {
    (T::clone, |it| Some(it.clone()))
}

fn optional<T: Clone + Default + PartialEq>() -> Unit<Option<T>, T> {
    (|it| it.clone().unwrap_or_default(), |it| Some(set(it.clone())))
}

fn id<T: ToString + FromStr<Err = InvalidId>>() -> Unit<T, String> {
    (|it| ids::published(it), |it| ids::local("", it).ok())
}

fn text<T: ToString + FromStr>() -> Unit<T, String> {
    (T::to_string, |it| it.parse().ok())
}

/// One address of several. Text that is not an address counts as none.
fn first<T: ToString + FromStr>() -> Unit<Vec<T>, String> {
    (|it| it.first().map(T::to_string).unwrap_or_default(), |it| Some(it.parse().into_iter().collect()))
}

fn each<Ours, T: Mirror<Ours>>() -> Unit<Vec<Ours>, Vec<T>> {
    (|all| all.iter().map(T::of).collect(), |all| all.iter().map(|it| it.read().ok()).collect())
}

/// The first row that matches applies. A value without a row gets the first name.
fn names<T: Copy + PartialEq>(rows: &[(&str, T)]) -> (impl Fn(&T) -> String, impl Fn(&String) -> Option<T>) {
    let row = move |value: T| rows.iter().find(|it| it.1 == value).or(rows.first());
    let write = move |value: &T| row(*value).map(|it| it.0.to_owned()).unwrap_or_default();
    (write, move |name: &String| rows.iter().find(|it| it.0 == name).map(|it| it.1))
}
