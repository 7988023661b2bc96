//! Notes the latest backups of each data set on the disk of the engine's volumes. If that disk returns to a snapshot,
//! so do the notes, and the server sees which backups are newer than the data.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use atomic_write_file::AtomicWriteFile;
use host_proto::id::DataSetId;
use host_proto::task::backup::MAX_NOTED_BACKUPS;

fn directory(engine_root: &Path) -> PathBuf {
    engine_root.join("muster-backups")
}

/// The oldest comes first.
pub(crate) fn read(engine_root: &Path, data_set: &DataSetId) -> io::Result<Vec<String>> {
    match fs::read_to_string(directory(engine_root).join(data_set.as_str())) {
        Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
        // An agent that cannot see the engine's files knows nothing.
        Err(error) if error.kind() == io::ErrorKind::NotFound && engine_root.is_dir() => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

pub(crate) fn add(engine_root: &Path, data_set: &DataSetId, backup: &str) -> io::Result<()> {
    let mut noted = read(engine_root, data_set)?;
    noted.push(backup.to_owned());
    noted.drain(..noted.len().saturating_sub(MAX_NOTED_BACKUPS));
    let directory = directory(engine_root);
    if !directory.is_dir() {
        fs::create_dir_all(&directory)?;
        fs::File::open(engine_root)?.sync_all()?;
    }
    let mut file = AtomicWriteFile::open(directory.join(data_set.as_str()))?;
    file.write_all(noted.join("\n").as_bytes())?;
    file.commit()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_backups_are_noted() {
        let root = tempfile::tempdir().unwrap();
        let data_set: DataSetId = "dat_1".parse().unwrap();
        assert!(read(root.path(), &data_set).unwrap().is_empty());
        assert!(read(&root.path().join("elsewhere"), &data_set).is_err());
        let ids: Vec<_> = (0..MAX_NOTED_BACKUPS).map(|number| format!("bak_{number}")).collect();
        add(root.path(), &data_set, &ids.join("\n")).unwrap();
        add(root.path(), &data_set, "bak_last").unwrap();
        assert_eq!(read(root.path(), &data_set).unwrap(), [&ids[1..], &["bak_last".to_owned()]].concat());
    }
}
