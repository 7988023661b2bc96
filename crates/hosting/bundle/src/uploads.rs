//! Packs the sources of relative bind mounts into reproducible tar archives.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io::{self, Read};
use std::path::Path;

use host_proto::limits::MAX_UPLOAD;
use hosting_api::uploads::Upload;
use hosting_model::service::bind;
use tar::{Builder, EntryType, Header};

use crate::blobs::Chunks;
use crate::{Blobs, Error, Kind, Origin};

/// Maximum number of files per mount source.
const MAX_FILE_COUNT: u64 = 100_000;
/// Maximum total size of file names in a request, in bytes.
const MAX_LISTED_BYTES: usize = 6 << 20;
/// A directory that contains only these files counts as empty.
const PLACEHOLDERS: [&str; 4] = [".gitkeep", ".keep", ".gitignore", ".DS_Store"];

/// The sources of a project's relative bind mounts, by path.
#[derive(Default)]
pub(crate) struct Packed {
    pub(crate) uploads: BTreeMap<String, Upload>,
    /// The files, links and excluded paths of each source, as far as they fit in a request.
    pub(crate) files: BTreeMap<String, Vec<String>>,
}

/// The user of a service that writes to a mount. On its developer's machine it owned the files, but Git keeps no owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    Id {
        user: u32,
        group: u32,
    },
    /// Only the image knows its ID. The files get that of the first ordinary user, and anyone may write to directories.
    Named,
}

impl Owner {
    const FIRST_USER: u32 = 1000;

    /// Parses `user[:group]`; `None` for root.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (user, group) = text.split_once(':').unwrap_or((text, text));
        match user.parse() {
            Ok(0) => None,
            Ok(user) => Some(Self::Id { user, group: group.parse().unwrap_or(user) }),
            Err(_) => (!matches!(user, "" | "root")).then_some(Self::Named),
        }
    }

    fn apply(self, header: &mut Header) {
        let (user, group) = match self {
            Self::Id { user, group } => (user, group),
            Self::Named => (Self::FIRST_USER, Self::FIRST_USER),
        };
        header.set_uid(user.into());
        header.set_gid(group.into());
        if self == Self::Named && header.entry_type().is_dir() {
            header.set_mode(0o777);
        }
    }
}

/// Packs those of `sources` that exist in `directory`, without the `excluded` paths.
pub(crate) fn pack(
    origin: &Origin,
    directory: &Path,
    sources: &BTreeSet<String>,
    excluded: &[String],
    owners: &BTreeMap<String, Owner>,
    blobs: &mut Blobs,
) -> Result<Packed, Error> {
    let excluded: Vec<String> = excluded.iter().map(|it| bind::subpath(it)).collect();
    let related = |path: &String| {
        sources
            .iter()
            .map(|it| bind::subpath(it))
            .any(|it| Path::new(&it).starts_with(path) || Path::new(path).starts_with(&it))
    };
    if let Some(path) = excluded.iter().find(|it| !related(it)) {
        return Err(Error::new(
            Kind::Usage,
            format!("--no-upload {}: no relative bind mount includes this path", bind::relative_path(path)),
        )
        .hint("Paths are relative to the Compose file."));
    }
    let (mut packed, mut listed) = (Packed::default(), 0);
    for source in sources {
        let failed = |error: io::Error| {
            Error::new(Kind::Content, format!("cannot upload {source}: {error}"))
                .hint(format!("Leave it out with --no-upload {source}, or name a path inside it. To use data that is already on the host, see muster adopt."))
        };
        origin.check(&directory.join(source)).map_err(failed)?;
        let mut packer = Packer {
            origin,
            directory,
            excluded: &excluded,
            sources,
            owners,
            archive: Builder::new(Chunks::new(blobs)),
            upload: Upload::default(),
            files: Vec::new(),
        };
        if packer.is_excluded(source) {
            continue;
        }
        origin.check_fetched(&directory.join(source)).map_err(failed)?;
        if !directory.join(source).try_exists().map_err(failed)? {
            continue;
        }
        packer.add(source, "root").map_err(failed)?;
        packer.upload.chunks = packer.archive.into_inner().map_err(failed)?.finish();
        packed.uploads.insert(source.clone(), packer.upload);
        listed += packer.files.iter().map(|it| it.len() + 3).sum::<usize>();
        packed.files.extend((listed <= MAX_LISTED_BYTES).then(|| (source.clone(), packer.files)));
    }
    Ok(packed)
}

struct Packer<'a> {
    origin: &'a Origin,
    directory: &'a Path,
    excluded: &'a [String],
    sources: &'a BTreeSet<String>,
    owners: &'a BTreeMap<String, Owner>,
    archive: Builder<Chunks<'a>>,
    upload: Upload,
    files: Vec<String>,
}

impl Packer<'_> {
    fn is_excluded(&self, relative: &str) -> bool {
        self.excluded.iter().any(|it| Path::new(&bind::subpath(relative)).starts_with(it))
    }

    /// Mounts can overlap, so a path has the same owner in every archive.
    fn header(&self, relative: &str, meta: &Metadata, kind: EntryType, size: u64) -> Header {
        let mut header = header(self.origin, meta, kind, size);
        let mut owners = self.owners.iter().rev();
        if let Some((_, owner)) = owners.find(|(source, _)| Path::new(relative).starts_with(source)) {
            owner.apply(&mut header);
        }
        header
    }

    fn record_file(&mut self, name: &str) {
        self.files.push(name.strip_prefix("root/").unwrap_or_default().to_owned());
    }

    fn add(&mut self, relative: &str, name: &str) -> io::Result<()> {
        if self.is_excluded(relative) {
            // Without this marker the host would delete what an earlier release uploaded there.
            let mut marker = Header::new_gnu();
            marker.set_entry_type(EntryType::Fifo);
            marker.set_size(0);
            self.record_file(name);
            return self.archive.append_data(&mut marker, name, io::empty());
        }
        let path = self.directory.join(relative);
        let with_path = |error: io::Error| io::Error::new(error.kind(), format!("{relative}: {error}"));
        // Docker follows links on the way to a mount source, and leaves those inside it alone.
        let followed = self.sources.iter().any(|it| Path::new(it).starts_with(relative));
        let meta = match followed {
            true => self.origin.check(&path).and_then(|()| path.metadata()),
            false => path.symlink_metadata(),
        };
        let meta = meta.map_err(with_path)?;
        // Leaves room for this entry's headers and the end of the archive.
        if self.archive.get_ref().total_bytes() + meta.len() + (16 << 10) > MAX_UPLOAD as u64
            || self.upload.files >= MAX_FILE_COUNT
        {
            return Err(io::Error::other(format!(
                "it exceeds the limit of {} MiB and {MAX_FILE_COUNT} files",
                MAX_UPLOAD >> 20
            )));
        }
        if meta.is_dir() {
            self.archive.append_data(
                &mut self.header(relative, &meta, EntryType::Directory, 0),
                name,
                io::empty(),
            )?;
            let mut children = children(&path).map_err(with_path)?;
            if children.is_empty() {
                self.origin.check_fetched(&path)?;
            }
            if self.sources.contains(relative)
                && children.iter().all(|it| PLACEHOLDERS.contains(&it.as_str()))
            {
                children.clear();
            }

            return children
                .iter()
                .try_for_each(|child| self.add(&format!("{relative}/{child}"), &format!("{name}/{child}")));
        }
        if meta.is_symlink() {
            self.archive.append_link(
                &mut self.header(relative, &meta, EntryType::Symlink, 0),
                name,
                fs::read_link(&path).map_err(with_path)?,
            )?;
        } else if meta.is_file() {
            let file = self.origin.open_listed(&path).map_err(with_path)?;
            let mut content = Content { rest: file.take(meta.len()), has_nul: false };
            let mut header = self.header(relative, &meta, EntryType::Regular, meta.len());
            self.archive.append_data(&mut header, name, &mut content).map_err(with_path)?;
            self.upload.text_file = name == "root" && meta.len() > 0 && !content.has_nul;
            self.upload.size_bytes += meta.len();
        } else {
            self.origin.warn(&format!("{relative} is a socket, FIFO or device and is not uploaded"));
            return Ok(());
        }
        self.record_file(name);
        self.upload.files += 1;
        Ok(())
    }
}

/// The bytes of a file whose size is in the archive already.
struct Content {
    rest: io::Take<fs::File>,
    has_nul: bool,
}

impl Read for Content {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.rest.read(buffer)?;
        if length == 0 && !buffer.is_empty() && self.rest.limit() > 0 {
            return Err(io::Error::other("it changed while it was read"));
        }
        self.has_nul = self.has_nul || buffer[..length].contains(&0);
        Ok(length)
    }
}

fn children(directory: &Path) -> io::Result<BTreeSet<String>> {
    let name = |entry: io::Result<fs::DirEntry>| {
        entry?
            .file_name()
            .into_string()
            .map_err(|name| io::Error::other(format!("file name {name:?} is not UTF-8")))
    };
    fs::read_dir(directory)?.map(name).collect()
}

/// Owner and mode are kept, as a bind mount would show them. Times are not, so that equal content gives equal blobs.
fn header(origin: &Origin, meta: &Metadata, kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    let (mode, user, group) = origin.permissions(meta);
    header.set_mode(mode & 0o1777);
    header.set_uid(user.into());
    header.set_gid(group.into());
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packed(
        directory: &Path,
        sources: &[&str],
        excluded: &[String],
    ) -> Result<BTreeMap<String, Upload>, Error> {
        pack(
            &Origin::Local(|_| {}),
            directory,
            &sources.iter().map(|it| (*it).to_owned()).collect(),
            excluded,
            &BTreeMap::new(),
            &mut Blobs::default(),
        )
        .map(|packed| packed.uploads)
    }

    #[test]
    fn packs_only_existing_content_and_ignores_mtime() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        fs::create_dir(root.join("data")).unwrap();
        fs::write(root.join("data/.gitkeep"), "").unwrap();
        fs::write(root.join("a.conf"), "text").unwrap();
        let sources = ["./a.conf", "./data", "./missing"];
        let uploads = packed(root, &sources, &[]).unwrap();
        let summary: Vec<_> =
            uploads.iter().map(|(path, it)| (path.as_str(), it.files, it.text_file)).collect();
        assert_eq!(summary, [("./a.conf", 1, true), ("./data", 0, false)]);
        fs::File::open(root.join("a.conf")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(packed(root, &sources, &[]).unwrap(), uploads);
    }

    #[test]
    fn a_source_over_the_limit_is_refused_unless_the_large_part_is_excluded() {
        let directory = tempfile::tempdir().unwrap();
        fs::File::create(directory.path().join("large")).unwrap().set_len(MAX_UPLOAD as u64).unwrap();
        let error = format!("{:?}", packed(directory.path(), &["."], &[]).unwrap_err());
        assert!(error.contains("256 MiB") && error.contains("--no-upload"), "{error}");
        assert_eq!(packed(directory.path(), &["."], &["large".to_owned()]).unwrap()["."].files, 0);
    }
}
