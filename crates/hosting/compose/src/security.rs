//! Container privileges and limits: capabilities, sysctls, ulimits, logging, and the legacy memory and CPU keys.

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::service::{ContainerSpec, Logging, Ulimit};
use serde_json::json;

use super::problem::Problems;
use super::service::{Context, unsupported};
use super::walk::{Cursor, quoted};
use super::{engine, environment, values};

/// Linux capabilities.
const CAPABILITIES: [&str; 42] = [
    "ALL",
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "AUDIT_WRITE",
    "BLOCK_SUSPEND",
    "BPF",
    "CHECKPOINT_RESTORE",
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "PERFMON",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYSLOG",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_CHROOT",
    "SYS_MODULE",
    "SYS_NICE",
    "SYS_PACCT",
    "SYS_PTRACE",
    "SYS_RAWIO",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "WAKE_ALARM",
];

/// Capabilities that allow a container escape.
const DANGEROUS_CAPABILITIES: [&str; 9] = [
    "ALL",
    "BPF",
    "DAC_READ_SEARCH",
    "MKNOD",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_MODULE",
    "SYS_PTRACE",
    "SYS_RAWIO",
];

/// Linux resource limits, as Docker names them.
const ULIMITS: [&str; 16] = [
    "as",
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// `cap_add:` and `cap_drop:`.
pub(super) fn capabilities(cursor: &Cursor, is_added: bool, problems: &mut Problems<'_>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for item in cursor.items(problems) {
        let Some(text) = item.text(problems) else { continue };
        let upper = text.to_ascii_uppercase();
        let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
        if !CAPABILITIES.contains(&name) {
            problems.error(&item, format!("{} is not a Linux capability", quoted(&text)));
            continue;
        }
        if is_added && DANGEROUS_CAPABILITIES.contains(&name) && name != "MKNOD" {
            problems.warn_serious(&item, format!("with {name} the container can take over its host"));
        }
        names.insert(name.to_owned());
    }
    names
}

/// `security_opt:`
pub(super) fn options(
    cursor: &Cursor,
    context: &Context<'_>,
    container: &mut ContainerSpec,
    problems: &mut Problems<'_>,
) {
    let ContainerSpec { security, engine, .. } = container;
    for item in cursor.items(problems) {
        let Some(text) = item.text(problems) else { continue };
        let (name, value) = text.split_once(['=', ':']).unwrap_or((&text, "true"));
        match (name, value, values::boolean(value)) {
            ("no-new-privileges", _, Some(is_on)) => security.no_new_privileges = is_on,
            ("systempaths", "unconfined", _) => {
                engine::add(engine, "MaskedPaths", json!([]));
                engine::add(engine, "ReadonlyPaths", json!([]));
            }
            ("seccomp", "unconfined" | "builtin", _) | ("apparmor" | "label" | "writable-cgroups", ..) => {
                engine::add(engine, "SecurityOpt", json!([format!("{name}={value}")]))
            }
            // The engine takes the profile itself, not its path.
            ("seccomp", path, _) => {
                let Some(profile) = environment::text_file(path, &item, context, problems) else { continue };
                match serde_json::from_str::<serde_json::Value>(&profile) {
                    Ok(profile) => engine::add(engine, "SecurityOpt", json!([format!("seccomp={profile}")])),
                    Err(error) => problems.error(&item, format!("{} is invalid JSON: {error}", quoted(path))),
                }
            }
            _ => {
                let known = "no-new-privileges, seccomp, apparmor, label or systempaths";
                problems.error(&item, format!("invalid security option {}; use {known}", quoted(&text)));
            }
        }
    }
}

/// `sysctls:`. Only namespaced settings are accepted; the engine would reject the others at start.
pub(super) fn sysctls(cursor: &Cursor, problems: &mut Problems<'_>) -> BTreeMap<String, String> {
    const NAMESPACED: [&str; 4] = ["net.", "fs.mqueue.", "kernel.shm", "kernel.msg"];
    let mut settings = BTreeMap::new();
    for (name, value, item) in environment::pairs(cursor, problems) {
        let is_namespaced = NAMESPACED.iter().any(|prefix| name.starts_with(prefix))
            || matches!(name.as_str(), "kernel.sem" | "kernel.domainname");
        match value {
            _ if !is_namespaced => {
                problems.error(&item, format!("{} is a host-wide setting; set it on the host", quoted(&name)))
            }
            Some(value) => {
                settings.insert(name, value);
            }
            None => problems.error(&item, format!("{} has no value", quoted(&name))),
        }
    }
    settings
}

/// `ulimits:`: a single value, or soft and hard limits.
pub(super) fn ulimits(cursor: &Cursor, problems: &mut Problems<'_>) -> BTreeMap<String, Ulimit> {
    let mut limits = BTreeMap::new();
    for (name, value) in cursor.entries(problems) {
        if !ULIMITS.contains(&name.as_str()) {
            problems.error(&value, format!("{} is not a ulimit name such as nofile", quoted(&name)));
            continue;
        }
        let (soft, hard) = if value.is_map() {
            let (mut soft, mut hard) = (None, None);
            for (key, item) in value.entries(problems) {
                match key.as_str() {
                    "soft" => soft = limit(&item, problems),
                    "hard" => hard = limit(&item, problems),
                    _ => unsupported(&item, &key, &[], &["soft", "hard"], problems),
                }
            }
            if value.get("soft").is_none() || value.get("hard").is_none() {
                problems.error(&value, "needs both soft and hard");
            }
            (soft, hard)
        } else {
            let both = limit(&value, problems);
            (both, both)
        };
        let (Some(soft), Some(hard)) = (soft, hard) else { continue };
        if hard >= 0 && (soft < 0 || soft > hard) {
            problems.error(&value, "the soft limit exceeds the hard limit");
            continue;
        }
        limits.insert(name, Ulimit { soft, hard });
    }
    limits
}

fn limit(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<i64> {
    let text = cursor.numeric_text(problems)?;
    match text.trim().parse::<i64>() {
        Ok(number) if number >= -1 => Some(number),
        Ok(_) | Err(_) => {
            problems
                .error(cursor, format!("{} is not a valid limit: a number, or -1 for none", quoted(&text)));
            None
        }
    }
}

/// `logging:`. Rotation alone adjusts the host's default driver; anything else goes to the engine as written.
pub(super) fn logging(cursor: &Cursor, container: &mut ContainerSpec, problems: &mut Problems<'_>) {
    cursor.check_keys(&["driver", "options"], problems);
    let driver =
        cursor.get("driver").filter(|cursor| !cursor.is_off()).and_then(|cursor| cursor.text(problems));
    let driver = driver.as_deref().unwrap_or("json-file");
    let mut is_rotation = matches!(driver, "local" | "json-file");
    let mut rotation = Logging::default();
    for (name, option) in cursor.get("options").map(|cursor| cursor.entries(problems)).unwrap_or_default() {
        match name.as_str() {
            "max-size" => rotation.max_size_bytes = option.bytes(problems),
            "max-file" => {
                rotation.max_files =
                    option.number(1, 1_000_000, problems).and_then(|count| count.try_into().ok())
            }
            _ => is_rotation = false,
        }
    }
    if is_rotation {
        container.logging = rotation;
    } else {
        let options = cursor
            .get("options")
            .and_then(|cursor| engine::pairs(&cursor, problems))
            .unwrap_or_else(|| json!({}));
        engine::add(&mut container.engine, "LogConfig", json!({"Type": driver, "Config": options}));
    }
}

/// Reads a resource limit key of a service. Returns whether it was handled.
pub(super) fn resource(
    key: &str,
    value: &Cursor,
    container: &mut ContainerSpec,
    problems: &mut Problems<'_>,
) -> bool {
    let ContainerSpec { resources, engine, .. } = container;
    match key {
        "cpus" => resources.cpu_millis = value.cpu_millis(problems).filter(|millis| *millis > 0),
        "mem_limit" => resources.memory_bytes = memory(value, problems),

        "memswap_limit" if value.node.text() == Some("-1") => engine::add(engine, "MemorySwap", json!(-1)),
        "memswap_limit" => resources.memory_swap_bytes = memory(value, problems),
        "pids_limit" if value.node.text() == Some("-1") => engine::add(engine, "PidsLimit", json!(-1)),
        "pids_limit" => resources.pids = value.number_u32(u32::MAX, problems).filter(|pids| *pids > 0),
        "shm_size" => resources.shm_bytes = value.bytes(problems).filter(|bytes| *bytes > 0),
        _ => return false,
    }
    true
}

/// Parses a memory limit. 0 means unlimited, and Docker's minimum is 6 MiB.
pub(super) fn memory(value: &Cursor, problems: &mut Problems<'_>) -> Option<u64> {
    match value.bytes(problems)? {
        0 => None,
        bytes if bytes < 6 << 20 => {
            problems.error(value, "must be at least 6m");
            None
        }
        bytes => Some(bytes),
    }
}

/// `deploy.resources.limits`
pub(super) fn deploy_limits(cursor: &Cursor, container: &mut ContainerSpec, problems: &mut Problems<'_>) {
    cursor.check_keys(&["cpus", "memory", "pids"], problems);
    for (key, same_as) in [("cpus", "cpus"), ("memory", "mem_limit"), ("pids", "pids_limit")] {
        if let Some(value) = cursor.get(key).filter(|value| !value.is_null()) {
            resource(same_as, &value, container, problems);
        }
    }
}
