//! The `x-muster:` extension: singletons, placement, update order and deadline, and health checks run by the host
//! agent.

use hosting_model::service::image_update::{Action, ImageUpdates};
use hosting_model::service::{Order, Placement, Rehearse, Spread};
use model::{Selector, label, name};

use super::health;
use super::problem::Problems;
use super::service::{Draft, unsupported};
use super::walk::{Cursor, quoted};

const SERVICE_KEYS: [&str; 18] = [
    "backup",
    "backup_before_deploy",
    "major_upgrade",
    "singleton",
    "share_volumes",
    "wait_for_server",
    "placement",
    "update_order",
    "deadline",
    "health",
    "allow_host_paths",
    "domains",
    "jobs",
    "canary",
    "image_updates",
    "telemetry",
    "rehearse",
    "project_variables",
];

/// Whether host paths are allowed. Must be read before mounts.
pub(super) fn allows_host_paths(cursor: Option<&Cursor>, problems: &mut Problems<'_>) -> bool {
    let value = cursor.and_then(|cursor| cursor.get("allow_host_paths"));
    value.filter(|value| !value.is_null()).and_then(|value| value.boolean(problems)).unwrap_or(false)
}

/// Validates the top-level `x-muster:`.
pub(super) fn check_top_level(cursor: &Cursor, problems: &mut Problems<'_>) {
    const KEYS: [&str; 4] = ["allow_host_paths", "build", "telemetry", "rehearse"];
    for (key, value) in cursor.entries(problems).into_iter().filter(|(key, _)| !KEYS.contains(&key.as_str()))
    {
        unsupported(&value, &key, &[], &KEYS, problems);
    }
}

/// A boolean in `x-muster` of the project or of a service, if it is set.
pub(super) fn flag(owner: &Cursor, key: &str, problems: &mut Problems<'_>) -> Option<bool> {
    owner.get("x-muster")?.get(key).filter(|value| !value.is_null())?.boolean(problems)
}

/// `x-muster.rehearse` of the project or of a service, each of which has one alternative to the default.
pub(super) fn rehearse(
    owner: &Cursor,
    alternative: Rehearse,
    problems: &mut Problems<'_>,
) -> Option<Rehearse> {
    let cursor = owner.get("x-muster")?.get("rehearse").filter(|value| !value.is_null());
    super::jobs::parse_choice(cursor, &[(alternative.as_str(), alternative)], problems)
}

/// `x-muster:` of a service.
pub(super) fn service(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "singleton" => draft.is_singleton = value.boolean(problems).unwrap_or(false),
            "wait_for_server" => draft.container.wait_for_server = value.boolean(problems).unwrap_or(false),
            "share_volumes" => draft.placement.share_volumes = value.boolean(problems).unwrap_or(false),
            "backup_before_deploy" => draft.update.backup = value.boolean(problems),
            "major_upgrade" => {
                let choices = [("reload", true), ("in_place", false)];
                draft.update.reload = super::jobs::parse_choice(Some(value), &choices, problems);
            }
            "placement" => placement(&value, &mut draft.placement, problems),
            "update_order" => match value.text(problems).as_deref() {
                Some("start_first" | "start-first") => draft.order = Some(Order::StartFirst),
                Some("stop_first" | "stop-first") => draft.order = Some(Order::StopFirst),
                Some(other) => {
                    problems.error(
                        &value,
                        format!("invalid order {}; use start_first or stop_first", quoted(other)),
                    );
                }
                None => {}
            },
            "deadline" => match value.duration_ms(problems) {
                Some(0) => problems.error(&value, "must be longer than 0s"),
                deadline => draft.update.deadline_ms = deadline,
            },
            "health" => {
                draft.agent_health = health::read_agent_check(&value, problems).map(|health| (health, value))
            }
            "allow_host_paths" | "backup" | "domains" | "jobs" | "canary" | "image_updates" | "telemetry"
            | "rehearse" | "project_variables" => {}
            _ => unsupported(&value, &key, &[], &SERVICE_KEYS, problems),
        }
    }
}

/// `x-muster.image_updates` of a service: an action, or a map with `action` and `interval`.
pub(super) fn image_updates(service: &Cursor, problems: &mut Problems<'_>) -> Option<ImageUpdates> {
    let mut cursor = service.get("x-muster")?.get("image_updates").filter(|value| !value.is_off())?;
    let mut updates = ImageUpdates::default();
    if cursor.is_map() {
        cursor.check_keys(&["action", "interval"], problems);
        updates.interval_ms = cursor.get("interval").and_then(|value| value.duration_ms(problems));
        if updates.interval_ms.is_some_and(|interval| !(10_000..=30 * 86_400_000).contains(&interval)) {
            problems.error(&cursor, "the interval must be between 10s and 720h");
        }
        cursor = cursor.require("action", problems)?;
    }
    updates.action = super::jobs::parse_choice(
        Some(cursor),
        &Action::ALL.map(|action| (action.as_str(), action)),
        problems,
    )?;
    Some(updates)
}

fn placement(cursor: &Cursor, placement: &mut Placement, problems: &mut Problems<'_>) {
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "keep_replacement" => placement.keep_replacement = value.boolean(problems).unwrap_or(false),
            "host" => {
                let Some(text) = value.text(problems) else { continue };
                match name::label(&text, 255) {
                    Ok(host) => placement.host = Some(host.to_owned()),
                    Err(error) => problems.error(&value, error.to_string()),
                }
            }
            "selector" => {
                let Some(text) = value.text(problems) else { continue };
                match Selector::parse(&text) {
                    // Store the canonical form, so that whitespace changes do not change the spec.
                    Ok(selector) => placement.selector = Some(selector.to_string()),
                    Err(error) => {
                        problems.error(&value, format!("{} is not a valid selector: {error}", quoted(&text)))
                    }
                }
            }
            "spread" => match value.text(problems) {
                Some(text) if text == "host" => placement.spread = Some(Spread::Hosts),
                Some(text)
                    if label::LabelChange::replacing([(text.clone(), String::new())].into()).is_ok() =>
                {
                    placement.spread = Some(Spread::Label(text));
                }
                Some(text) => problems.error(&value, format!("{} is not a valid label key", quoted(&text))),
                None => {}
            },
            _ => {
                unsupported(&value, &key, &[], &["host", "selector", "spread", "keep_replacement"], problems)
            }
        }
    }
}
