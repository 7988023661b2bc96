//! Converts between a file's metadata and a node of restic's trees.

use std::ffi::{OsStr, OsString};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustic_core::DataId;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, XattrFlags};

use crate::xattrs;

/// The setuid, setgid and sticky bits of Unix, and of Go's `FileMode`, which restic stores.
const SPECIAL_BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
const NANOSECONDS: i128 = 1_000_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    File,
    Directory,
    Symlink,
    Fifo,
}

/// A file or directory in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: OsString,
    pub kind: EntryKind,
    pub size: u64,
    /// The permission bits, with setuid, setgid and sticky.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Seconds since the Unix epoch.
    pub modified: i64,
    pub link_target: Option<PathBuf>,
}

impl Entry {
    pub(crate) fn new(node: &Node, size: u64) -> Self {
        Self {
            name: node.name().into_owned(),
            kind: kind(node).unwrap_or(EntryKind::File),
            size,
            mode: node.meta.mode.map_or(0o755, unix_mode),
            uid: node.meta.uid.unwrap_or(0),
            gid: node.meta.gid.unwrap_or(0),
            modified: node.meta.mtime.map_or(0, |time| time.as_second()),
            link_target: node.is_symlink().then(|| node.node_type.to_link().to_owned()),
        }
    }
}

/// Returns `None` for sockets and devices, which are not restored.
pub(crate) fn kind(node: &Node) -> Option<EntryKind> {
    match node.node_type {
        NodeType::File => Some(EntryKind::File),
        NodeType::Dir => Some(EntryKind::Directory),
        NodeType::Symlink { .. } => Some(EntryKind::Symlink),
        NodeType::Fifo => Some(EntryKind::Fifo),
        NodeType::Dev { .. } | NodeType::Chardev { .. } | NodeType::Socket => None,
    }
}

pub(crate) fn blobs(node: &Node) -> &[DataId] {
    node.content.as_deref().filter(|_| node.is_file()).unwrap_or_default()
}

/// What the names of a hard-linked file share. The content is part of it, because an inode can be reused during a backup.
pub(crate) type LinkKey = (u64, u64, Vec<DataId>);

pub(crate) fn link_key(node: &Node) -> Option<LinkKey> {
    let is_linked = node.is_file() && node.meta.links > 1;
    is_linked.then(|| (node.meta.device_id, node.meta.inode, blobs(node).to_vec()))
}

fn go_mode(node_type: &NodeType, mode: u32) -> u32 {
    let type_bit: u32 = match node_type {
        NodeType::Dir => 1 << 31,
        NodeType::Symlink { .. } => 1 << 27,
        NodeType::Fifo => 1 << 25,
        NodeType::Socket => 1 << 24,
        _ => 0,
    };
    let special: u32 = SPECIAL_BITS.iter().filter(|(unix, _)| mode & unix != 0).map(|(_, go)| go).sum();
    type_bit | special | (mode & 0o777)
}

fn unix_mode(mode: u32) -> u32 {
    let special: u32 = SPECIAL_BITS.iter().filter(|(_, go)| mode & go != 0).map(|(unix, _)| unix).sum();
    special | (mode & 0o777)
}

/// restic cannot parse a time before the year 1 or after 9999.
fn timestamp(seconds: i64, nanoseconds: i64) -> Timestamp {
    let seconds = seconds.clamp(-60_000_000_000, 250_000_000_000);
    Timestamp::new(seconds, i32::try_from(nanoseconds).unwrap_or(0)).unwrap_or(Timestamp::UNIX_EPOCH)
}

/// The node of the file at `path`. It has nothing that changes while the file does not, so that its tree is stored once.
pub(crate) fn read(name: &OsStr, node_type: NodeType, path: &Path, stat: &fs::Metadata) -> io::Result<Node> {
    let mut attributes = Vec::new();
    for (name, value) in xattrs::read(path)? {
        let name =
            String::from_utf8(name).map_err(|_| io::Error::other("an attribute's name is not UTF-8"))?;
        attributes.push(serde_json::json!({ "name": name, "value": BASE64_STANDARD.encode(value) }));
    }
    let modified = timestamp(stat.mtime(), stat.mtime_nsec());
    let is_linked = stat.is_file() && stat.nlink() > 1;
    let metadata = Metadata {
        mode: Some(go_mode(&node_type, stat.mode())),
        mtime: Some(modified),
        atime: Some(modified),
        ctime: Some(timestamp(stat.ctime(), stat.ctime_nsec())),
        uid: Some(stat.uid()),
        gid: Some(stat.gid()),
        user: None,
        group: None,
        inode: stat.ino(),
        device_id: if is_linked { stat.dev() } else { 0 },
        size: if stat.is_file() { stat.len() } else { 0 },
        links: if is_linked { stat.nlink() } else { 0 },
        // The library does not export the type of an attribute.
        extended_attributes: serde_json::from_value(attributes.into())?,
    };
    Ok(Node::new_node(name, node_type, metadata))
}

/// A node that stands for no file.
pub(crate) fn synthetic(name: &str, node_type: NodeType) -> Node {
    let metadata = Metadata {
        mode: Some(go_mode(&node_type, 0o755)),
        mtime: Some(Timestamp::UNIX_EPOCH),
        atime: Some(Timestamp::UNIX_EPOCH),
        ..Metadata::default()
    };
    Node::new_node(OsStr::new(name), node_type, metadata)
}

/// The names and values of a node's portable extended attributes.
pub(crate) fn attributes(node: &Node) -> Vec<(&str, &[u8])> {
    let portable = node.meta.extended_attributes.iter().filter(|it| xattrs::is_portable(it.name.as_bytes()));
    portable.map(|it| (it.name.as_str(), it.value.as_deref().unwrap_or_default())).collect()
}

/// Gives a restored file its metadata. The owner comes first, because changing it drops setuid and capabilities.
pub(crate) fn apply(node: &Node, path: &Path) -> io::Result<()> {
    std::os::unix::fs::lchown(path, node.meta.uid, node.meta.gid)?;
    for (name, value) in attributes(node) {
        rustix::fs::lsetxattr(path, name, value, XattrFlags::empty())
            .map_err(|error| io::Error::other(format!("cannot set {name}: {error}")))?;
    }
    // A link has no mode, and the call would follow it.
    if let Some(mode) = node.meta.mode.filter(|_| !node.is_symlink()) {
        fs::set_permissions(path, Permissions::from_mode(unix_mode(mode)))?;
    }
    let Some(modified) = node.meta.mtime.map(|time| time.as_nanosecond()) else { return Ok(()) };
    let time = Timespec {
        tv_sec: modified.div_euclid(NANOSECONDS).try_into().map_err(io::Error::other)?,
        tv_nsec: modified.rem_euclid(NANOSECONDS).try_into().map_err(io::Error::other)?,
    };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
