//! Service mounts: `volumes:`, `tmpfs:`, `secrets:` and `configs:`, in short and long syntax.

use std::collections::BTreeMap;

use hosting_model::service::{FileAccess, Mount, MountSource};
use model::document::tree::{Node, Position, Value};
use serde_json::json;

use super::problem::Problems;
use super::service::{Context, Draft, Use, UseKind, unsupported};
use super::walk::{Cursor, quoted};
use super::{engine, keys, origin, values};

/// Maximum user or group id.
const MAX_ID: u32 = u32::MAX - 1;
/// Maximum number of mounts per service.
pub(super) const MAX_MOUNTS: usize = 200;
/// Default directory for secrets.
const SECRETS_DIR: &str = "/run/secrets";

const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];
const SELINUX_WARNING: &str =
    "SELinux relabeling is not applied; label the path on the host if it enforces SELinux";

/// Collects a service's mounts by target.
#[derive(Debug, Default)]
pub(super) struct Mounts {
    targets: BTreeMap<String, (Mounted, Cursor)>,
    uses: Vec<Use>,
}

#[derive(Debug)]
enum Mounted {
    Mount(Mount),
    AnonymousVolume,
    /// A tmpfs with options that only the engine interprets.
    Tmpfs(String),
}

impl Mounts {
    fn add(&mut self, cursor: &Cursor, mount: Mount, problems: &mut Problems<'_>) {
        self.insert(cursor, &mount.target.clone(), Mounted::Mount(mount), problems);
    }

    /// As in Compose, the last mount for a target wins.
    fn insert(&mut self, cursor: &Cursor, target: &str, mounted: Mounted, problems: &mut Problems<'_>) {
        match values::absolute_path(target) {
            Ok(target) if target == "/" => problems.error(cursor, "cannot be mounted at the container root"),
            Ok(target) => {
                if let Some((_, earlier)) = self.targets.insert(target, (mounted, cursor.clone())) {
                    problems.warn_serious(&earlier, "ignored: a later mount has the same target");
                }
            }
            Err(reason) => problems.error(cursor, format!("the target {reason}")),
        }
    }

    pub(super) fn finish(self, draft: &mut Draft, problems: &mut Problems<'_>) {
        if let Some((_, cursor)) = self.targets.values().nth(MAX_MOUNTS) {
            return problems.error(cursor, format!("a service has at most {MAX_MOUNTS} mounts"));
        }
        let container = &mut draft.container;
        for (target, (mounted, _)) in self.targets {
            match mounted {
                Mounted::Mount(mount) => container.mounts.push(Mount { target, ..mount }),
                Mounted::AnonymousVolume => {
                    container.engine.config.entry("Volumes".to_owned()).or_default()[target] = json!({})
                }
                Mounted::Tmpfs(options) => {
                    engine::add(&mut container.engine, "Tmpfs", json!({target: options}))
                }
            }
        }
        draft.uses.extend(self.uses);
    }
}

/// `use_api_socket:`
pub(super) fn api_socket(cursor: &Cursor, mounts: &mut Mounts, problems: &mut Problems<'_>) {
    if cursor.boolean(problems) == Some(true) {
        problems
            .warn_serious(cursor, "mounts the Docker socket, but does not copy your registry credentials");
        let path = "/var/run/docker.sock".to_owned();
        mounts.add(
            cursor,
            Mount::new(path.clone(), MountSource::HostPath { path, create: false }, false),
            problems,
        );
    }
}

/// `volumes:`
pub(super) fn volumes(
    cursor: &Cursor,
    context: &Context<'_>,
    mounts: &mut Mounts,
    problems: &mut Problems<'_>,
) {
    for item in cursor.items(problems) {
        if item.is_map() {
            parse_long_syntax(&item, context, mounts, problems);
        } else if let Some(text) = item.text(problems) {
            parse_short_syntax(&item, &text, context, mounts, problems);
        }
    }
}

/// The key that identifies a mount when merging files: its target.
pub(super) fn merge_key(item: &Node) -> Option<String> {
    match &item.value {
        Value::Scalar(scalar) => {
            let mut parts = scalar.text.split(':');
            let first = parts.next()?;
            Some(parts.next().unwrap_or(first).trim_end_matches('/').to_owned())
        }
        Value::Map(_) => item.get("target")?.text().map(|text| text.trim_end_matches('/').to_owned()),
        Value::List(_) => None,
    }
}

/// `source:target[:options]`
fn parse_short_syntax(
    item: &Cursor,
    text: &str,
    context: &Context<'_>,
    mounts: &mut Mounts,
    problems: &mut Problems<'_>,
) {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts.as_slice() {
        [target] => ("", *target, ""),
        ["", ..] => return problems.error(item, "the source is empty; set its variable or write a path"),
        [source, target] => (*source, *target, ""),
        [source, target, options] => (*source, *target, *options),
        _ => {
            problems.error(item, format!("{} has too many colons", quoted(text)));
            return;
        }
    };
    let mut raw = RawMount {
        source: source.to_owned(),
        target: target.to_owned(),
        create: true,
        ..RawMount::default()
    };
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" => raw.read_only = true,
            "rw" => raw.read_only = false,
            "cached" | "delegated" | "consistent" => {}
            "nocopy" => raw.no_copy = true,
            "z" | "Z" => problems.warn(item, SELINUX_WARNING),
            _ if PROPAGATIONS.contains(&option) => raw.propagation = Some(option.to_owned()),
            _ => problems
                .warn(item, format!("unknown option {} is ignored, as in Docker Compose", quoted(option))),
        }
    }
    if source.starts_with(['/', '.', '~']) {
        host_path(item, raw, context, mounts, problems);
    } else {
        volume(item, raw, mounts, problems);
    }
}

fn parse_long_syntax(item: &Cursor, context: &Context<'_>, mounts: &mut Mounts, problems: &mut Problems<'_>) {
    const KNOWN_KEYS: [&str; 7] = ["type", "source", "target", "read_only", "bind", "volume", "tmpfs"];
    let mut raw = RawMount::default();
    let mut kind = None;
    for (key, value) in item.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "type" => kind = value.text(problems),
            "source" => raw.source = value.text(problems).unwrap_or_default(),
            "target" => raw.target = value.text(problems).unwrap_or_default(),
            "read_only" => raw.read_only = value.boolean(problems).unwrap_or(false),
            "bind" => bind_options(&value, &mut raw, problems),
            "volume" => volume_options(&value, &mut raw, problems),
            "tmpfs" => (raw.size_bytes, raw.mode) = tmpfs_options(&value, problems),
            _ => unsupported(&value, &key, keys::MOUNT, &KNOWN_KEYS, problems),
        }
    }
    match kind.as_deref() {
        _ if raw.target.is_empty() => problems.error(item, "missing target; set the path in the container"),
        Some("bind") => host_path(item, raw, context, mounts, problems),
        Some("volume") => volume(item, raw, mounts, problems),
        Some("tmpfs") => {
            let RawMount { target, read_only, size_bytes, mode, .. } = raw;
            mounts.add(
                item,
                Mount::new(target, MountSource::Tmpfs { size_bytes, mode }, read_only),
                problems,
            );
        }
        Some(other) => {
            problems.error(item, format!("unsupported type {}; use volume, tmpfs or bind", quoted(other)));
        }
        None => problems.error(item, "missing type; use volume, tmpfs or bind"),
    }
}

/// The options of one mount, as written in the file.
#[derive(Debug, Default)]
struct RawMount {
    source: String,
    target: String,
    read_only: bool,
    /// Whether to create a missing host path.
    create: bool,
    no_copy: bool,
    subpath: Option<String>,
    propagation: Option<String>,
    size_bytes: Option<u64>,
    mode: Option<u32>,
}

fn bind_options(cursor: &Cursor, raw: &mut RawMount, problems: &mut Problems<'_>) {
    raw.create = true;
    for (key, value) in cursor.entries(problems) {
        let text = value.node.text().unwrap_or_default();
        match key.as_str() {
            "create_host_path" => raw.create = value.boolean(problems).unwrap_or(false),
            "selinux" => problems.warn(&value, SELINUX_WARNING),
            "propagation" if PROPAGATIONS.contains(&text) => raw.propagation = Some(text.to_owned()),
            "propagation" => problems.error(&value, format!("must be one of: {}", PROPAGATIONS.join(", "))),
            "recursive" if text == "enabled" => {}
            "recursive" => problems.error(&value, "only enabled is supported; remove the key"),
            _ => unsupported(&value, &key, &[], &["create_host_path", "propagation"], problems),
        }
    }
}

fn volume_options(cursor: &Cursor, raw: &mut RawMount, problems: &mut Problems<'_>) {
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            "nocopy" => raw.no_copy = value.boolean(problems).unwrap_or(false),
            "subpath" => {
                let path = origin::clean(&value.text(problems).unwrap_or_default());
                if matches!(path.split('/').next(), Some("" | "..")) {
                    problems.error(&value, "must be a relative path inside the volume");
                }
                raw.subpath = Some(path).filter(|path| path != ".");
            }
            _ => unsupported(&value, &key, keys::VOLUME, &["nocopy", "subpath"], problems),
        }
    }
}

fn tmpfs_options(cursor: &Cursor, problems: &mut Problems<'_>) -> (Option<u64>, Option<u32>) {
    let (mut size, mut mode) = (None, None);
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            "size" => size = value.bytes(problems),
            "mode" => mode = file_mode(&value, problems),
            _ => unsupported(&value, &key, &[], &["size", "mode"], problems),
        }
    }
    (size, mode)
}

fn volume(item: &Cursor, raw: RawMount, mounts: &mut Mounts, problems: &mut Problems<'_>) {
    let RawMount { source: name, target, read_only, no_copy, subpath, .. } = raw;
    if name.is_empty() {
        if read_only || no_copy || subpath.is_some() {
            problems.warn(item, "options of an anonymous volume are ignored; give it a name");
        }
        return mounts.insert(item, &format!("/{target}"), Mounted::AnonymousVolume, problems);
    }
    mounts.uses.push(Use { kind: UseKind::Volume, name: name.clone(), cursor: item.clone() });
    let source = MountSource::Volume { volume: name, no_copy };
    mounts.add(item, Mount { subpath, ..Mount::new(target, source, read_only) }, problems);
}

fn host_path(
    item: &Cursor,
    raw: RawMount,
    context: &Context<'_>,
    mounts: &mut Mounts,
    problems: &mut Problems<'_>,
) {
    let RawMount { source, target, read_only, create, propagation, .. } = raw;
    let Some(path) = bind_source(&source, item.get("source").as_ref().unwrap_or(item), context, problems)
    else {
        return;
    };
    if !path.starts_with('/') {
        if propagation.is_some() {
            problems.warn(item, "propagation is ignored for a relative path; use an absolute one");
        }
        return mounts.add(item, Mount::relative(&path, target, read_only), problems);
    }
    match values::absolute_path(&path) {
        Ok(path) => {
            if path == "/" || path.ends_with("/docker.sock") || path == "/var/run" || path == "/run" {
                problems.warn_serious(
                    item,
                    format!("{} gives the container full access to the host", quoted(&path)),
                );
            }
            let mount = Mount::new(target, MountSource::HostPath { path, create }, read_only);
            mounts.add(item, Mount { propagation, ..mount }, problems);
        }
        Err(reason) => problems.error(item, reason),
    }
}

/// Resolves the source of a bind mount to an absolute host path, or to a path relative to the project directory.
pub(super) fn bind_source(
    source: &str,
    cursor: &Cursor,
    context: &Context<'_>,
    problems: &mut Problems<'_>,
) -> Option<String> {
    if source.is_empty() || source.contains(char::is_control) {
        problems.error(cursor, format!("invalid source {}; write the path to mount", quoted(source)));
        return None;
    }
    if let Some(rest) = source.strip_prefix('~') {
        let home = context.env.get("HOME");
        if home.is_none() {
            problems.error(cursor, "cannot expand ~ because HOME is not set; write an absolute path");
        }
        return Some(origin::clean(&format!("{}/{rest}", home?)));
    }
    if problems.from_pwd.contains(&cursor.node.position)
        && !context.allow_host_paths
        && let Some(pwd) =
            context.env.get("PWD").filter(|pwd| pwd.starts_with('/') && source.starts_with(pwd))
    {
        return Some(origin::relative(source, &pwd, &problems.file_name(Position::default())));
    }
    Some(problems.origin(cursor.node.position).resolve(source))
}

/// `tmpfs:`: paths, with options after a colon.
pub(super) fn tmpfs(cursor: &Cursor, mounts: &mut Mounts, problems: &mut Problems<'_>) {
    for item in cursor.one_or_many(problems) {
        let Some(text) = item.text(problems) else { continue };
        let (target, options) = text.split_once(':').unwrap_or((&text, ""));
        let (mut size_bytes, mut mode, mut read_only) = (None, None, false);
        let mut is_plain = true;
        for option in options.split(',').filter(|option| !option.is_empty()) {
            let parsed = match option.split_once('=') {
                Some(("size", size)) if !size.ends_with('%') => {
                    values::bytes(size).map(|size| size_bytes = Some(size))
                }
                Some(("mode", text)) => values::mode(text).map(|bits| mode = Some(bits)),
                None if option == "ro" => {
                    read_only = true;
                    Ok(())
                }
                None if matches!(option, "rw" | "noexec" | "nosuid" | "nodev") => Ok(()),
                Some(_) | None => {
                    is_plain = false;
                    Ok(())
                }
            };
            if let Err(reason) = parsed {
                problems.error(&item, reason);
            }
        }
        let source = MountSource::Tmpfs { size_bytes, mode };
        let mounted = if is_plain {
            Mounted::Mount(Mount::new(target.to_owned(), source, read_only))
        } else {
            Mounted::Tmpfs(options.to_owned())
        };
        mounts.insert(&item, target, mounted, problems);
    }
}

/// `secrets:` of a service.
pub(super) fn secrets(cursor: &Cursor, mounts: &mut Mounts, problems: &mut Problems<'_>) {
    for item in cursor.items(problems) {
        let Some(file) = file(&item, problems) else { continue };
        let target = match file.target {
            Some(target) if target.starts_with('/') => target,
            Some(target) => format!("{SECRETS_DIR}/{target}"),
            None => format!("{SECRETS_DIR}/{}", file.source),
        };
        mounts.uses.push(Use { kind: UseKind::Secret, name: file.source.clone(), cursor: item.clone() });
        let source = MountSource::Secret { secret: file.source, access: file.access };
        mounts.add(&item, Mount::new(target, source, true), problems);
    }
}

/// `configs:` of a service.
pub(super) fn configs(cursor: &Cursor, mounts: &mut Mounts, problems: &mut Problems<'_>) {
    for item in cursor.items(problems) {
        let Some(file) = file(&item, problems) else { continue };
        let target = match file.target {
            Some(target) if target.starts_with('/') => target,
            Some(target) => format!("/{target}"),
            None => format!("/{}", file.source),
        };
        mounts.uses.push(Use { kind: UseKind::Config, name: file.source.clone(), cursor: item.clone() });
        let source = MountSource::Config { config: file.source, access: file.access };
        mounts.add(&item, Mount::new(target, source, true), problems);
    }
}

struct File {
    source: String,
    target: Option<String>,
    access: FileAccess,
}

/// Parses a secret or config reference: a name or a map.
fn file(item: &Cursor, problems: &mut Problems<'_>) -> Option<File> {
    let mut file = File { source: String::new(), target: None, access: FileAccess::default() };
    if !item.is_map() {
        file.source = item.text(problems)?;
        return Some(file);
    }
    for (key, value) in item.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "source" => file.source = value.text(problems)?,
            "target" => file.target = value.text(problems),
            "uid" => file.access.uid = value.number_u32(MAX_ID, problems).unwrap_or(0),
            "gid" => file.access.gid = value.number_u32(MAX_ID, problems).unwrap_or(0),
            "mode" => file.access.mode = file_mode(&value, problems).unwrap_or(0o444),
            _ => unsupported(&value, &key, &[], &["source", "target", "uid", "gid", "mode"], problems),
        }
    }
    if file.source.is_empty() {
        problems.error(item, "missing source; name a top-level secret or config");
        return None;
    }
    Some(file)
}

/// As in Compose, a string is octal and an integer follows YAML's rules.
fn file_mode(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<u32> {
    let mut text = cursor.text(problems)?;
    if let Some(number) = cursor.yaml_integer() {
        if !text.starts_with('0') {
            problems.warn(
                cursor,
                format!("{text} is decimal and means mode 0{number:o}; an octal mode starts with 0"),
            );
        }
        text = format!("{number:o}");
    }
    values::mode(&text).map_err(|reason| problems.error(cursor, reason)).ok()
}
