//! `deploy:`, `restart:` and `depends_on:`: replica count, resources, restart policy and start order.

use hosting_model::service::{Condition, Dependency, MAX_REPLICAS, Order, Placement, Restart};

use super::problem::Problems;
use super::service::{Draft, Use, UseKind, unsupported};
use super::walk::{Cursor, quoted};
use super::{MAX_SERVICES, engine, keys, security};

/// `deploy:`
pub(super) fn read(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    const KNOWN_KEYS: [&str; 7] =
        ["mode", "endpoint_mode", "replicas", "resources", "restart_policy", "update_config", "placement"];
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "mode" => mode(&value, draft, problems),
            "endpoint_mode" => match value.text(problems).as_deref() {
                Some("dnsrr") => draft.placement.direct_addresses = true,
                Some("vip" | "") | None => {}
                Some(other) => problems.warn(&value, format!("ignored {}; use vip or dnsrr", quoted(other))),
            },
            "replicas" => replicas(&value, draft, problems),
            "resources" => resources(&value, draft, problems),
            "restart_policy" => {
                let policy = restart_policy(&value, problems);
                if draft.restart.replace(policy).is_some_and(|other| other != policy) {
                    problems.warn(&value, "overrides restart");
                }
            }
            "update_config" => update_config(&value, draft, problems),
            "placement" => {
                for (key, value) in value.entries(problems) {
                    match key.as_str() {
                        "constraints" => constraints(&value, &mut draft.placement, problems),
                        _ => unsupported(&value, &key, keys::PLACEMENT, &["constraints"], problems),
                    }
                }
            }
            _ => unsupported(&value, &key, keys::DEPLOY, &KNOWN_KEYS, problems),
        }
    }
}

fn mode(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    let Some(text) = cursor.text(problems) else { return };
    draft.one_shot = text.ends_with("-job");
    match text.strip_suffix("-job").unwrap_or(&text) {
        "" | "replicated" => {}
        "global" => draft.is_global = true,
        _ => problems.error(cursor, format!("invalid mode {}; use replicated or global", quoted(&text))),
    }
}

/// Swarm's constraints on host names and labels. `x-muster.placement` takes precedence.
fn constraints(cursor: &Cursor, placement: &mut Placement, problems: &mut Problems<'_>) {
    let mut terms = Vec::new();
    for item in cursor.items(problems) {
        let Some(text) = item.text(problems) else { continue };
        let operator = if text.contains("!=") { "!=" } else { "==" };
        let (key, value) =
            text.split_once(operator).map_or(("", ""), |(key, value)| (key.trim(), value.trim()));
        match key.strip_prefix("node.labels.") {
            Some(label) => terms.push(format!("{label}{operator}{value}")),
            None if (key, operator) == ("node.hostname", "==") && model::name::label(value, 255).is_ok() => {
                placement.host.get_or_insert_with(|| value.to_owned());
            }
            None => {
                problems.warn(&item, "ignored: only node.hostname == NAME and node.labels.* choose hosts")
            }
        }
    }
    if !terms.is_empty() && placement.selector.is_none() {
        match model::Selector::parse(&terms.join(",")) {
            Ok(selector) => placement.selector = Some(selector.to_string()),
            Err(error) => problems.error(cursor, format!("invalid label constraint: {error}")),
        }
    }
}

/// `deploy.replicas` and `scale`.
pub(super) fn replicas(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    let Some(count) = cursor.number_u32(MAX_REPLICAS, problems) else { return };
    if draft.replicas.as_ref().is_some_and(|(other, _)| *other != count) {
        problems.error(cursor, "scale: and deploy.replicas are different numbers; keep one of them");
    }
    draft.replicas = Some((count, cursor.clone()));
}

fn resources(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "limits" => security::deploy_limits(&value, &mut draft.container, problems),
            "reservations" => {
                for (key, value) in value.entries(problems) {
                    reservation(&key, &value, draft, problems);
                }
            }
            _ => unsupported(&value, &key, &[], &["limits", "reservations"], problems),
        }
    }
}

fn reservation(key: &str, value: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    let reserve = &mut draft.placement.reserve;
    match key {
        _ if value.is_null() => {}
        "devices" => engine::add(
            &mut draft.container.engine,
            "DeviceRequests",
            engine::device_requests(value, None, problems),
        ),
        "cpus" => reserve.cpu_millis = value.cpu_millis(problems).filter(|millis| *millis > 0),
        "memory" => reserve.memory_bytes = value.bytes(problems).filter(|bytes| *bytes > 0),
        _ => unsupported(value, key, keys::RESOURCES, &["cpus", "memory"], problems),
    }
}

/// `restart:`
pub(super) fn restart(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Restart> {
    let text = cursor.text(problems)?;
    let (policy, retries) = text.split_once(':').map_or((text.as_str(), None), |(a, b)| (a, Some(b)));
    match (policy, retries) {
        ("always" | "unless-stopped" | "any", None) => Some(Restart::Always),
        ("no" | "none" | "false", None) => Some(Restart::Never),
        ("on-failure", None) => Some(Restart::OnFailure { max_retries: None }),
        ("on-failure", Some(retries)) if retries.parse::<u32>().is_ok_and(|number| number <= 1000) => {
            Some(Restart::OnFailure { max_retries: retries.parse().ok().filter(|count| *count > 0) })
        }
        _ => {
            let text = format!(
                "{} is not one of no, always, unless-stopped, on-failure and on-failure:3",
                quoted(&text)
            );
            problems.error(cursor, text);
            None
        }
    }
}

fn restart_policy(cursor: &Cursor, problems: &mut Problems<'_>) -> Restart {
    let (mut policy, mut max_retries) = (Restart::Always, None);
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "condition" => match value.text(problems).as_deref() {
                Some("none" | "no") => policy = Restart::Never,
                Some("on-failure") => policy = Restart::OnFailure { max_retries: None },
                Some("any" | "always" | "unless-stopped") | None => {}
                Some(other) => {
                    problems
                        .error(&value, format!("{} is not one of none, on-failure and any", quoted(other)));
                }
            },
            "max_attempts" => max_retries = value.number_u32(1000, problems).map(|number| (number, value)),
            "delay" | "window" => problems.warn(&value, "the engine applies its own restart backoff"),
            _ => unsupported(&value, &key, &[], &["condition", "max_attempts", "delay", "window"], problems),
        }
    }
    match (policy, max_retries) {
        (Restart::OnFailure { .. }, Some((number, _))) => {
            Restart::OnFailure { max_retries: (number > 0).then_some(number) }
        }
        (Restart::Always, Some((_, cursor))) => {
            problems.warn(&cursor, "only applies with condition: on-failure");
            policy
        }
        (policy, _) => policy,
    }
}

fn update_config(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "order" => match value.text(problems).as_deref() {
                Some("start-first") => draft.order = Some(Order::StartFirst),
                Some("stop-first") => draft.order = Some(Order::StopFirst),
                Some(other) => {
                    problems.error(
                        &value,
                        format!("invalid order {}; use start-first or stop-first", quoted(other)),
                    );
                }
                None => {}
            },
            "monitor" => draft.update.monitor_ms = value.duration_ms(problems),
            "failure_action" => match value.text(problems).as_deref() {
                Some("rollback") | None => {}
                Some("pause" | "continue") => draft.update.keeps_failed = true,
                Some(other) => {
                    let text = format!("invalid action {}; use rollback, pause or continue", quoted(other));
                    problems.error(&value, text);
                }
            },
            "parallelism" => draft.update.parallelism = value.number_u32(u32::MAX, problems),
            _ => {
                let known = ["order", "monitor", "failure_action", "parallelism"];
                unsupported(&value, &key, keys::UPDATE, &known, problems);
            }
        }
    }
}

/// `depends_on:`: names, or a map of names to conditions.
pub(super) fn depends_on(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    if has_too_many(cursor, problems) {
        return;
    }
    if cursor.is_list() {
        for item in cursor.items(problems) {
            let Some(service) = item.text(problems) else { continue };
            draft.uses.push(add_dependency(&service, Condition::Started, true, &item, &mut draft.depends_on));
        }
        return;
    }
    for (service, item) in cursor.entries(problems) {
        let (mut condition, mut is_required) = (Some(Condition::Started), true);
        for (key, value) in item.entries(problems) {
            match key.as_str() {
                "condition" => condition = self::condition(&value, problems),
                "required" => is_required = value.boolean(problems).unwrap_or(true),
                "restart" if value.is_off() => {}
                "restart" => {
                    let restarts = value.boolean(problems).unwrap_or(false);
                    draft.restart_with.extend(restarts.then(|| service.clone()));
                }
                _ => unsupported(&value, &key, &[], &["condition", "required", "restart"], problems),
            }
        }
        if let Some(condition) = condition {
            draft.uses.push(add_dependency(&service, condition, is_required, &item, &mut draft.depends_on));
        }
    }
}

/// `links:`: the start order. Their aliases are added in `link`.
pub(super) fn links(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    if has_too_many(cursor, problems) {
        return;
    }
    for item in cursor.items(problems) {
        let Some(text) = item.text(problems) else { continue };
        let name = text.split(':').next().unwrap_or(&text);
        draft.uses.push(add_dependency(name, Condition::Started, true, &item, &mut draft.depends_on));
    }
}

pub(super) fn has_too_many(cursor: &Cursor, problems: &mut Problems<'_>) -> bool {
    let has_too_many = cursor.node.items().len().max(cursor.node.entries().len()) > MAX_SERVICES;
    if has_too_many {
        problems.error(cursor, format!("a project has at most {MAX_SERVICES} services"));
    }
    has_too_many
}

fn condition(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Condition> {
    let text = cursor.text(problems)?;
    match text.as_str() {
        "service_started" => Some(Condition::Started),
        "service_healthy" => Some(Condition::Healthy),
        "service_completed_successfully" => Some(Condition::Completed),
        _ => {
            let known = "service_started, service_healthy or service_completed_successfully";
            problems.error(cursor, format!("invalid condition {}; use {known}", quoted(&text)));
            None
        }
    }
}

/// Adds a dependency to a sorted list. The stronger condition wins if a service is listed twice.
pub(super) fn add_dependency(
    service: &str,
    condition: Condition,
    is_required: bool,
    cursor: &Cursor,
    list: &mut Vec<Dependency>,
) -> Use {
    match list.binary_search_by(|other| other.service.as_str().cmp(service)) {
        Ok(index) => list[index].condition = list[index].condition.max(condition),
        Err(index) => list.insert(index, Dependency { service: service.to_owned(), condition }),
    }
    Use { kind: UseKind::Service { is_required }, name: service.to_owned(), cursor: cursor.clone() }
}
