//! Writes a part of a snapshot as a GNU tar archive, with extended attributes as `SCHILY.xattr` pax records.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use rustic_core::repofile::Node;
use tar::{Builder, EntryType, Header};

use crate::node::{self, LinkKey};
use crate::{Entry, EntryKind, Snapshot};

struct Writer<'a, W: Write> {
    snapshot: &'a Snapshot,
    tar: Builder<W>,
    first_names: HashMap<LinkKey, PathBuf>,
}

impl Snapshot {
    /// Writes a file, or a directory with everything below it. Names are relative to the root, which is `.`.
    pub fn write_tar(&self, path: &Path, out: &mut dyn Write) -> io::Result<()> {
        let mut writer = Writer { snapshot: self, tar: Builder::new(out), first_names: HashMap::new() };
        let written = self.stream(path, &mut |path, node, content| writer.append(path, node, content));
        if written.is_err() {
            // Dropping a builder ends its archive, which would then look complete. It owns no memory.
            std::mem::forget(writer.tar);
            return written;
        }
        writer.tar.finish()
    }
}

impl<W: Write> Writer<'_, W> {
    fn append(&mut self, path: &Path, node: &Node, content: &mut dyn Read) -> io::Result<()> {
        let name = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        let entry = self.snapshot.entry_of(node)?;
        let mut header = header(&entry);
        if let Some(key) = node::link_key(node) {
            let first = self.first_names.entry(key).or_insert_with(|| name.to_owned());
            if first.as_path() != name {
                header.set_entry_type(EntryType::Link);
                return self.tar.append_link(&mut header, name, first.as_path());
            }
        }
        let records: Vec<(String, &[u8])> =
            node::attributes(node).into_iter().map(|(name, value)| (pax_key(name), value)).collect();
        self.tar.append_pax_extensions(records.iter().map(|(key, value)| (key.as_str(), *value)))?;
        if let Some(target) = entry.link_target {
            // `append_link` normalises a target that fits into the header, and keeps a longer one as it is.
            return match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
                Ok(()) => self.tar.append_data(&mut header, name, io::empty()),
                Err(_) => self.tar.append_link(&mut header, name, target),
            };
        }
        header.set_size(entry.size);
        self.tar.append_data(&mut header, name, content)
    }
}

fn header(entry: &Entry) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(match entry.kind {
        EntryKind::File => EntryType::Regular,
        EntryKind::Directory => EntryType::Directory,
        EntryKind::Symlink => EntryType::Symlink,
        EntryKind::Fifo => EntryType::Fifo,
    });
    header.set_size(0);
    header.set_mode(entry.mode);
    header.set_uid(entry.uid.into());
    header.set_gid(entry.gid.into());
    header.set_mtime(u64::try_from(entry.modified).unwrap_or(0));
    header
}

fn pax_key(attribute: &str) -> String {
    format!("SCHILY.xattr.{}", attribute.replace('%', "%25").replace('=', "%3D"))
}
