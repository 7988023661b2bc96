//! Classifies volumes by their driver options. The engine's local driver passes the options to `mount` as root, which
//! could expose any part of the host to a container. Only options known to be safe are allowed, and bind mounts are
//! identified as host paths.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Allowed tmpfs options.
const TMPFS_OPTIONS: &[&str] = &["gid", "mode", "nr_inodes", "size", "uid"];
/// Allowed NFS and CIFS options. None refers to a file on the host.
const REMOTE_OPTIONS: &[&str] = &[
    "ac",
    "acl",
    "acregmax",
    "acregmin",
    "actimeo",
    "addr",
    "bg",
    "dir_mode",
    "domain",
    "fg",
    "file_mode",
    "forceuid",
    "forcegid",
    "gid",
    "hard",
    "intr",
    "iocharset",
    "local_lock",
    "lock",
    "mfsymlinks",
    "mountport",
    "mountproto",
    "mountvers",
    "namlen",
    "nconnect",
    "nfsvers",
    "noac",
    "noacl",
    "nobrl",
    "nocto",
    "nointr",
    "nolock",
    "noperm",
    "noresvport",
    "noserverino",
    "nounix",
    "pass",
    "password",
    "port",
    "proto",
    "rdirplus",
    "resvport",
    "retrans",
    "retry",
    "rsize",
    "sec",
    "serverino",
    "soft",
    "softerr",
    "tcp",
    "timeo",
    "udp",
    "uid",
    "user",
    "username",
    "vers",
    "wsize",
];
/// Options allowed for every type.
const COMMON_OPTIONS: &[&str] =
    &["noatime", "nodev", "nodiratime", "noexec", "nosuid", "relatime", "ro", "rw"];

/// The storage behind a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumeKind<'a> {
    /// A directory managed by the engine.
    Directory,
    /// A tmpfs.
    Memory,
    /// An NFS or CIFS share.
    Remote,
    /// A host path, which the host must allow. It is absolute and contains no `..`.
    HostPath(&'a str),
    /// Not allowed, with a human-readable reason.
    Refused(String),
}

/// Classifies a volume by its local driver options.
pub fn volume_kind(options: &BTreeMap<String, String>) -> VolumeKind<'_> {
    let get = |key: &str| options.get(key).map_or("", String::as_str);
    if let Some(key) = options.keys().find(|key| !matches!(key.as_str(), "type" | "device" | "o")) {
        return VolumeKind::Refused(format!("unsupported option {key:?}; use type, device or o"));
    }
    let device = get("device");
    let mount_options: Vec<&str> =
        get("o").split(',').map(str::trim).filter(|option| !option.is_empty()).collect();
    let kind = match get("type") {
        "" | "none" if mount_options.iter().any(|option| matches!(*option, "bind" | "rbind")) => {
            let others = mount_options
                .iter()
                .find(|option| !matches!(**option, "bind" | "rbind") && !COMMON_OPTIONS.contains(option));
            return others.map_or_else(|| host_path(device), |option| unsupported_option(option));
        }
        "" if options.is_empty() => return VolumeKind::Directory,
        "tmpfs" => (VolumeKind::Memory, TMPFS_OPTIONS, matches!(device, "" | "tmpfs"), "tmpfs"),
        "nfs" | "nfs4" => (VolumeKind::Remote, REMOTE_OPTIONS, device.starts_with(":/"), ":/path"),
        "cifs" => (VolumeKind::Remote, REMOTE_OPTIONS, device.starts_with("//"), "//server/share"),
        other => {
            return VolumeKind::Refused(format!(
                "unsupported type {other:?}; use tmpfs, nfs, nfs4 or cifs, or o: bind for a host path"
            ));
        }
    };
    let (kind, allowed, device_valid, device_form) = kind;
    if !device_valid {
        return VolumeKind::Refused(format!("the device {device:?} must be {device_form}"));
    }
    let name = |option: &str| option.split_once('=').map_or(option, |(name, _)| name).to_owned();
    let unsupported = mount_options.iter().find(|option| {
        let name = name(option);
        !allowed.contains(&name.as_str()) && !COMMON_OPTIONS.contains(&name.as_str())
    });
    unsupported.map_or(kind, |option| unsupported_option(&name(option)))
}

fn unsupported_option(option: &str) -> VolumeKind<'static> {
    VolumeKind::Refused(format!("the mount option {option:?} in o is not on the allowlist"))
}

fn host_path(path: &str) -> VolumeKind<'_> {
    let valid = path.starts_with('/') && path.split('/').all(|part| part != "..");
    if valid {
        VolumeKind::HostPath(path)
    } else {
        VolumeKind::Refused(format!("the device {path:?} must be an absolute path without \"..\""))
    }
}

/// A volume that is identified by its engine name instead of our label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum VolumeOrigin {
    /// Used if it exists, else created. Deleted only if it was created for this project.
    Named,
    /// Created by the engine for a container of ours.
    Anonymous,
    /// Must exist, and is never deleted.
    #[serde(other)]
    External,
}

/// Whether `text` is 64 lowercase hexadecimal digits: a SHA-256, or the engine's name for an anonymous volume.
pub fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// An uploaded file or directory inside a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Upload {
    /// Its path in the volume.
    pub path: String,
    /// SHA-256 of the blobs that form its tar archive, whose one top-level entry is `root`.
    /// A FIFO entry marks a path that is left as it is. Empty: only a directory is created.
    #[serde(default)]
    pub chunks: Vec<String>,
    /// Whether a container can write to it.
    #[serde(default)]
    pub writable: bool,
    /// A move is copying the volume with its files, so nothing is installed yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deferred: bool,
}

impl Upload {
    /// The directory for uploads that never change, each under its own hash. The agent removes those that are not listed.
    pub const SNAPSHOTS: &str = "snapshots";
    /// Files that mark a database directory. Its files are only valid together, so it is seeded once and never merged.
    pub const DATABASE_MARKERS: [&str; 6] =
        ["PG_VERSION", "ibdata1", "aria_log_control", "WiredTiger", "CURRENT", "appendonlydir"];
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(kind: &str, device: &str, o: &str) -> String {
        let all = [("type", kind), ("device", device), ("o", o)];
        let options: BTreeMap<_, _> = all
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        format!("{:?}", volume_kind(&options))
    }

    #[test]
    fn classifies_safe_volumes_and_host_paths() {
        assert_eq!(kind("", "", ""), "Directory");
        assert_eq!(kind("tmpfs", "tmpfs", "size=64m,uid=1000,noexec"), "Memory");
        assert_eq!(kind("nfs", ":/exports/data", "addr=10.0.0.9,rw,nfsvers=4,soft"), "Remote");
        assert_eq!(kind("cifs", "//server/share", "username=u,password=p,vers=3.0"), "Remote");
        for (type_, o) in [("none", "bind"), ("", "bind,ro"), ("none", "rbind,rw")] {
            assert_eq!(kind(type_, "/srv/data", o), "HostPath(\"/srv/data\")");
        }
    }

    #[test]
    fn rejects_unsafe_mount_options() {
        for (type_, device, o) in [
            ("overlay", "overlay", "lowerdir=/etc:/usr/share"),
            ("proc", "proc", ""),
            ("ext4", "/dev/vda", ""),
            ("9p", "x", "trans=virtio"),
            ("NONE", "/etc", "ro,rBind"),
            ("none", "/etc", "ro"),
            ("none", "/etc", ""),
            ("", "/etc", ""),
            ("none", "/srv/data/../../etc", "bind"),
            ("none", "etc", "bind"),
            ("none", "/srv", "bind,remount"),
            ("tmpfs", "/etc", ""),
            ("tmpfs", "tmpfs", "move"),
            ("tmpfs", "tmpfs", "lowerdir=/etc"),
            ("nfs", "/etc", "addr=1.2.3.4"),
            ("nfs", ":/x", "addr=1.2.3.4,rbind"),
            ("cifs", "//s/x", "credentials=/etc/shadow"),
        ] {
            assert!(kind(type_, device, o).starts_with("Refused"), "{type_} {device} {o}");
        }
        let unsupported_key = BTreeMap::from([("mountpoint".to_owned(), "/etc".to_owned())]);
        assert!(matches!(volume_kind(&unsupported_key), VolumeKind::Refused(_)));
    }
}
