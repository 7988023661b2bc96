//! Tells users' data from what an app can make again, among the files that a container has written. The container controls
//! them, so none is opened: names, sizes and times decide.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};

/// Directories are read breadth first, up to this many entries, of which one directory gets only a part.
const MAX_ENTRIES: usize = 4000;
const MAX_ENTRIES_OF_DIRECTORY: usize = 200;
const MAX_FOUND: usize = 5;

/// Directories whose files can be made again, or need not be.
const DISPOSABLE: &[&str] = &[
    ".cache",
    ".git",
    ".npm",
    ".pki",
    "__pycache__",
    "cache",
    "dnf",
    "framework",
    "log",
    "logs",
    "node_modules",
    "rpm",
    "run",
    "sessions",
    "site-packages",
    "temp",
    "tmp",
    "vendor",
];
/// Directories that apps fill at their start, with pictures too.
const GENERATED: &[&str] =
    &[".next", "_next", "assets", "build", "dist", "share", "static", "staticfiles", "themes"];
/// Directories that are for users' files, wherever they are.
const UPLOADS: &[&str] = &["attachments", "avatars", "upload", "uploaded", "uploads"];
/// Directories that are for users' files, unless they are generated.
const STORES: &[&str] = &["data", "documents", "files", "media", "storage"];

const DATABASES: &[&str] = &["db", "db3", "sqlite", "sqlite3"];
const DOCUMENTS: &[&str] = &[
    "avif", "csv", "doc", "docx", "gif", "heic", "jpeg", "jpg", "mov", "mp3", "mp4", "odt", "pdf", "png",
    "pptx", "wav", "webm", "webp", "xls", "xlsx",
];
const RUNTIME_FILES: &[&str] = &["lock", "log", "pid", "pyc", "tmp"];

/// Paths as the container sees them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LayerData {
    pub(super) databases: BTreeSet<String>,
    /// Directories.
    pub(super) uploads: BTreeSet<String>,
}

impl LayerData {
    /// `root` is the upper directory of an overlay.
    pub(super) fn find(root: &Path) -> Self {
        let created = root.metadata().and_then(|layer| layer.created()).ok();
        let mut found = Self::default();
        let mut budget = MAX_ENTRIES;
        let mut directories = VecDeque::from([PathBuf::new()]);
        while let Some(directory) = directories.pop_front().filter(|_| budget > 0) {
            let entries = fs::read_dir(root.join(&directory)).into_iter().flatten().flatten();
            for entry in entries.take(budget.min(MAX_ENTRIES_OF_DIRECTORY)) {
                budget -= 1;
                let path = directory.join(entry.file_name());
                let Ok(file) = entry.metadata() else { continue };
                if file.is_dir() && !is_named(&path, DISPOSABLE) {
                    directories.push_back(path);
                } else if is_database(&path, &file) {
                    note(&mut found.databases, &path);
                // A file of the image is copied into the layer when its owner changes, and keeps its time.
                } else if file.is_file() && file.len() > 0 && file.modified().ok() >= created {
                    upload_directory(&path)
                        .into_iter()
                        .for_each(|directory| note(&mut found.uploads, directory));
                }
            }
        }
        found
    }
}

fn note(found: &mut BTreeSet<String>, path: &Path) {
    found.insert(format!("/{}", path.display()));
    if found.len() > MAX_FOUND {
        found.pop_last();
    }
}

fn is_named(path: &Path, names: &[&str]) -> bool {
    path.file_name().is_some_and(|own| names.iter().any(|name| own.eq_ignore_ascii_case(name)))
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|own| extensions.iter().any(|extension| own.eq_ignore_ascii_case(extension)))
}

/// An SQLite file is made of whole pages of 512 bytes or more.
fn is_database(path: &Path, file: &Metadata) -> bool {
    has_extension(path, DATABASES) && file.is_file() && file.len() > 0 && file.len().is_multiple_of(512)
}

/// The directory to put on a volume, if the file looks like a user's.
fn upload_directory(file: &Path) -> Option<&Path> {
    let name = file.file_name()?.to_string_lossy();
    let is_journal = name.ends_with("-wal") || name.ends_with("-shm") || name.ends_with("-journal");
    if name.starts_with('.') || is_journal || has_extension(file, RUNTIME_FILES) {
        return None;
    }
    let outermost = |names| file.ancestors().skip(1).filter(|directory| is_named(directory, names)).last();
    if let Some(directory) = outermost(UPLOADS) {
        return Some(directory);
    }
    if outermost(GENERATED).is_some() {
        return None;
    }
    outermost(STORES).or_else(|| file.parent().filter(|_| has_extension(file, DOCUMENTS)))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    fn layer(files: &[(&str, usize)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, size) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, vec![0; *size]).unwrap();
        }
        root
    }

    #[test]
    fn finds_databases_but_no_caches_links_or_mount_points() {
        let root = layer(&[
            ("app/db/shop.sqlite3", 4096),
            ("tmp/a.db", 4096),
            ("app/zone.db", 70),
            ("app/mounted.db", 0),
        ]);
        std::os::unix::fs::symlink(root.path().join("app"), root.path().join("link")).unwrap();
        assert_eq!(Vec::from_iter(LayerData::find(root.path()).databases), ["/app/db/shop.sqlite3"]);
    }

    #[test]
    fn finds_the_directory_of_an_upload() {
        for (file, directory) in [
            ("app/uploads/a.jpg", "/app/uploads"),
            ("app/static/uploads/2027/01/notes.txt", "/app/static/uploads"),
            ("rails/storage/ab/cd/abcdefgh", "/rails/storage"),
            ("code/media/avatar.PNG", "/code/media"),
            ("srv/invoices/17.pdf", "/srv/invoices"),
            ("data/settings.json", "/data"),
        ] {
            assert_eq!(
                Vec::from_iter(LayerData::find(layer(&[(file, 9)]).path()).uploads),
                [directory],
                "{file}"
            );
        }
    }

    #[test]
    fn what_an_app_makes_again_is_no_upload() {
        let files = [
            "app/staticfiles/admin/img/icon.png",
            "app/.next/cache/images/a.webp",
            "usr/share/nginx/html/static/media/logo.png",
            "var/www/storage/framework/views/a.php",
            "var/www/storage/logs/laravel.log",
            "app/uploads/.gitkeep",
            "app/data/server.pid",
            "app/data/shop.db-wal",
            "etc/nginx/conf.d/default.conf",
            "tmp/uploads/part",
        ];
        assert_eq!(LayerData::find(layer(&files.map(|file| (file, 9))).path()), LayerData::default());
    }

    #[test]
    fn a_file_of_the_image_is_no_upload() {
        let root = layer(&[("app/uploads/sample.jpg", 9)]);
        let file = fs::File::options().write(true).open(root.path().join("app/uploads/sample.jpg")).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_hours(1)).unwrap();
        // Without a creation time, the file counts.
        let knows_creation = root.path().metadata().unwrap().created().is_ok();
        assert_eq!(LayerData::find(root.path()).uploads.is_empty(), knows_creation);
    }
}
