//! Packs build contexts into reproducible tar archives. Blobs are cut between files, at places that depend only on
//! names and sizes, so a changed file changes few blobs and the rest need no upload.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use compose::dockerfile::Dockerfile;
use compose::dockerignore::Ignore;
use host_proto::task::is_remote;
use hosting_api::builds::BuildFiles;
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

use crate::blobs::Chunks;
use crate::{Blobs, Error, Kind, Origin};

/// Maximum context size, in bytes.
const MAX_CONTEXT_BYTES: u64 = 1 << 30;
/// Maximum size of a Dockerfile or ignore file, in bytes.
const MAX_TEXT_BYTES: u64 = 1 << 20;
/// A file of this size gets blobs of its own.
const LARGE_FILE_BYTES: u64 = 256 << 10;
/// A blob may end before a small file once it has this size.
const MIN_BLOB_BYTES: usize = 128 << 10;

/// Reads the local files of builds.
#[derive(Default)]
pub(crate) struct Packer {
    /// Services often share a context.
    packed: BTreeMap<(PathBuf, String), Vec<String>>,
}

/// The path of a build's Dockerfile, if that is a local file.
pub(crate) fn dockerfile(origin: &Origin, project: &Path, build: &compose::Build) -> Option<PathBuf> {
    let context = origin.locate(project, &build.context);
    // Docker also finds the name in lower case.
    let lower = Some(context.join("dockerfile"))
        .filter(|it| origin.exists(it) && !origin.exists(&context.join("Dockerfile")));
    let path = build
        .dockerfile
        .as_ref()
        .map(|it| context.join(it))
        .or(lower)
        .unwrap_or_else(|| context.join("Dockerfile"));
    (build.dockerfile_inline.is_none() && !is_remote(&build.context)).then(|| path.components().collect())
}

/// The text of a directory's Dockerfile, if it has one.
pub(crate) fn read_dockerfile(origin: &Origin, directory: &Path) -> Result<Option<String>, Error> {
    let mut paths = ["Dockerfile", "dockerfile"].into_iter().map(|it| directory.join(it));
    let text = paths.find(|it| origin.has_file(it)).map(|it| read_text(origin, &it)).transpose();
    text.map_err(|error| Error::new(Kind::Content, error.to_string()))
}

/// The port in a service's Dockerfile. Packing the build reports a file that cannot be read.
pub(crate) fn port_of(origin: &Origin, project: &Path, service: &compose::Service) -> Option<u16> {
    dockerfile_of(origin, project, service)?.port
}

pub(crate) fn dockerfile_of(
    origin: &Origin,
    project: &Path,
    service: &compose::Service,
) -> Option<Dockerfile> {
    let path = dockerfile(origin, project, service.build.as_ref()?)?;
    Some(Dockerfile::parse(&read_text(origin, &path).ok()?))
}

impl Packer {
    /// `generated` has the Dockerfile, if the context has none.
    pub(crate) fn add(
        &mut self,
        origin: &Origin,
        project: &Path,
        build: &compose::Build,
        generated: Option<&detect::Proposal>,
        blobs: &mut Blobs,
    ) -> io::Result<BuildFiles> {
        let mut files = BuildFiles::default();
        let dockerfile = dockerfile(origin, project, build).filter(|_| generated.is_none());
        if let Some(generated) = generated {
            files.dockerfile.clone_from(&generated.dockerfile);
        }
        if let Some(path) = &dockerfile {
            files.dockerfile = read_text(origin, path)?;
        }
        for context in build.local_contexts() {
            let root = origin.locate(project, context);
            origin.check_fetched(&root).map_err(with_path(&root))?;
            let dockerfile_ignore = dockerfile
                .iter()
                .filter(|_| *context == build.context)
                .map(|it| it.with_added_extension("dockerignore"));
            let ignore_file =
                dockerfile_ignore.chain([root.join(".dockerignore")]).find(|it| origin.has_file(it));
            let mut rules =
                ignore_file.as_deref().map(|it| read_text(origin, it)).transpose()?.unwrap_or_default();
            rules.extend(generated.iter().flat_map(|it| &it.ignore).map(|line| format!("\n{line}")));
            let key = (root.canonicalize().map_err(with_path(&root))?, rules);
            if !self.packed.contains_key(&key) {
                let ignore = Ignore::parse(&key.1)
                    .map_err(|error| io::Error::other(format!(".dockerignore: {error}")))?;
                let mut archive = Builder::new(Chunks::new(blobs));
                pack(origin, &mut archive, &root, Path::new(""), &ignore)?;
                self.packed.insert(key.clone(), archive.into_inner()?.finish());
            }
            files.contexts.insert(context.clone(), self.packed[&key].clone());
        }
        Ok(files)
    }
}

fn with_path(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn or_ignore(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{error}; if the build does not need it, list it in .dockerignore"))
}

fn read_text(origin: &Origin, path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    origin
        .open(path)
        .and_then(|it| it.take(MAX_TEXT_BYTES + 1).read_to_end(&mut bytes))
        .map_err(with_path(path))?;
    if bytes.len() as u64 > MAX_TEXT_BYTES {
        return Err(with_path(path)(io::Error::other("larger than 1 MiB")));
    }
    crate::files::decode(&bytes, &path.display().to_string()).map_err(|it| io::Error::other(it.to_string()))
}

/// Adds the entries of a directory in name order. Modes are kept; owners and times are not, as in `docker build`.
fn pack(
    origin: &Origin,
    archive: &mut Builder<Chunks<'_>>,
    root: &Path,
    directory: &Path,
    ignore: &Ignore,
) -> io::Result<()> {
    let listed = fs::read_dir(root.join(directory)).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut entries = match listed {
        Err(_) if ignore.excludes(directory) => return Ok(()),
        listed => listed.map_err(with_path(&root.join(directory)))?,
    };
    // Rules such as `vendor/*` exclude the files of a submodule, but not its directory.
    if entries.is_empty() && (!ignore.excludes(&directory.join("file")) || ignore.may_keep_below(directory)) {
        origin.check_fetched(&root.join(directory)).map_err(or_ignore)?;
    }
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let (name, path) = (directory.join(entry.file_name()), entry.path());
        let meta = entry.metadata().map_err(with_path(&path))?;
        let excluded = ignore.excludes(&name);
        let mut header = Header::new_gnu();
        header.set_mode(origin.permissions(&meta).0 & 0o7777);
        header.set_size(0);
        if meta.is_dir() && !excluded {
            header.set_entry_type(EntryType::Directory);
            archive.append_data(&mut header, &name, io::empty())?;
        }
        if meta.is_dir() && (!excluded || ignore.may_keep_below(&name)) {
            pack(origin, archive, root, &name, ignore)?;
        } else if meta.is_symlink() && !excluded {
            header.set_entry_type(EntryType::Symlink);
            archive.append_link(&mut header, &name, fs::read_link(&path).map_err(with_path(&path))?)?;
        } else if meta.is_file() && !excluded {
            let (chunks, is_large) = (archive.get_mut(), meta.len() >= LARGE_FILE_BYTES);
            if chunks.total_bytes() + meta.len() > MAX_CONTEXT_BYTES {
                return Err(with_path(&path)(io::Error::other(
                    "the context exceeds 1 GiB here; list large directories in .dockerignore",
                )));
            }
            if is_large
                || (chunks.pending_bytes() >= MIN_BLOB_BYTES
                    && Sha256::digest(name.as_os_str().as_bytes())[0] < 16)
            {
                chunks.finish_blob();
            }
            // A file that changes size meanwhile must not corrupt the archive.
            let file = origin.open_listed(&path).map_err(with_path(&path)).map_err(or_ignore)?;
            let content = file.chain(io::repeat(0)).take(meta.len());
            header.set_size(meta.len());
            archive.append_data(&mut header, &name, content)?;
            if is_large {
                archive.get_mut().finish_blob();
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packed(root: &Path) -> (Vec<String>, Blobs) {
        let (mut packer, mut blobs) = (Packer::default(), Blobs::default());
        let files = packer
            .add(
                &Origin::Local(|_| {}),
                root,
                &compose::Build { context: ".".to_owned(), ..Default::default() },
                None,
                &mut blobs,
            )
            .unwrap();
        (files.contexts["."].clone(), blobs)
    }

    #[test]
    fn ignored_files_are_left_out_and_one_edit_changes_few_blobs() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        fs::write(root.join("Dockerfile"), "FROM scratch\n").unwrap();
        fs::write(root.join(".dockerignore"), ".env\nDockerfile\n").unwrap();
        fs::write(root.join(".env"), "PASSWORD=1").unwrap();
        for number in 0..600 {
            fs::write(root.join(format!("file-{number:03}")), format!("{number:05}").repeat(2000)).unwrap();
        }
        let (before, mut blobs) = packed(root);
        let bytes: Vec<u8> = before.iter().flat_map(|it| blobs.take(it).unwrap()).collect();
        let mut archive = tar::Archive::new(bytes.as_slice());
        let names: Vec<_> =
            archive.entries().unwrap().map(|it| it.unwrap().path().unwrap().into_owned()).collect();
        assert_eq!(
            (names.len(), &names[..2]),
            (601, &[PathBuf::from(".dockerignore"), "file-000".into()][..])
        );
        fs::write(root.join("file-010"), "x".repeat(14_000)).unwrap();
        let (after, _) = packed(root);
        let changed = after.iter().filter(|it| !before.contains(it)).count();
        assert!(before.len() > 10 && (1..=2).contains(&changed), "{changed} of {}", before.len());
    }
}
