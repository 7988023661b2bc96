//! Goes back to the copy of the database that the server took before an upgrade. It replaces the database in place,
//! because the key, certificates and uploads are not part of it.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use server_base::clock;
use store::DatabaseCopy;

use super::{ArchiveError, file_error};
use crate::config::DATABASE;

const SQLITE_HEADER: &[u8; 16] = b"SQLite format 3\0";

/// Whether a file is a database, as opposed to an archive.
pub fn is_database(path: &Path) -> bool {
    let mut header = [0; SQLITE_HEADER.len()];
    File::open(path).and_then(|mut file| file.read_exact(&mut header)).is_ok() && header == *SQLITE_HEADER
}

/// Returns where the replaced database is kept. Blocks.
pub fn go_back(copy: &Path, data_dir: &Path) -> Result<PathBuf, ArchiveError> {
    let database = data_dir.join(DATABASE);
    let owner = fs::metadata(&database).map_err(|_| ArchiveError::OnlyDatabase(copy.to_owned()))?;
    let made_at = fs::metadata(copy).and_then(|it| it.modified()).map_err(file_error("read", copy))?;
    let now = clock::wall();
    let staged = data_dir.join(format!("{DATABASE}.restoring-{}", now.0));
    let kept = data_dir.join(format!("{DATABASE}.replaced-{}", now.0));
    let replace = || -> Result<(), ArchiveError> {
        let restored = DatabaseCopy::create(copy, &staged)?;
        if let Some(reason) = restored.check()? {
            return Err(ArchiveError::Corrupt { path: copy.to_owned(), reason });
        }
        restored.mark_restored(now, clock::from_system_time(made_at))?;
        chown(&staged, Some(owner.uid()), Some(owner.gid())).map_err(file_error("write", &staged))?;
        Ok(restored.replace(&database, &kept)?)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&staged)))?;
    Ok(kept)
}
