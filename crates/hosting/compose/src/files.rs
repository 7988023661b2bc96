//! Top-level `secrets`, `configs` and `volumes`.

use host_proto::desired::VolumeOrigin;
use hosting_model::service::{StorageKind, VolumeSpec};

use super::problem::Problems;
use super::service::{Context, check_name, unsupported};
use super::walk::{Cursor, quoted};
use super::{Config, ConfigSource, Secret, SecretSource, keys};

/// Parses a top-level secret.
pub(super) fn secret(name: &str, cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Secret> {
    check_name(name, cursor, problems);
    let sources = sources(cursor, &["file", "environment", "external"], problems);
    let source = match one_source(cursor, sources, problems)? {
        FileContent::File(path) => SecretSource::File(path),
        FileContent::Variable(variable, _) => SecretSource::Variable(variable),
        FileContent::Stored(stored) => SecretSource::Stored(stored.unwrap_or_else(|| name.to_owned())),
        FileContent::Content(_) => return None,
    };
    Some(Secret { name: name.to_owned(), source })
}

/// Parses a top-level config.
pub(super) fn config(
    name: &str,
    cursor: &Cursor,
    context: &Context<'_>,
    problems: &mut Problems<'_>,
) -> Option<Config> {
    check_name(name, cursor, problems);
    let sources = sources(cursor, &["file", "environment", "content"], problems);
    let source = match one_source(cursor, sources, problems)? {
        FileContent::File(path) => ConfigSource::File(path),
        FileContent::Content(content) => ConfigSource::Content(content),
        FileContent::Variable(variable, cursor) => match context.variable(&variable, &cursor, problems) {
            Some(value) => ConfigSource::Content(value),
            None => {
                problems.error(&cursor, format!("the variable {} is not set", quoted(&variable)));
                return None;
            }
        },
        FileContent::Stored(_) => return None,
    };
    Some(Config { name: name.to_owned(), source })
}

/// Whether a network or volume is external, and its name outside the project if it has one.
pub(super) fn external_name(
    key: &str,
    cursor: &Cursor,
    problems: &mut Problems<'_>,
) -> (bool, Option<String>) {
    let external = cursor
        .get("external")
        .filter(|cursor| !cursor.is_null() && (cursor.is_map() || cursor.boolean(problems) == Some(true)));
    let named =
        cursor.get("name").or_else(|| external.as_ref()?.get("name")).filter(|cursor| !cursor.is_off());
    let name =
        named.and_then(|cursor| cursor.text(problems).inspect(|name| check_name(name, &cursor, problems)));
    (external.is_some(), name.or_else(|| external.map(|_| key.to_owned())))
}

/// Parses a top-level volume.
pub(super) fn volume(
    name: &str,
    cursor: &Cursor,
    context: &Context<'_>,
    problems: &mut Problems<'_>,
) -> VolumeSpec {
    check_name(name, cursor, problems);
    if StorageKind::of(name).holds_bind_mounts() {
        problems.error(cursor, "this name is reserved for relative bind mounts; rename the volume");
    }
    let (external, engine_name) = external_name(name, cursor, problems);
    let origin = if external { VolumeOrigin::External } else { VolumeOrigin::Named };
    let mut spec =
        VolumeSpec { engine_name: engine_name.map(|name| (origin, name)), ..VolumeSpec::named(name) };
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "name" | "external" => {}
            "driver" => {
                spec.driver = value.text(problems).filter(|driver| !matches!(driver.as_str(), "" | "local"))
            }
            "driver_opts" => {
                for (option, value) in value.entries(problems) {
                    spec.options.extend(value.text(problems).map(|text| (option, text)));
                }
            }
            _ => unsupported(
                &value,
                &key,
                keys::VOLUME,
                &["driver", "driver_opts", "external", "name"],
                problems,
            ),
        }
    }
    let device = cursor.get("driver_opts").and_then(|options| options.get("device"));
    if let (Some(path), Some(cursor)) = (bound_path(&spec), device) {
        let path = super::mounts::bind_source(path, &cursor, context, problems);
        spec.options.extend(path.map(|path| ("device".to_owned(), path)));
    }
    spec
}

/// The path behind a local volume with `o: bind`.
pub(super) fn bound_path(volume: &VolumeSpec) -> Option<&str> {
    let is_bind = volume.driver.is_none() && volume.options.get("o")?.split(',').any(|word| word == "bind");
    volume.options.get("device").map(String::as_str).filter(|_| is_bind)
}

/// The source of a secret's or config's content.
enum FileContent {
    File(String),
    Variable(String, Cursor),
    Stored(Option<String>),
    Content(String),
}

fn sources(cursor: &Cursor, allowed: &[&str], problems: &mut Problems<'_>) -> Vec<FileContent> {
    let mut sources = Vec::new();
    let mut stored_name = None;
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "name" => stored_name = value.text(problems),
            "external" if value.is_off() => {}
            "external" if !allowed.contains(&"external") => {
                problems.error(&value, "external configs are not supported; give file: or content:");
            }
            "external" => {
                stored_name = stored_name.or_else(|| value.get("name")?.text(problems));
                sources.push(FileContent::Stored(None));
            }
            "file" => sources.extend(value.file_path(problems).map(FileContent::File)),
            "environment" => {
                sources.extend(value.text(problems).map(|name| FileContent::Variable(name, value.clone())));
            }
            "content" if allowed.contains(&"content") => {
                sources.extend(value.text(problems).map(FileContent::Content));
            }
            _ => unsupported(&value, &key, keys::FILE, allowed, problems),
        }
    }
    for source in &mut sources {
        if let FileContent::Stored(name) = source {
            name.clone_from(&stored_name);
        }
    }
    sources
}

fn one_source(
    cursor: &Cursor,
    mut sources: Vec<FileContent>,
    problems: &mut Problems<'_>,
) -> Option<FileContent> {
    match sources.len() {
        1 => sources.pop(),
        0 => {
            let is_refused = ["external", "content", "driver"].iter().any(|key| cursor.get(key).is_some());
            if !is_refused {
                problems.error(cursor, "missing source; set file or environment");
            }
            None
        }
        _ => {
            problems.error(cursor, "has more than one source; keep one");
            None
        }
    }
}
