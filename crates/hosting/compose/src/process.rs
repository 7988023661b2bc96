//! The container's process: image, command, user and stop behaviour.

use hosting_model::ImageRef;
use hosting_model::service::Pull;

use super::problem::Problems;
use super::service::Draft;
use super::walk::{Cursor, quoted};
use super::{deploy, shell, values};

/// Reads a process-related service key. Returns whether it was handled.
pub(super) fn read(key: &str, value: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) -> bool {
    let container = &mut draft.container;
    match key {
        "command" => container.command = command(value, problems),
        "entrypoint" => container.entrypoint = command(value, problems),
        "working_dir" => {
            container.working_dir = value.text(problems).and_then(|text| {
                values::absolute_path(&text).map_err(|reason| problems.error(value, reason)).ok()
            });
        }
        "user" => container.user = user(value, problems),

        "init" => container.init = value.boolean(problems).unwrap_or(true),
        "stop_grace_period" => {
            container.stop.grace_ms = value.duration_ms(problems).unwrap_or(container.stop.grace_ms);
        }
        "stop_signal" => container.stop.signal = signal(value, problems),
        "pull_policy" => container.pull = pull(value, problems),
        "restart" => draft.restart = deploy::restart(value, problems).or(draft.restart),
        "depends_on" => deploy::depends_on(value, draft, problems),
        "links" => deploy::links(value, draft, problems),
        "scale" => deploy::replicas(value, draft, problems),
        "deploy" => deploy::read(value, draft, problems),
        _ => return false,
    }
    true
}

/// Parses the service's image reference.
pub(super) fn image(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<ImageRef> {
    let is_built = cursor.get("build").is_some_and(|build| !build.is_null());
    let Some(value) = cursor.get("image").filter(|value| !(value.is_null() || is_built && value.is_off()))
    else {
        if !is_built {
            problems.error(cursor, "has no image");
        }
        return None;
    };
    let text = value.text(problems)?;
    text.parse()
        .map_err(|error: hosting_model::service::InvalidImage| problems.error(&value, error.to_string()))
        .ok()
}

/// Parses a string that is split into words, or a list of words. An empty value clears the image's default.
pub(super) fn command(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Vec<String>> {
    if cursor.is_list() {
        return Some(cursor.texts(problems));
    }
    let text = cursor.text(problems)?;
    let (words, operator) = shell::words(&text)
        .map_err(|reason| problems.error(cursor, format!("{}: {reason}", quoted(&text))))
        .ok()?;
    if let Some(operator) = operator {
        let fix = "write [\"sh\", \"-c\", \"…\"] to use a shell";
        problems.warn_serious(
            cursor,
            format!("everything from {operator} on is dropped, as in Docker Compose; {fix}"),
        );
    }
    Some(words)
}

fn user(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<String> {
    let text = cursor.text(problems)?;
    let is_part = |part: &str| {
        part.len() <= 64
            && part
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.' | b'$' | b'@'))
    };
    let mut parts = text.split(':');
    let is_user = parts.by_ref().take(2).all(is_part) && parts.next().is_none();
    if !is_user {
        problems.error(
            cursor,
            format!("{} is not a valid user: a name or number, with a group after a colon", quoted(&text)),
        );
    }
    Some(text)
}

fn signal(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<String> {
    let text = cursor.text(problems)?.to_ascii_uppercase();
    if text.parse::<u8>().is_ok_and(|number| (1..=64).contains(&number)) {
        return Some(text);
    }
    let name = if text.starts_with("SIG") { text } else { format!("SIG{text}") };
    let is_known = name.len() <= 12
        && name.len() > 3
        && name
            .bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || matches!(byte, b'+' | b'-'));
    if !is_known {
        problems.error(
            cursor,
            format!("{} is not a valid signal; write SIGTERM or a number from 1 to 64", quoted(&name)),
        );
    }
    Some(name)
}

fn pull(cursor: &Cursor, problems: &mut Problems<'_>) -> Pull {
    let text = cursor.text(problems).unwrap_or_default();
    match text.as_str() {
        "missing" | "if_not_present" | "build" => {}
        "always" => return Pull::Always,
        "never" => return Pull::Never,
        _ if matches!(text.as_str(), "daily" | "weekly" | "refresh") || text.starts_with("every_") => {
            problems.warn(cursor, "treated as always: hosts do not track the age of images");
            return Pull::Always;
        }
        _ => problems
            .error(cursor, format!("invalid pull policy {}; use always, missing or never", quoted(&text))),
    }
    Pull::Missing
}
