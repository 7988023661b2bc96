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
pub(super) fn image(at: &Cursor, problems: &mut Problems<'_>) -> Option<ImageRef> {
    let is_built = at.get("build").is_some_and(|build| !build.is_null());
    let Some(value) = at.get("image").filter(|value| !(value.is_null() || is_built && value.is_off())) else {
        if !is_built {
            problems.error(at, "has no image");
        }
        return None;
    };
    let text = value.text(problems)?;
    text.parse()
        .map_err(|error: hosting_model::service::InvalidImage| problems.error(&value, error.to_string()))
        .ok()
}

/// Parses a string that is split into words, or a list of words. An empty value clears the image's default.
pub(super) fn command(at: &Cursor, problems: &mut Problems<'_>) -> Option<Vec<String>> {
    if at.is_list() {
        return Some(at.texts(problems));
    }
    let text = at.text(problems)?;
    let (words, operator) = shell::words(&text)
        .map_err(|reason| problems.error(at, format!("{}: {reason}", quoted(&text))))
        .ok()?;
    if let Some(operator) = operator {
        let fix = "write [\"sh\", \"-c\", \"…\"] to use a shell";
        problems.warn_serious(
            at,
            format!("everything from {operator} on is dropped, as in Docker Compose; {fix}"),
        );
    }
    Some(words)
}

fn user(at: &Cursor, problems: &mut Problems<'_>) -> Option<String> {
    let text = at.text(problems)?;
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
            at,
            format!("{} is not a valid user: a name or number, with a group after a colon", quoted(&text)),
        );
    }
    Some(text)
}

fn signal(at: &Cursor, problems: &mut Problems<'_>) -> Option<String> {
    let text = at.text(problems)?.to_ascii_uppercase();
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
            at,
            format!("{} is not a valid signal; write SIGTERM or a number from 1 to 64", quoted(&name)),
        );
    }
    Some(name)
}

fn pull(at: &Cursor, problems: &mut Problems<'_>) -> Pull {
    let text = at.text(problems).unwrap_or_default();
    match text.as_str() {
        "missing" | "if_not_present" | "build" => {}
        "always" => return Pull::Always,
        "never" => return Pull::Never,
        _ if matches!(text.as_str(), "daily" | "weekly" | "refresh") || text.starts_with("every_") => {
            problems.warn(at, "treated as always: hosts do not track the age of images");
            return Pull::Always;
        }
        _ => {
            problems.error(at, format!("invalid pull policy {}; use always, missing or never", quoted(&text)))
        }
    }
    Pull::Missing
}
