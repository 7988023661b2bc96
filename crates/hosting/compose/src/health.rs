//! `healthcheck:` and the checks of `x-muster.health`.

use std::collections::BTreeMap;

use hosting_model::service::{Check, Health};

use super::problem::Problems;
use super::service::{Draft, unsupported};
use super::walk::{Cursor, quoted};

/// Maximum value of `retries` and `success_threshold`.
const MAX_RETRIES: u32 = 1_000_000;

/// `healthcheck:`. Without a `test` it adjusts the image's own check.
pub(super) fn read(cursor: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    const KNOWN_KEYS: [&str; 7] =
        ["test", "interval", "timeout", "retries", "start_period", "start_interval", "disable"];
    const NANOS_PER_MS: u64 = 1_000_000;
    let (mut check, mut is_disabled, mut start_interval_ms) = (None, false, 0);
    let mut timing = Health::new(Check::None);
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.node.is_null_or_empty() => {}
            "test" => check = parse_test(&value, problems),
            "disable" => is_disabled = value.boolean(problems).unwrap_or(false),
            "start_interval" => set_ms(&value, &mut start_interval_ms, problems),
            _ if read_timing(&key, &value, &mut timing, problems) => {}
            _ => unsupported(&value, &key, &[], &KNOWN_KEYS, problems),
        }
    }
    if is_disabled {
        draft.container.health = Some(Health::new(Check::None));
        return;
    }
    let mut fields = vec![("start_interval", "StartInterval", start_interval_ms * NANOS_PER_MS)];
    if check.is_none() {
        fields.extend([
            ("interval", "Interval", timing.interval_ms * NANOS_PER_MS),
            ("timeout", "Timeout", timing.timeout_ms * NANOS_PER_MS),
            ("start_period", "StartPeriod", timing.start_period_ms * NANOS_PER_MS),
            ("retries", "Retries", timing.retries.into()),
        ]);
    }
    fields.retain(|(key, ..)| cursor.get(key).is_some_and(|value| !value.is_off()));
    if !fields.is_empty() {
        let fields = fields.into_iter().map(|(_, field, value)| (field, value)).collect();
        draft.container.engine.config.insert("Healthcheck".to_owned(), fields);
    }
    draft.container.health = check.map(|check| Health { check, ..timing });
}

/// `x-muster.health`: an `http:` or `tcp:` check run by the host agent, with the timing keys of `healthcheck:`.
pub(super) fn read_agent_check(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Health> {
    const KNOWN_KEYS: [&str; 7] =
        ["http", "tcp", "interval", "timeout", "retries", "start_period", "success_threshold"];
    let mut check = None;
    let mut timing = Health::new(Check::None);
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "http" => check = http(&value, problems),
            "tcp" => check = tcp(&value, problems),
            "success_threshold" => {
                timing.success_threshold =
                    value.number_u32(MAX_RETRIES, problems).filter(|number| *number > 0).unwrap_or(1);
            }
            _ if read_timing(&key, &value, &mut timing, problems) => {}
            _ => unsupported(&value, &key, &[], &KNOWN_KEYS, problems),
        }
    }
    if cursor.get("http").is_none() && cursor.get("tcp").is_none() {
        problems.error(cursor, "requires http: or tcp:");
    }
    Some(Health { check: check?, ..timing })
}

fn read_timing(key: &str, value: &Cursor, timing: &mut Health, problems: &mut Problems<'_>) -> bool {
    match key {
        "interval" => set_ms(value, &mut timing.interval_ms, problems),
        "timeout" => set_ms(value, &mut timing.timeout_ms, problems),
        "start_period" => {
            timing.start_period_ms = value.duration_ms(problems).unwrap_or(timing.start_period_ms);
        }
        "retries" => match value.number_u32(MAX_RETRIES, problems) {
            Some(0) | None => {}
            Some(number) => timing.retries = number,
        },
        _ => return false,
    }
    true
}

fn set_ms(value: &Cursor, target: &mut u64, problems: &mut Problems<'_>) {
    match value.duration_ms(problems) {
        // As in Docker, 0 means the default.
        Some(0) | None => {}
        Some(ms) => *target = ms,
    }
}

/// Parses `test`: a shell command, or a list that begins with `NONE`, `CMD` or `CMD-SHELL`.
fn parse_test(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Check> {
    let shell = |words: &[String]| Check::Exec {
        command: [&["/bin/sh".to_owned(), "-c".to_owned()], words].concat(),
    };
    if !cursor.is_list() {
        return cursor.text(problems).map(|script| shell(&[script]));
    }
    let words = cursor.texts(problems);
    match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["NONE", ..] => Some(Check::None),
        ["CMD-SHELL", _, ..] => Some(shell(&words[1..])),
        ["CMD", _, ..] => Some(Check::Exec { command: words.into_iter().skip(1).collect() }),
        _ => {
            let text = "must be a string, or a list that begins with CMD, CMD-SHELL or NONE";
            problems.error(cursor, text);
            None
        }
    }
}

fn http(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Check> {
    let (mut port, mut path, mut host_header) = (None, "/".to_owned(), None);
    let (mut headers, mut expect) = (BTreeMap::new(), Vec::new());
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            "port" => port = value.port(problems),
            "path" => path = http_path(&value, problems)?,
            "host" => {
                host_header = value.text(problems).filter(|text| is_header_value(text, &value, problems))
            }
            "headers" => {
                for (name, value) in value.entries(problems) {
                    let Some(text) = value.text(problems) else { continue };
                    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
                    if name.is_empty() || !name.bytes().all(is_token) {
                        problems.error(&value, format!("{} is not a valid header name", quoted(&name)));
                    } else if is_header_value(&text, &value, problems) {
                        headers.insert(name, text);
                    }
                }
            }
            "expect" => {
                let codes = value.one_or_many(problems);
                let code = |item: &Cursor| u16::try_from(item.number(100, 599, problems)?).ok();
                expect = codes.iter().filter_map(code).collect();
            }
            _ => unsupported(&value, &key, &[], &["port", "path", "host", "headers", "expect"], problems),
        }
    }
    if port.is_none() && cursor.get("port").is_none() {
        problems.error(cursor, "missing port; set the container port to check");
    }
    Some(Check::Http { port: port?, path, host_header, headers, expect })
}

fn http_path(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<String> {
    let path = cursor.text(problems)?;
    if path.starts_with('/') && path.len() <= 2048 && path.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Some(path);
    }
    problems
        .error(cursor, format!("{} is not a valid path; start it with / and encode spaces", quoted(&path)));
    None
}

fn is_header_value(text: &str, cursor: &Cursor, problems: &mut Problems<'_>) -> bool {
    let is_valid = text.len() <= 4096 && !text.chars().any(char::is_control);
    if !is_valid {
        problems.error(cursor, "a header has control characters or more than 4096 bytes");
    }
    is_valid
}

fn tcp(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Check> {
    let mut port = None;
    if !cursor.is_map() {
        return cursor.port(problems).map(|port| Check::Tcp { port });
    }
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            "port" => port = value.port(problems),
            _ => unsupported(&value, &key, &[], &["port"], problems),
        }
    }
    if port.is_none() && cursor.get("port").is_none() {
        problems.error(cursor, "missing port; set the container port to check");
    }
    Some(Check::Tcp { port: port? })
}
