//! Parses a service. Dispatches each key to the module for its section and derives the settings that depend on several
//! keys.

use std::cell::Cell;

use hosting_model::service::{
    ContainerSpec, Dependency, FORMAT, Health, Order, Placement, Port, Restart, Scale, ServiceSpec,
    SharedResources, Update,
};

use super::environment::{self, EnvFiles};
use super::keys::KeyPolicy;
use super::mounts::{self, Mounts};
use super::problem::Problems;
use super::walk::{Cursor, quoted};
use super::{Lookup, check, engine, health, keys, networks, ports, process, security};

/// State shared while parsing a project.
#[derive(Clone, Copy)]
pub(super) struct Context<'c> {
    pub(super) env: &'c dyn Lookup,
    pub(super) env_files: &'c EnvFiles<'c>,
    pub(super) allow_host_paths: bool,
    /// Bytes of environment produced so far, from files and variables.
    pub(super) env_bytes: &'c Cell<usize>,
}

impl Context<'_> {
    /// Looks up a variable in the scope of the file that contains `cursor`.
    pub(super) fn variable(&self, name: &str, cursor: &Cursor, problems: &Problems<'_>) -> Option<String> {
        super::Fallback(self.env, &*problems.origin(cursor.position).variables).get(name)
    }
}

/// A service's reference to another resource of the project.
#[derive(Debug, Clone)]
pub(super) struct Use {
    pub(super) kind: UseKind,
    pub(super) name: String,
    pub(super) cursor: Cursor,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UseKind {
    Network,
    Volume,
    Secret,
    Config,
    Service { is_required: bool },
}

/// A partially parsed service.
pub(super) struct Draft {
    pub(super) container: ContainerSpec,
    pub(super) replicas: Option<(u32, Cursor)>,
    pub(super) is_singleton: bool,
    pub(super) is_global: bool,
    pub(super) one_shot: bool,
    pub(super) placement: Placement,
    pub(super) order: Option<Order>,
    /// The update settings other than `order`.
    pub(super) update: Update,
    pub(super) restart: Option<Restart>,
    pub(super) agent_health: Option<(Health, Cursor)>,
    pub(super) depends_on: Vec<Dependency>,
    pub(super) restart_with: Vec<String>,
    pub(super) uses: Vec<Use>,
}

/// A parsed service, with the data needed for project-wide validation.
pub(super) struct ParsedService {
    pub(super) name: String,
    pub(super) cursor: Cursor,
    pub(super) spec: ServiceSpec,
    pub(super) allow_host_paths: bool,
    pub(super) explicit_order: bool,
    pub(super) implied_restart: bool,
    pub(super) restart_with: Vec<String>,
    pub(super) uses: Vec<Use>,
    pub(super) ports: Vec<(Port, Cursor)>,
}

/// Reads one service. One with errors is still returned, so that its dependants report none of their own.
pub(super) fn service(
    name: &str,
    cursor: &Cursor,
    context: &Context<'_>,
    problems: &mut Problems<'_>,
) -> Option<ParsedService> {
    let extension = cursor.get("x-muster");
    let allow_host_paths =
        context.allow_host_paths || crate::muster::allows_host_paths(extension.as_ref(), problems);
    let context = Context { allow_host_paths, ..*context };
    let image = process::image(cursor, problems);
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
        update: Update::new(Order::StartFirst),
        restart: None,
        agent_health: None,
        depends_on: Vec::new(),
        restart_with: Vec::new(),
        uses: Vec::new(),
    };
    let mut mounts = Mounts::default();
    let mut published = Vec::new();
    let entries = cursor.entries(problems);
    // Read `deploy:` last, so that it overrides the legacy keys.
    let (legacy, deploy): (Vec<_>, Vec<_>) = entries.into_iter().partition(|(key, _)| key != "deploy");
    for (key, value) in legacy.into_iter().chain(deploy) {
        match key.as_str() {
            _ if value.is_null() => {}
            // An empty value, as left by an unset variable.
            _ if value.node.text() == Some("") && !matches!(key.as_str(), "command" | "entrypoint") => {}
            "security_opt" => security::options(&value, &context, &mut draft.container, problems),
            "use_api_socket" => mounts::api_socket(&value, &mut mounts, problems),
            "healthcheck" => health::read(&value, &mut draft, problems),
            "ports" => published = ports::read(&value, problems),
            "volumes" => mounts::volumes(&value, &context, &mut mounts, problems),
            "tmpfs" => mounts::tmpfs(&value, &mut mounts, problems),
            "secrets" => mounts::secrets(&value, &mut mounts, problems),
            "configs" => mounts::configs(&value, &mut mounts, problems),
            "x-muster" => crate::muster::service(&value, &mut draft, problems),
            "image" | "build" | "profiles" | "environment" | "env_file" | "networks" => {}
            "container_name" | "labels" | "label_file" | "volumes_from" => {}
            _ if process::read(&key, &value, &mut draft, problems) => {}
            _ if read_runtime_option(&key, &value, &mut draft, problems) => {}
            _ if engine::read(&key, &value, &mut draft.container.engine, problems) => {}
            _ => unsupported(
                &value,
                &key,
                keys::SERVICE,
                &engine::keys().chain(keys::KNOWN_SERVICE_KEYS).collect::<Vec<_>>(),
                problems,
            ),
        }
    }
    draft.container.env = environment::read(cursor, &context, problems);
    draft.container.labels = environment::labels(cursor, &context, problems);
    networks::attach(name, cursor, &mut draft, problems);
    mounts.finish(&mut draft, problems);
    check::container_name(cursor, &draft, problems);
    Some(ParsedService { allow_host_paths, ..finish(name, cursor, draft, published, problems) })
}

/// Reads a key about the container's hostname, security, logging or resources. Returns whether it was handled.
fn read_runtime_option(key: &str, value: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) -> bool {
    let container = &mut draft.container;
    match key {
        "hostname" => {
            container.hostname = value.text(problems);
            if let Some(name) = container.hostname.as_deref().filter(|name| name.len() > 64) {
                problems.error(value, format!("hostname {} is too long; use at most 64 bytes", quoted(name)));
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

/// Derives and validates the settings that depend on several keys.
fn finish(
    name: &str,
    cursor: &Cursor,
    mut draft: Draft,
    mut ports: Vec<(Port, Cursor)>,
    problems: &mut Problems<'_>,
) -> ParsedService {
    check::limits(cursor, &draft, problems);
    if let (Some(mode), Some((_, cursor))) = (draft.container.engine.network_mode(), ports.first()) {
        match mode.split_once(':') {
            Some((_, owner)) => {
                problems.error(cursor, format!("conflicts with network_mode; publish the port on {owner}"))
            }
            None => problems
                .warn_serious(cursor, format!("published ports are ignored with network_mode: {mode}")),
        }
        ports.clear();
    }
    if let Some((health, cursor)) = draft.agent_health.take() {
        if draft.container.health.is_some() {
            problems.error(&cursor, "conflicts with healthcheck; keep one of them");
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
    if let (true, Some((2.., cursor))) = (draft.is_singleton, &draft.replicas) {
        problems.error(cursor, "a singleton has one replica");
    }
    if draft.is_singleton && draft.order == Some(Order::StartFirst) {
        problems.error(cursor, "a singleton cannot be updated start_first, since two would run");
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
        update: Update { order, ..draft.update },
        ports: published,
        domains: Vec::new(),
        depends_on: draft.depends_on,
        // Filled in once the whole project is parsed.
        shared: SharedResources::default(),
        one_shot: draft.one_shot,
        host_access: false,
        image_pins: std::collections::BTreeMap::new(),
        jobs: super::jobs::read(cursor, problems),
        canary: super::canary::read(cursor, problems),
        backup: super::backup::read(cursor, problems),
        image_updates: crate::muster::image_updates(cursor, problems).unwrap_or_default(),
        preview_password: None,
        inherited_hashes: Default::default(),
        rehearse: Default::default(),
    };
    spec.domains = super::domains::read(cursor, &spec, problems);
    let is_server = !(spec.ports.is_empty() && spec.domains.is_empty());
    let default = if is_server { Restart::Always } else { Restart::UnlessCompleted };
    spec.container.restart = draft.restart.unwrap_or(default);
    ParsedService {
        name: name.to_owned(),
        cursor: cursor.clone(),
        spec,
        uses: draft.uses,
        ports,
        explicit_order,
        implied_restart: false,
        restart_with: draft.restart_with,
        allow_host_paths: false,
    }
}

/// Handles a key that no module reads: rejects it, warns, or ignores it. Unknown keys other than `x-` extensions are
/// errors.
pub(super) fn unsupported(
    cursor: &Cursor,
    key: &str,
    table: &'static [(&'static str, KeyPolicy)],
    known: &[&str],
    problems: &mut Problems<'_>,
) {
    match keys::lookup(table, key) {
        Some(KeyPolicy::Ignore) => {}
        Some(KeyPolicy::Warn(_) | KeyPolicy::Reject(_)) if cursor.is_off() => {}
        Some(KeyPolicy::Warn(text)) => problems.warn(cursor, text),
        Some(KeyPolicy::Reject(text)) => problems.error(cursor, text),
        None if key.starts_with("x-muster.") => problems.warn_serious(
            cursor,
            "ignored; a dot does not nest keys, so write x-muster: and the rest indented below it",
        ),
        None if key != "x-muster" && key.eq_ignore_ascii_case("x-muster") => {
            problems.warn_serious(cursor, "ignored; did you mean x-muster?")
        }
        None if key.starts_with("x-") && key != "x-muster" => {}
        None if problems.is_full() => problems.error(cursor, "unknown key"),
        None => {
            let others = table.iter().map(|(name, _)| *name);
            let hint = match keys::similar(key, known.iter().copied().chain(others)) {
                Some(name) => format!("; did you mean {name}?"),
                None => String::new(),
            };
            problems.error(cursor, format!("unknown key {}{hint}", quoted(key)));
        }
    }
}

/// Checks the name of a service, network, volume, secret or config.
pub(super) fn check_name(name: &str, cursor: &Cursor, problems: &mut Problems<'_>) {
    if !hosting_model::service::is_resource_name(name) {
        let rule = format!(
            "up to {} letters, digits, dots, underscores and hyphens",
            hosting_model::service::MAX_RESOURCE_NAME_LEN
        );
        problems.error(cursor, format!("invalid name {}; use {rule}", quoted(name)));
    }
}
