//! Service keys that map directly to a field of the Engine API's container create request.

use std::net::IpAddr;

use host_proto::desired::EngineOverrides;
use serde_json::{Map, Value, json};

use super::problem::Problems;
use super::walk::{Cursor, quoted};
use super::{environment, ports};

/// Converts a Compose value to its Engine API form. Returns `None` if it is disabled, or invalid and reported.
type Convert = fn(&Cursor, &mut Problems<'_>) -> Option<Value>;
/// Compose keys with their Engine API fields.
type Table = &'static [(&'static str, &'static str, Convert)];

const CONFIG: Table = &[
    ("domainname", "Domainname", text),
    ("expose", "ExposedPorts", ports::exposed),
    ("stdin_open", "OpenStdin", flag),
    ("tty", "Tty", flag),
];

const HOST_CONFIG: Table = &[
    ("annotations", "Annotations", pairs),
    ("cgroup", "CgroupnsMode", |cursor, problems| mode(cursor, &["host", "private"], problems)),
    ("cgroup_parent", "CgroupParent", text),
    ("cpu_count", "CpuCount", integer::<0, { i64::MAX }>),
    ("cpu_percent", "CpuPercent", integer::<0, 100>),
    ("cpu_period", "CpuPeriod", integer::<-1, { i64::MAX }>),
    ("cpu_quota", "CpuQuota", integer::<-1, { i64::MAX }>),
    ("cpu_rt_period", "CpuRealtimePeriod", integer::<-1, { i64::MAX }>),
    ("cpu_rt_runtime", "CpuRealtimeRuntime", integer::<-1, { i64::MAX }>),
    ("cpu_shares", "CpuShares", integer::<0, 262_144>),
    ("cpuset", "CpusetCpus", text),
    ("device_cgroup_rules", "DeviceCgroupRules", texts),
    ("dns", "Dns", addresses),
    ("dns_opt", "DnsOptions", texts),
    ("dns_search", "DnsSearch", texts),
    ("gpus", "DeviceRequests", |cursor, problems| device_requests(cursor, Some("gpu"), problems)),
    ("group_add", "GroupAdd", texts),
    ("ipc", "IpcMode", |cursor, problems| {
        mode(cursor, &["host", "private", "shareable", "none", SERVICE, CONTAINER], problems)
    }),
    ("isolation", "Isolation", |cursor, problems| mode(cursor, &["default"], problems)),
    ("mem_swappiness", "MemorySwappiness", integer::<-1, 100>),
    ("network_mode", "NetworkMode", network_mode),
    ("oom_kill_disable", "OomKillDisable", flag),
    ("oom_score_adj", "OomScoreAdj", integer::<-1000, 1000>),
    ("pid", "PidMode", |cursor, problems| mode(cursor, &["host", SERVICE, CONTAINER], problems)),
    ("privileged", "Privileged", flag),
    ("runtime", "Runtime", text),
    ("storage_opt", "StorageOpt", pairs),
    ("userns_mode", "UsernsMode", text),
    ("uts", "UTSMode", |cursor, problems| mode(cursor, &["host"], problems)),
];

const BLKIO: Table = &[
    ("device_read_bps", "BlkioDeviceReadBps", rates),
    ("device_read_iops", "BlkioDeviceReadIOps", rates),
    ("device_write_bps", "BlkioDeviceWriteBps", rates),
    ("device_write_iops", "BlkioDeviceWriteIOps", rates),
    ("weight", "BlkioWeight", integer::<0, 1000>),
    ("weight_device", "BlkioWeightDevice", |cursor, problems| {
        per_device(cursor, "Weight", integer::<0, 1000>, problems)
    }),
];

const SERVICE: &str = "service:NAME";
const CONTAINER: &str = "container:NAME";

/// The keys that [`read`] handles.
pub(super) fn keys() -> impl Iterator<Item = &'static str> {
    CONFIG.iter().chain(HOST_CONFIG).map(|(key, ..)| *key).chain(["blkio_config", "devices", "platform"])
}

/// Reads a service key and returns whether this module handles it.
pub(super) fn read(
    key: &str,
    cursor: &Cursor,
    engine: &mut EngineOverrides,
    problems: &mut Problems<'_>,
) -> bool {
    let find = |table: Table| table.iter().find(|(name, ..)| *name == key);
    match (key, find(CONFIG), find(HOST_CONFIG)) {
        _ if cursor.is_off() && key != "cpuset" => return keys().any(|known| known == key),
        (_, Some((_, field, convert)), _) => {
            engine.config.extend(convert(cursor, problems).map(|value| ((*field).to_owned(), value)))
        }
        (_, _, Some((_, field, convert))) => add(engine, field, convert(cursor, problems)),
        ("platform", ..) => engine.platform = cursor.text(problems),
        ("devices", ..) => devices(cursor, engine, problems),
        ("blkio_config", ..) => {
            cursor.check_keys(&BLKIO.iter().map(|(key, ..)| *key).collect::<Vec<_>>(), problems);
            for (key, field, convert) in BLKIO {
                add(engine, field, cursor.get(key).and_then(|cursor| convert(&cursor, problems)));
            }
        }
        _ => return false,
    }
    true
}

/// Sets a field of `HostConfig`. Lists and maps are merged with the existing value.
pub(super) fn add(engine: &mut EngineOverrides, field: &str, value: impl Into<Option<Value>>) {
    let Some(value) = value.into() else { return };
    match (engine.host_config.entry(field.to_owned()).or_default(), value) {
        (Value::Array(old), Value::Array(new)) => old.extend(new),
        (Value::Object(old), Value::Object(new)) => old.extend(new),
        (old, new) => *old = new,
    }
}

fn list(items: impl Iterator<Item = impl Into<Value>>) -> Option<Value> {
    let items: Vec<Value> = items.map(Into::into).collect();
    (!items.is_empty()).then_some(Value::Array(items))
}

fn text(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    cursor.text(problems).map(Value::from)
}

fn texts(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    list(
        cursor
            .one_or_many(problems)
            .iter()
            .filter_map(|item| item.text(problems))
            .filter(|text| !text.is_empty()),
    )
}

fn addresses(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    let all = texts(cursor, problems)?;
    for text in
        all.as_array()?.iter().filter_map(Value::as_str).filter(|text| text.parse::<IpAddr>().is_err())
    {
        problems.error(cursor, format!("invalid DNS server {}; write an IP address", quoted(text)));
    }
    Some(all)
}

fn flag(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    cursor.boolean(problems).map(Value::from)
}

/// A map of strings, from a map or a list of `NAME=value`.
pub(super) fn pairs(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    let pairs = environment::pairs(cursor, problems).into_iter();
    let map: Map<_, _> = pairs.map(|(name, value, _)| (name, value.unwrap_or_default().into())).collect();
    (!map.is_empty()).then_some(map.into())
}

fn integer<const MIN: i64, const MAX: i64>(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    let text = cursor.numeric_text(problems)?;
    let number = text.parse::<i64>().ok().filter(|number| (MIN..=MAX).contains(number));
    if number.is_none() {
        problems.error(cursor, format!("must be a whole number from {MIN} to {MAX}, not {}", quoted(&text)));
    }
    number.map(Value::from)
}

/// One of `allowed`, in which `NAME` stands for any name.
fn mode(cursor: &Cursor, allowed: &[&str], problems: &mut Problems<'_>) -> Option<Value> {
    let text = cursor.text(problems)?;
    let named =
        text.split_once(':').filter(|(_, name)| !name.is_empty()).map(|(kind, _)| format!("{kind}:NAME"));
    if !allowed.contains(&named.as_deref().unwrap_or(&text)) {
        problems
            .error(cursor, format!("unsupported mode {}; use one of: {}", quoted(&text), allowed.join(", ")));
        return None;
    }
    Some(text.into())
}

/// The engine's default bridge corresponds to the project's default network.
fn network_mode(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    mode(cursor, &["bridge", "default", "host", "none", SERVICE, CONTAINER], problems)
        .filter(|mode| mode != "bridge" && mode != "default")
}

fn rates(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Value> {
    per_device(cursor, "Rate", |cursor, problems| cursor.bytes(problems).map(Value::from), problems)
}

fn per_device(cursor: &Cursor, field: &str, convert: Convert, problems: &mut Problems<'_>) -> Option<Value> {
    let key = field.to_ascii_lowercase();
    list(cursor.items(problems).iter().filter_map(|item| {
        item.check_keys(&["path", &key], problems);
        let path = item.require("path", problems)?.text(problems)?;
        let value = convert(&item.require(&key, problems)?, problems)?;
        Some(json!({"Path": path, field: value}))
    }))
}

/// `devices`: `source[:target][:permissions]`, the same as a map, or the name of a CDI device.
fn devices(cursor: &Cursor, engine: &mut EngineOverrides, problems: &mut Problems<'_>) {
    const KEYS: [&str; 3] = ["source", "target", "permissions"];
    for item in cursor.items(problems) {
        let [source, mut target, mut permissions] = if item.is_map() {
            item.check_keys(&KEYS, problems);
            KEYS.map(|key| item.get(key)?.text(problems))
        } else {
            let Some(text) = item.text(problems) else { continue };
            let mut parts = text.splitn(3, ':');
            KEYS.map(|_| parts.next().filter(|part| !part.is_empty()).map(str::to_owned))
        };
        let is_permissions = |text: &str| text.chars().all(|c| "rwm".contains(c));
        permissions = permissions.or_else(|| target.take_if(|text| is_permissions(text)));
        let (source, permissions) = (source.unwrap_or_default(), permissions.as_deref().unwrap_or("rwm"));
        if source.starts_with('/') && is_permissions(permissions) {
            let target = target.as_ref().unwrap_or(&source);
            let device =
                json!({"PathOnHost": source, "PathInContainer": target, "CgroupPermissions": permissions});
            add(engine, "Devices", json!([device]));
        } else if source.contains('=') {
            add(engine, "DeviceRequests", json!([{"Driver": "cdi", "DeviceIDs": [source]}]));
        } else {
            problems.error(&item, "invalid device; write /dev/source:/dev/target:rwm or a CDI name");
        }
    }
}

/// `gpus`, which implies a capability, and `deploy.resources.reservations.devices`.
pub(super) fn device_requests(
    cursor: &Cursor,
    implied: Option<&str>,
    problems: &mut Problems<'_>,
) -> Option<Value> {
    const FIELDS: Table =
        &[("driver", "Driver", text), ("device_ids", "DeviceIDs", texts), ("options", "Options", pairs)];
    if let (Some("all"), Some(capability)) = (cursor.node.text(), implied) {
        return Some(json!([{"Count": -1, "Capabilities": [[capability]]}]));
    }
    list(cursor.items(problems).iter().filter_map(|item| {
        item.check_keys(&["capabilities", "count", "device_ids", "driver", "options"], problems);
        let mut capabilities =
            item.get("capabilities").map(|cursor| cursor.texts(problems)).unwrap_or_default();
        capabilities.extend(implied.map(str::to_owned));
        let fields = FIELDS
            .iter()
            .filter_map(|(key, field, convert)| Some((*field, convert(&item.get(key)?, problems)?)));
        let mut request: Value = fields.collect();
        request["Capabilities"] = json!([capabilities]);
        match (item.get("count"), request.get("DeviceIDs")) {
            (Some(count), Some(_)) => problems.error(&count, "conflicts with device_ids; keep one of them"),
            (Some(count), None) if count.node.text() != Some("all") => {
                request["Count"] = integer::<-1, 1024>(&count, problems)?
            }
            (_, None) => request["Count"] = json!(-1),
            (None, Some(_)) => {}
        }
        Some(request)
    }))
}
