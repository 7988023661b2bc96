//! The files of a backup that is a tar archive. It has no table of contents, so one pass makes an index. The last index
//! is kept for a while, and its pass outlives a request that times out, so that a repeated request finds it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use restic::{Descent, Entry, EntryKind};
use server_base::http::problem::ApiError;
use server_base::lock;
use tar::{EntryType, Header};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::{Contents, FileRefusal, paths};
use crate::Context;
use crate::volumes::records::BackupRecord;
use crate::volumes::{pipe, transfer};

const INDEX_LIFETIME: Duration = Duration::from_mins(10);
/// Bounds the index at a few hundred megabytes.
const MAX_ENTRIES: usize = 2_000_000;

type PendingIndex = watch::Receiver<Option<Result<Arc<Index>, ApiError>>>;

/// With the ID of its backup.
pub(super) type LastIndex = Mutex<Option<(String, PendingIndex)>>;

#[derive(Debug, Default)]
pub(super) struct Index {
    directories: BTreeMap<PathBuf, BTreeMap<OsString, Entry>>,
    /// For each hard link, the earlier entry that has its content.
    links: BTreeMap<PathBuf, PathBuf>,
}

#[derive(Clone)]
pub(super) struct Archive {
    context: Context,
    backup: Arc<BackupRecord>,
    index: Arc<Index>,
}

impl Archive {
    pub(super) async fn open(context: &Context, backup: &BackupRecord) -> Result<Self, ApiError> {
        let backup = Arc::new(backup.clone());
        let mut pending = pending_index(context, &backup);
        let index =
            pending.wait_for(Option::is_some).await.map_err(|error| ApiError::internal(&error))?.clone();
        let index = index.ok_or_else(|| ApiError::conflict("the server is stopping"))??;
        Ok(Self { context: context.clone(), backup, index })
    }
}

fn pending_index(context: &Context, backup: &Arc<BackupRecord>) -> PendingIndex {
    let mut last = lock(&context.backups.files.last_index);
    if let Some((_, pending)) = last.as_ref().filter(|(id, _)| *id == backup.id) {
        return pending.clone();
    }
    let (report, pending) = watch::channel(None);
    *last = Some((backup.id.clone(), pending.clone()));
    let context = context.clone();
    let backup = backup.clone();
    context.base.clone().spawn(async move {
        let index = read_index(&context, &backup).await;
        let lifetime = if index.is_ok() { INDEX_LIFETIME } else { Duration::ZERO };
        report.send_replace(Some(index));
        // The index is freed as soon as another has taken its place.
        drop(report);
        tokio::time::sleep(lifetime).await;
        lock(&context.backups.files.last_index).take_if(|(id, _)| *id == backup.id);
    });
    pending
}

async fn read_index(context: &Context, backup: &BackupRecord) -> Result<Arc<Index>, ApiError> {
    let stream = pipe::reader(transfer::read_stream(context, backup, 0).await?);
    let index = tokio::task::spawn_blocking(move || Index::read(zstd::Decoder::new(stream)?));
    match index.await.map_err(|error| ApiError::internal(&error))? {
        Ok(index) => Ok(Arc::new(index)),
        Err(error) => Err(FileRefusal::Unreadable { backup: backup.id.clone(), error }.into()),
    }
}

impl Archive {
    fn stream(&self) -> io::Result<impl Read + use<>> {
        let chunks = Handle::current().block_on(transfer::read_stream(&self.context, &self.backup, 0));
        zstd::Decoder::new(pipe::reader(chunks.map_err(|error| io::Error::other(error.detail()))?))
    }
}

impl Contents for Archive {
    fn entry(&self, path: &Path) -> io::Result<Entry> {
        self.index.entry(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn walk(&self, directory: &Path, visit: &mut dyn FnMut(&Path, &Entry) -> Descent) -> io::Result<()> {
        self.index.walk(directory, visit);
        Ok(())
    }

    fn write_file(&self, path: &Path, output: &mut dyn Write) -> io::Result<()> {
        self.index.write_file(self.stream()?, path, output)
    }

    fn write_tar(&self, directory: &Path, output: &mut dyn Write) -> io::Result<()> {
        self.index.write_tar(self.stream()?, directory, output)
    }
}

fn path_in_volume(path: &Path) -> io::Result<PathBuf> {
    paths::relative(path).ok_or_else(|| io::Error::other(format!("{} leaves the volume", path.display())))
}

impl Index {
    fn read(tar: impl Read) -> io::Result<Self> {
        let mut index = Self::default();
        let mut tar = tar::Archive::new(tar);
        for (count, item) in tar.entries()?.enumerate() {
            if count == MAX_ENTRIES {
                return Err(io::Error::other(format!(
                    "it has more than {MAX_ENTRIES} files; download all of it"
                )));
            }
            index.add(&item?)?;
        }
        Ok(index)
    }

    fn add(&mut self, item: &tar::Entry<'_, impl Read>) -> io::Result<()> {
        let path = path_in_volume(&item.path()?)?;
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
        let header = item.header();
        let mut size = item.size();
        let mut link_target = item.link_name()?.map(std::borrow::Cow::into_owned);
        if let Some(first) = link_target.take_if(|_| header.entry_type().is_hard_link()) {
            let first = path_in_volume(&first)?;
            size = self.entry(&first).map_or(0, |entry| entry.size);
            self.links.insert(path.clone(), first);
        }
        let entry = Entry {
            name: name.to_owned(),
            kind: match header.entry_type() {
                EntryType::Directory => EntryKind::Directory,
                EntryType::Symlink => EntryKind::Symlink,
                EntryType::Fifo => EntryKind::Fifo,
                _ => EntryKind::File,
            },
            size,
            mode: header.mode()? & 0o7777,
            uid: u32::try_from(header.uid()?).map_err(io::Error::other)?,
            gid: u32::try_from(header.gid()?).map_err(io::Error::other)?,
            modified: i64::try_from(header.mtime()?).map_err(io::Error::other)?,
            link_target,
        };
        self.directories.entry(parent.to_owned()).or_default().insert(name.to_owned(), entry);
        Ok(())
    }

    fn entry(&self, path: &Path) -> Option<&Entry> {
        self.directories.get(path.parent()?)?.get(path.file_name()?)
    }

    fn walk(&self, directory: &Path, visit: &mut dyn FnMut(&Path, &Entry) -> Descent) {
        let Some(top) = self.directories.get(directory) else { return };
        let mut stack = vec![(directory.to_owned(), top.values())];
        while let Some((parent, entries)) = stack.last_mut() {
            let Some(entry) = entries.next() else {
                stack.pop();
                continue;
            };
            let path = parent.join(&entry.name);
            if visit(&path, entry) == Descent::Enter
                && entry.kind == EntryKind::Directory
                && let Some(children) = self.directories.get(&path)
            {
                stack.push((path, children.values()));
            }
        }
    }

    fn write_file(&self, tar: impl Read, path: &Path, output: &mut dyn Write) -> io::Result<()> {
        let content = self.links.get(path).map_or(path, PathBuf::as_path);
        let mut tar = tar::Archive::new(tar);
        for item in tar.entries()? {
            let mut item = item?;
            if path_in_volume(&item.path()?)? == content {
                let is_whole = io::copy(&mut item, output)? == item.size();
                return if is_whole { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
            }
        }
        Err(io::ErrorKind::NotFound.into())
    }

    fn write_tar(&self, tar: impl Read, directory: &Path, output: &mut dyn Write) -> io::Result<()> {
        // Content whose first name is outside the directory is written under a name inside it.
        let mut moved = BTreeMap::new();
        for (link, first) in &self.links {
            if link.starts_with(directory) && !first.starts_with(directory) {
                moved.entry(first).or_insert(link);
            }
        }
        // A builder that is dropped ends its archive, which would make a part look whole.
        let mut builder = std::mem::ManuallyDrop::new(tar::Builder::new(output));
        let mut tar = tar::Archive::new(tar);
        for item in tar.entries()? {
            let item = item?;
            let stored = path_in_volume(&item.path()?)?;
            let path = moved.get(&stored).copied().unwrap_or(&stored);
            let Some(entry) = self.entry(path).filter(|_| path.starts_with(directory)) else { continue };
            let mut header = header_of(entry);
            if let Some(first) = self.links.get(&stored) {
                let first = moved.get(first).copied().unwrap_or(first);
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                if first != path {
                    builder.append_link(&mut header, path, first)?;
                }
            } else if let Some(target) = &entry.link_target {
                builder.append_link(&mut header, path, target)?;
            } else {
                builder.append_data(&mut header, path, item)?;
            }
        }
        builder.finish()
    }
}

pub(super) fn header_of(entry: &Entry) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(match entry.kind {
        EntryKind::File => EntryType::Regular,
        EntryKind::Directory => EntryType::Directory,
        EntryKind::Symlink => EntryType::Symlink,
        EntryKind::Fifo => EntryType::Fifo,
    });
    header.set_size(if entry.kind == EntryKind::File { entry.size } else { 0 });
    header.set_mode(entry.mode);
    header.set_uid(entry.uid.into());
    header.set_gid(entry.gid.into());
    header.set_mtime(u64::try_from(entry.modified).unwrap_or(0));
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `first` has the content of the hard links `in/second` and `in/third`.
    fn archive() -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        let header = |kind, size| {
            let name = OsString::new();
            header_of(&Entry {
                name,
                kind,
                size,
                mode: 0o640,
                uid: 33,
                gid: 34,
                modified: 7,
                link_target: None,
            })
        };
        builder.append_data(&mut header(EntryKind::Directory, 0), ".", io::empty()).unwrap();
        builder.append_data(&mut header(EntryKind::File, 4), "first", &b"text"[..]).unwrap();
        builder.append_data(&mut header(EntryKind::Directory, 0), "in", io::empty()).unwrap();
        for name in ["in/second", "in/third"] {
            let mut link = header(EntryKind::File, 0);
            link.set_entry_type(EntryType::Link);
            builder.append_link(&mut link, name, "first").unwrap();
        }
        builder.append_link(&mut header(EntryKind::Symlink, 0), "in/up", "../first").unwrap();
        builder.into_inner().unwrap()
    }

    #[test]
    fn a_walk_enters_the_directories_that_it_is_told_to() {
        let index = Index::read(&archive()[..]).unwrap();
        let visited = |descent: Descent| {
            let mut paths = Vec::new();
            index.walk(Path::new(""), &mut |path, _| {
                paths.push(path.display().to_string());
                descent
            });
            paths
        };
        assert_eq!(visited(Descent::Skip), ["first", "in"]);
        assert_eq!(visited(Descent::Enter), ["first", "in", "in/second", "in/third", "in/up"]);
    }

    #[test]
    fn a_hard_link_has_its_content_also_without_its_first_name() {
        let whole = archive();
        let index = Index::read(&whole[..]).unwrap();
        let mut part = Vec::new();
        index.write_tar(&whole[..], Path::new("in"), &mut part).unwrap();
        let of_part = Index::read(&part[..]).unwrap();
        assert!(of_part.entry(Path::new("first")).is_none());
        assert_eq!(of_part.entry(Path::new("in/up")).unwrap().link_target, Some("../first".into()));
        for (index, tar) in [(index, whole), (of_part, part)] {
            for name in ["in/second", "in/third"].map(Path::new) {
                let mut content = Vec::new();
                index.write_file(&tar[..], name, &mut content).unwrap();
                assert_eq!(content, b"text");
                let entry = index.entry(name).unwrap();
                assert_eq!((entry.size, entry.mode, entry.uid, entry.gid), (4, 0o640, 33, 34));
            }
        }
    }
}
