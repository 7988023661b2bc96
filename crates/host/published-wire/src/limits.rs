//! What the format cannot express. Each function returns the first such setting, by its name in a Compose file, and
//! accounts for every field of its argument: a new field does not compile until it is passed or refused here.

use host_proto::desired::HealthCheck::Http;
use host_proto::desired::{
    Action, DesiredState, Domain, EngineOverrides, File, Health, HttpRoute, Image, Ingress, Mount,
    MountSource as Origin, Network, Peer, ReplicaSpec, Resources, Route, RouteKind, Security, Stop, Volume,
    VolumeOrigin, compose_key,
};
use host_proto::stream::ExecOpen;
use host_proto::task::{BUILT_IN_REGISTRY, Build, Recipe, Source};

use crate::Result;
pub use crate::format::MAX_FILE_BYTES;
use crate::format::is_default;

/// What a host of the published format lacks, apart from the settings that a plan refuses for it.
pub const MISSING_FEATURES: [&str; 14] = [
    "backups, restores, moves and rehearsals",
    "adoption of Compose projects",
    "detection of lost volumes, second writers and clones",
    "keeping the data in an image's VOLUME through an update",
    "an init process, and an image's own health check",
    "stable service addresses",
    "resolving tags to digests, image updates, and pulls from two private registries at once",
    "access rules, paths, limits, canaries, the access log and request telemetry on its ingress",
    "holding requests while a service is updated stop-first",
    "a service's domain in its HTTP health check, and new volumes that belong to the image's user",
    "start order after a reboot",
    "secrets kept only in memory",
    "logs of removed containers",
    "verified signatures and rollback of its upgrades",
];

/// Each row is a function. The fields in brackets are translated, or need no host. Each other field is refused under
/// its key if it is not at its default, or if its condition holds.
macro_rules! checks {
    (@used $field:ident) => { !is_default($field) };
    (@used $field:ident $used:expr) => { $used };
    ($($vis:vis $name:ident($type:ident) [$($passed:ident)*] $($field:ident $key:literal $(if $used:expr)?),*;)*) => {$(
        $vis fn $name($type { $($passed: _,)* $($field),* }: &$type) -> Result {
            $(if checks!(@used $field $($used)?) { return Err($key.to_owned()); })*
            Ok(())
        }
    )*};
}

checks! {
    container(ReplicaSpec) [
        replica_id service_id release_id project service number name spec_hash desired kind image user env mounts
        resources restart health stop update_order labels security init depends_on boot_after engine joins sole_writer
        temporary
    ]
        command "an empty command" if command.iter().any(Vec::is_empty), workdir "working_dir", hostname "hostname",
        entrypoint "an empty entrypoint" if entrypoint.iter().any(Vec::is_empty), extra_hosts "extra_hosts",
        networks "networks (more than one)" if networks.len() != 1, logging "logging", host_access "host access",
        inherited_volumes "volumes (anonymous)", wait_for_server "x-muster.wait_for_server",
        telemetry "x-muster.telemetry";
    engine(EngineOverrides) [config host_config] platform "platform";
    image(Image) [reference digest] pull "pull_policy";
    resources(Resources) [cpu_millis memory_bytes memory_swap_bytes memory_reserved_bytes shm_bytes]
        pids "pids_limit", ulimits "ulimits";
    job_resources(Resources) [memory_bytes memory_reserved_bytes pids ulimits] cpu_millis "cpus in a job",
        memory_swap_bytes "memswap_limit in a job", shm_bytes "shm_size in a job";
    health(Health) [interval_ms timeout_ms start_period_ms retries]
        check "x-muster.health.http (status codes)" if matches!(check, Http { expect, .. } if !expect.is_empty()),
        headers "x-muster.health.http (headers)" if headers.keys().any(|it| it != "Host"),
        success_threshold "x-muster.health.success_threshold" if *success_threshold > 1;
    stop(Stop) [grace_ms] signal "stop_signal";
    security(Security) [] cap_add "cap_add", cap_drop "cap_drop", read_only_root "read_only",
        no_new_privileges "security_opt", sysctls "sysctls";
    mount(Mount) [target read_only] options "volumes (a relative path, subpath, nocopy or mode)",
        source "volumes (a host path, or the size of a tmpfs)"
            if !matches!(source, Origin::Volume { .. } | Origin::File { .. } | Origin::Tmpfs { size_bytes: None });
    pub domain(Domain) [name port https probe] path "a domain's path", h2c "a domain's protocol",
        timeout_ms "a domain's timeout" if *timeout_ms != Domain::default().timeout_ms, strip_path "strip_path",
        max_body_bytes "a domain's max_body_size" if *max_body_bytes != Domain::default().max_body_bytes;
    pub(crate) build(Build) [id log_offset timeout_ms recipe no_cache] secrets "build.secrets", pull "build.pull",
        image "a push to another registry" if !image.starts_with(BUILT_IN_REGISTRY),
        auth "a registry login for a base image" if auth.iter().any(|it| !it.is_for("docker.io"));
    pub(crate) recipe(Recipe) [dockerfile args platform cache_from] target "build.target", labels "build.labels",
        context "build.context (a URL)" if !matches!(context, Source::Archive(_)), no_network "build.network",
        additional_contexts "build.additional_contexts", extra_hosts "build.extra_hosts";
    pub(crate) state(DesiredState) [
        epoch generation base_generation adopt removals section_hashes fenced_replica_ids mode networks peers dns
        volumes files replicas ready_ports probes routes ingress certificates registry gc
    ]
        firewall "a firewall rule that rejects" if firewall.iter().any(|it| it.action != Action::Accept),
        mesh "a subnet that several hosts use" if mesh.iter().any(|it| !it.aliases.is_empty()), takeovers "an adoption",
        retired_replica_ids "a removal during adoption";
    pub(crate) network(Network) [id name bridge project_id project subnet gateway mtu egress internal_dns]
        trusted_interface "a trusted interface";
    pub(crate) peer(Peer) [host_id public_key allowed_ips endpoints keepalive_s] via_host_id "a relay",
        psk "a pre-shared key";
    pub(crate) volume(Volume) [id name state delete_confirmation owner_service_id incarnation data_set has_data]
        options "volumes (driver_opts)",
        driver "volumes (driver)" if driver != "local", uploads "volumes (a relative path)",
        origin "volumes (external)" if *origin == Some(VolumeOrigin::External);
    pub(crate) file(File) [id sha256 mode secret] inline_b64 "a file without content" if inline_b64.is_none(),
        uid "a file's uid", gid "a file's gid", size_bytes "a file over 256 KiB" if *size_bytes > MAX_FILE_BYTES;
    pub(crate) port(Route) [id listen_port hosts upstreams] kind "ports (UDP)" if *kind != RouteKind::Tcp,
        listen_ip "ports (a host address)" if listen_ip.is_some_and(|it| !it.is_unspecified());
    pub(crate) ingress(Ingress) [access_log trusted_proxies acme_thumbprint routes exports acme]
        http_port "another HTTP port" if *http_port != 80, https_port "another HTTPS port" if *https_port != 443;
    pub(crate) route(HttpRoute) [domain service_id service upstreams canary hold] rules "a domain's access rules";
    pub(crate) exec(ExecOpen) [stream_id replica_id command tty] user "--user", workdir "--workdir",
        env "--env" if env.keys().any(|it| it != "TERM");
}

pub fn replica(it: &ReplicaSpec) -> Result {
    let overrides = it.engine.config.keys().chain(it.engine.host_config.keys());
    overrides.filter(|it| *it != "ExposedPorts").try_for_each(|field| Err(compose_key(field)))?;
    it.mounts.iter().try_for_each(mount)?;
    container(it).and(engine(&it.engine)).and(image(&it.image)).and(resources(&it.resources))?;
    health(&it.health).and(stop(&it.stop)).and(security(&it.security))
}

/// What the format has for replicas, but not for jobs.
pub fn job(it: &ReplicaSpec) -> Result {
    if it.entrypoint.is_some() { Err("entrypoint in a job".to_owned()) } else { job_resources(&it.resources) }
}
