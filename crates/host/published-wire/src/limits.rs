//! What the format cannot express. Each function returns the first such setting, by its name in a Compose file, and
//! accounts for every field of its argument: a new field does not compile until it is passed or refused here.

use host_proto::desired::{
    DesiredState, Domain, EngineOverrides, File, Health, HealthCheck, HttpRoute, Image, Ingress, Mount,
    MountSource, Network, Peer, Pull, ReplicaSpec, Resources, Route, RouteKind, Security, Stop, Volume,
    VolumeOrigin, compose_key,
};
use host_proto::stream::ExecOpen;
use host_proto::task::{BUILT_IN_REGISTRY, Build, Recipe, Source};

use crate::Result;
pub use crate::format::MAX_FILE_BYTES;
use crate::format::is_default;

/// What a host of the published format lacks, apart from the settings that a plan refuses for it.
pub const MISSING_FEATURES: [&str; 12] = [
    "backups, restores, moves and rehearsals",
    "adoption of Compose projects",
    "detection of lost volumes, second writers and clones",
    "keeping the data in an image's VOLUME through an update",
    "an init process, and an image's own health check",
    "stable service addresses",
    "resolving tags to digests, image updates, and pulls from two private registries at once",
    "access rules, paths, limits, canaries, the access log and request telemetry on its ingress",
    "start order after a reboot",
    "secrets kept only in memory",
    "logs of removed containers",
    "verified signatures and rollback of its upgrades",
];

/// The fields in brackets are translated, or need no host. Each other field is refused under its key if it is not at its
/// default, or if its condition holds.
macro_rules! account {
    ($($type:ident = $value:expr => [$($passed:ident)*] $($field:ident $key:literal $(if $is_used:expr)?),*;)*) => {$(
        let $type { $($passed: _,)* $($field),* } = $value;
        $(if account!(@used $field $($is_used)?) { return Err($key.to_owned()); })*
    )*};
    (@used $field:ident) => { !is_default($field) };
    (@used $field:ident $is_used:expr) => { $is_used };
}

pub fn replica(spec: &ReplicaSpec) -> Result {
    let overrides = spec.engine.config.keys().chain(spec.engine.host_config.keys());
    overrides.filter(|it| *it != "ExposedPorts").try_for_each(|field| Err(compose_key(field)))?;
    let is_cleared = |it: &Option<Vec<String>>| it.as_ref().is_some_and(Vec::is_empty);
    account! {
        ReplicaSpec = spec => [
            replica_id service_id release_id project service number name spec_hash desired kind image user env mounts
            resources restart health stop update_order labels security init depends_on engine joins sole_writer
        ]
            command "an empty command" if is_cleared(command), entrypoint "an empty entrypoint" if is_cleared(entrypoint),
            networks "networks (more than one)" if networks.len() != 1, workdir "working_dir", hostname "hostname",
            extra_hosts "extra_hosts", logging "logging", host_access "host access", telemetry "x-muster.telemetry",
            inherited_volumes "volumes (anonymous)", wait_for_server "x-muster.wait_for_server";
        EngineOverrides = &spec.engine => [config host_config] platform "platform";
        Image = &spec.image => [reference digest] pull "pull_policy" if *pull != Pull::Missing;
        Resources = &spec.resources => [cpu_millis memory_bytes memory_swap_bytes memory_reserved_bytes shm_bytes]
            pids "pids_limit", ulimits "ulimits";
        Health = &spec.health => [interval_ms timeout_ms start_period_ms retries]
            check "x-muster.health.http (status codes)" if matches!(check, HealthCheck::Http { expect, .. } if !expect.is_empty()),
            headers "x-muster.health.http (headers)" if headers.keys().any(|it| it != "Host"),
            success_threshold "x-muster.health.success_threshold" if *success_threshold > 1;
        Stop = &spec.stop => [grace_ms] signal "stop_signal";
        Security = &spec.security => [] cap_add "cap_add", cap_drop "cap_drop", read_only_root "read_only",
            no_new_privileges "security_opt", sysctls "sysctls";
    }
    spec.mounts.iter().try_for_each(|mount| {
        account!(Mount = mount => [source target read_only] options "volumes (a relative path, subpath, nocopy or mode)";);
        match mount.source {
            MountSource::HostPath { .. } => Err("volumes (a host path)".to_owned()),
            MountSource::Tmpfs { size_bytes: Some(_) } => Err("tmpfs (size)".to_owned()),
            MountSource::Tmpfs { .. } | MountSource::Volume { .. } | MountSource::File { .. } => Ok(()),
        }
    })
}

/// What the format has for replicas, but not for jobs.
pub fn job(spec: &ReplicaSpec) -> Result {
    account! {
        Resources = &spec.resources => [memory_bytes memory_reserved_bytes pids ulimits] cpu_millis "cpus in a job",
            memory_swap_bytes "memswap_limit in a job", shm_bytes "shm_size in a job";
    }
    spec.entrypoint.as_ref().map_or(Ok(()), |_| Err("entrypoint in a job".to_owned()))
}

pub fn domain(it: &Domain) -> Result {
    let usual = Domain::default();
    account! {
        Domain = it => [name port https] path "a domain's path", h2c "a domain's protocol",
            strip_path "a domain's strip_path", timeout_ms "a domain's timeout" if *timeout_ms != usual.timeout_ms,
            max_body_bytes "a domain's max_body_size" if *max_body_bytes != usual.max_body_bytes;
    }
    Ok(())
}

pub fn build(it: &Build) -> Result {
    account! {
        Build = it => [id log_offset timeout_ms recipe no_cache] secrets "build.secrets", pull "build.pull",
            image "a push to another registry" if !image.starts_with(BUILT_IN_REGISTRY),
            auth "a registry login for a base image" if auth.iter().any(|it| !it.is_for("docker.io"));
        Recipe = &it.recipe => [dockerfile args platform cache_from] target "build.target", labels "build.labels",
            context "build.context (a URL)" if !matches!(context, Source::Archive(_)), no_network "build.network",
            additional_contexts "build.additional_contexts", extra_hosts "build.extra_hosts";
    }
    Ok(())
}

/// Defines a function for what only the edge checks, because plans refuse it earlier or the server does not send it.
macro_rules! checks {
    ($($name:ident: $type:ident $passed:tt $($field:ident $key:literal $(if $is_used:expr)?),*;)*) => {$(
        pub(crate) fn $name(it: &$type) -> Result {
            account!($type = it => $passed $($field $key $(if $is_used)?),*;);
            Ok(())
        }
    )*};
}

checks! {
    state: DesiredState [
        epoch generation base_generation adopt removals section_hashes fenced_replica_ids mode networks peers dns volumes
        files replicas routes ingress certificates registry gc
    ]
        firewall "a firewall rule that rejects" if firewall.iter().any(|it| it.action != host_proto::desired::Action::Accept),
        mesh "a subnet that several hosts use" if mesh.iter().any(|it| !it.aliases.is_empty()), takeovers "an adoption";
    network: Network [id name bridge project_id project subnet gateway mtu egress internal_dns]
        trusted_interface "a trusted interface";
    peer: Peer [host_id public_key allowed_ips endpoints keepalive_s] via_host_id "a relay", psk "a pre-shared key";
    volume: Volume [id name state delete_confirmation owner_service_id] options "volumes (driver_opts)",
        driver "volumes (driver)" if driver != "local", uploads "volumes (a relative path)",
        origin "volumes (external)" if *origin == Some(VolumeOrigin::External);
    file: File [id sha256 mode secret] uid "a file's uid", gid "a file's gid", inline_b64 "a file without content" if inline_b64.is_none(),
        size_bytes "a secret or config over 256 KiB" if *size_bytes > MAX_FILE_BYTES;
    port: Route [id listen_port hosts upstreams] kind "ports (UDP)" if *kind != RouteKind::Tcp,
        listen_ip "ports (a host address)" if listen_ip.is_some_and(|it| !it.is_unspecified());
    ingress: Ingress [access_log trusted_proxies acme_thumbprint routes exports acme]
        http_port "an HTTP port other than 80" if *http_port != 80, https_port "an HTTPS port other than 443" if *https_port != 443;
    route: HttpRoute [domain service_id service upstreams canary] rules "a domain's access rules";
    exec: ExecOpen [stream_id replica_id command tty] env "--env" if env.keys().any(|it| it != "TERM"), user "--user",
        workdir "--workdir";
}
