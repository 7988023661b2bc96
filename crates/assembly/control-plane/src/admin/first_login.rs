//! The file with the credentials of the first start, for a server whose output may be logged. Only its owner can read it.

use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;

pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("first-login")
}

pub fn write(data_dir: &Path, text: &str) -> io::Result<()> {
    let mut file = AtomicWriteFile::options().preserve_mode(false).mode(0o600).open(path(data_dir))?;
    writeln!(file, "{text}")?;
    file.commit()
}

/// For a password that someone has used or replaced.
pub fn remove(data_dir: &Path) {
    let _ = std::fs::remove_file(path(data_dir));
}
