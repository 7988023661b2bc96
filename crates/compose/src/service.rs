//! A service, key by key. What a key means is in the module of its part; here is which keys there are, and what follows
//! from several of them at once.

use std::cell::Cell;

use model::service::{
    ContainerSpec, Dependency, FORMAT, Health, Order, Placement, Port, Restart, Scale, ServiceSpec, Shared,
    Update,
};

use super::environment::{self, EnvFiles};
use super::keys::Said;
use super::mounts::{self, Mounts};
use super::problem::Problems;
use super::walk::{At, shown};
use super::{Lookup, check, engine, health, keys, muster, networks, ports, process, security};

/// What is known while a project is read.
#[derive(Clone, Copy)]
pub(super) struct Context<'c> {
    pub(super) env: &'c dyn Lookup,
    pub(super) env_files: &'c EnvFiles<'c>,
    pub(super) allow_host_paths: bool,
    /// How much text of files and variables has become environment so far.
    pub(super) spent: &'c Cell<usize>,
}

impl Context<'_> {
    /// A variable as the file that contains `at` sees it.
    pub(super) fn variable(&self, name: &str, at: &At, problems: &Problems<'_>) -> Option<String> {
        super::Fallback(self.env, &*problems.origin(at.place).variables).get(name)
    }
}

/// Something of the project that a service needs.
#[derive(Debug, Clone)]
pub(super) struct Use {
    pub(super) kind: UseKind,
    pub(super) name: String,
    pub(super) at: At,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UseKind {
    Network,
    Volume,
    Secret,
    Config,
    Service { is_required: bool },
}

/// A service as it is gathered.
pub(super) struct Draft {
    pub(super) container: ContainerSpec,
    pub(super) replicas: Option<(u32, At)>,
    pub(super) is_singleton: bool,
    pub(super) is_global: bool,
    pub(super) one_shot: bool,
    pub(super) placement: Placement,
    pub(super) order: Option<Order>,
    pub(super) deadline_ms: Option<u64>,
    pub(super) restart: Option<Restart>,
    pub(super) agent_health: Option<(Health, At)>,
    pub(super) depends_on: Vec<Dependency>,
    pub(super) restart_with: Vec<String>,
    pub(super) uses: Vec<Use>,
}

/// A service that was read, with what is checked across services.
pub(super) struct Read {
    pub(super) name: String,
    pub(super) at: At,
    pub(super) spec: ServiceSpec,
    pub(super) allow_host_paths: bool,
    pub(super) explicit_order: bool,
    pub(super) restart_with: Vec<String>,
    pub(super) uses: Vec<Use>,
    pub(super) ports: Vec<(Port, At)>,
}

/// Reads one service. One with errors is still returned, so that its dependants report none of their own.
pub(super) fn service(
    name: &str,
    at: &At,
    context: &Context<'_>,
    problems: &mut Problems<'_>,
) -> Option<Read> {
    let extension = at.get("x-muster");
    let allow_host_paths =
        context.allow_host_paths || muster::allows_host_paths(extension.as_ref(), problems);
    let context = Context { allow_host_paths, ..*context };
    let image = process::image(at, problems);
    // A missing image has been reported; the placeholder lets the other keys be checked.
    let container = ContainerSpec::new(image.or_else(|| "none".parse().ok())?);
    let mut draft = Draft {
        container,
        replicas: None,
        is_singleton: false,
        is_global: false,
        one_shot: false,
        placement: Placement::default(),
        order: None,
        deadline_ms: None,
        restart: None,
        agent_health: None,
        depends_on: Vec::new(),
        restart_with: Vec::new(),
        uses: Vec::new(),
    };
    let mut mounts = Mounts::default();
    let mut published = Vec::new();
    let entries = at.entries(problems);
    // `deploy:` goes before the older keys, so that it comes after them.
    let (older, deploy): (Vec<_>, Vec<_>) = entries.into_iter().partition(|(key, _)| key != "deploy");
    for (key, value) in older.into_iter().chain(deploy) {
        match key.as_str() {
            _ if value.is_null() => {}
            // What an unset variable leaves behind.
            _ if value.node.text() == Some("") && !matches!(key.as_str(), "command" | "entrypoint") => {}
            "security_opt" => security::options(&value, &context, &mut draft.container, problems),
            "use_api_socket" => mounts::api_socket(&value, &mut mounts, problems),
            "healthcheck" => health::read(&value, &mut draft, problems),
            "ports" => published = ports::read(&value, problems),
            "volumes" => mounts::volumes(&value, &context, &mut mounts, problems),
            "tmpfs" => mounts::tmpfs(&value, &mut mounts, problems),
            "secrets" => mounts::secrets(&value, &mut mounts, problems),
            "configs" => mounts::configs(&value, &mut mounts, problems),
            "x-muster" => muster::service(&value, &mut draft, problems),
            "image" | "build" | "profiles" | "environment" | "env_file" | "networks" => {}
            "container_name" | "labels" | "label_file" | "volumes_from" => {}
            _ if process::read(&key, &value, &mut draft, problems) => {}
            _ if surroundings(&key, &value, &mut draft, problems) => {}
            _ if engine::read(&key, &value, &mut draft.container.engine, problems) => {}
            _ => unsupported(
                &value,
                &key,
                keys::SERVICE,
                &engine::keys().chain(keys::KNOWN).collect::<Vec<_>>(),
                problems,
            ),
        }
    }
    draft.container.env = environment::read(at, &context, problems);
    draft.container.labels = environment::labels(at, &context, problems);
    networks::attach(name, at, &mut draft, problems);
    mounts.finish(&mut draft, problems);
    check::container_name(at, &draft, problems);
    Some(Read { allow_host_paths, ..finished(name, at, draft, published, problems) })
}

/// Keys about what is around the process. Whether the key was one.
fn surroundings(key: &str, value: &At, draft: &mut Draft, problems: &mut Problems<'_>) -> bool {
    let container = &mut draft.container;
    match key {
        "hostname" => {
            container.hostname = value.text(problems);
            if let Some(name) = container.hostname.as_deref().filter(|name| name.len() > 64) {
                problems.error(value, format!("hostname {} is too long; use at most 64 bytes", shown(name)));
            }
        }
        "extra_hosts" => container.extra_hosts = networks::extra_hosts(value, problems),

        "cap_add" => container.security.cap_add = security::capabilities(value, true, problems),
        "cap_drop" => container.security.cap_drop = security::capabilities(value, false, problems),
        "read_only" => container.security.read_only_root = value.boolean(problems).unwrap_or(false),

        "sysctls" => container.security.sysctls = security::sysctls(value, problems),
        "ulimits" => container.ulimits = security::ulimits(value, problems),
        "logging" => security::logging(value, container, problems),
        "mem_reservation" => {
            draft.placement.reserve.memory_bytes = value.bytes(problems).filter(|bytes| *bytes > 0);
        }
        _ => return security::resource(key, value, container, problems),
    }
    true
}

/// What follows from several keys at once.
fn finished(
    name: &str,
    at: &At,
    mut draft: Draft,
    mut ports: Vec<(Port, At)>,
    problems: &mut Problems<'_>,
) -> Read {
    check::limits(at, &draft, problems);
    if let (Some(mode), Some((_, at))) = (draft.container.engine.network_mode(), ports.first()) {
        match mode.split_once(':') {
            Some((_, owner)) => {
                problems.error(at, format!("conflicts with network_mode; publish the port on {owner}"))
            }
            None => {
                problems.warn_serious(at, format!("published ports are ignored with network_mode: {mode}"))
            }
        }
        ports.clear();
    }
    if let Some((health, at)) = draft.agent_health.take() {
        if draft.container.health.is_some() {
            problems.error(&at, "conflicts with healthcheck; keep one of them");
        }
        draft.container.health = Some(health);
    }
    let count = draft.replicas.as_ref().map_or(1, |(count, _)| *count);
    let scale = if draft.is_singleton {
        Scale::Singleton
    } else if draft.is_global {
        Scale::Global
    } else {
        Scale::Replicas { count }
    };
    if let (true, Some((2.., at))) = (draft.is_singleton, &draft.replicas) {
        problems.error(at, "a singleton has one replica");
    }
    if draft.is_singleton && draft.order == Some(Order::StartFirst) {
        problems.error(at, "a singleton cannot be updated start_first, since two would run");
    }
    // Without an explicit order, `check` sets the default once all mounts are known.
    let (order, explicit_order) = (draft.order.unwrap_or(Order::StartFirst), draft.order.is_some());

    let mut published: Vec<Port> = ports.iter().map(|(port, _)| port.clone()).collect();
    published.sort();
    let mut spec = ServiceSpec {
        format: FORMAT,
        container: draft.container,
        scale,
        placement: draft.placement,
        update: Update { order, deadline_ms: draft.deadline_ms, replaces_running: false },
        ports: published,
        domains: Vec::new(),
        depends_on: draft.depends_on,
        // Known when all of the project is.
        shared: Shared::default(),
        one_shot: draft.one_shot,
        host_access: false,
        image_pins: std::collections::BTreeMap::new(),
        jobs: super::jobs::read(at, problems),
        canary: super::canary::read(at, problems),
        image_updates: muster::image_updates(at, problems).unwrap_or_default(),
    };
    spec.domains = super::domains::read(at, &spec, problems);
    let is_server = !(spec.ports.is_empty() && spec.domains.is_empty());
    let default = if is_server { Restart::Always } else { Restart::UnlessCompleted };
    spec.container.restart = draft.restart.unwrap_or(default);
    Read {
        name: name.to_owned(),
        at: at.clone(),
        spec,
        uses: draft.uses,
        ports,
        explicit_order,
        restart_with: draft.restart_with,
        allow_host_paths: false,
    }
}

/// A key that nothing reads: refused, harmless, an extension, or not known at all.
pub(super) fn unsupported(
    at: &At,
    key: &str,
    table: &'static [(&'static str, Said)],
    known: &[&str],
    problems: &mut Problems<'_>,
) {
    match keys::of(table, key) {
        Some(Said::Fine) => {}
        Some(Said::Harmless(_) | Said::Refused(_)) if at.is_off() => {}
        Some(Said::Harmless(text)) => problems.warn(at, text),
        Some(Said::Refused(text)) => problems.error(at, text),
        None if key.starts_with("x-") && key != "x-muster" => {}
        None if problems.is_full() => problems.error(at, "unknown key"),
        None => {
            let others = table.iter().map(|(name, _)| *name);
            let advice = match keys::similar(key, known.iter().copied().chain(others)) {
                Some(name) => format!("; did you mean {name}?"),
                None => String::new(),
            };
            problems.error(at, format!("unknown key {}{advice}", shown(key)));
        }
    }
}

/// Checks the name of a service, network, volume, secret or config.
pub(super) fn check_name(name: &str, at: &At, problems: &mut Problems<'_>) {
    if !model::service::is_resource_name(name) {
        let rule = format!(
            "up to {} letters, digits, dots, underscores and hyphens",
            model::service::MAX_RESOURCE_NAME
        );
        problems.error(at, format!("invalid name {}; use {rule}", shown(name)));
    }
}
