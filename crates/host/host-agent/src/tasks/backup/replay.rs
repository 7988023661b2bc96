//! Lays out a base backup of PostgreSQL and its log in a new volume. The database replays the log when it starts.
//! The image and the archive choose the volume's content, so nothing here follows a link.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown, fchown};
use std::path::{Component, Path, PathBuf};

use host_proto::id::ReplicaId;
use host_proto::task::backup::{Replay, RestoreItem};

use super::{archive, loader, transfer};
use crate::tasks::Task;

/// The sizes that PostgreSQL allows for a segment.
const SEGMENT_BYTES: std::ops::RangeInclusive<u64> = 1 << 20..=1 << 30;

/// Fills the volume of a loader that has not started.
pub(super) async fn prepare(
    task: &Task,
    replica: &ReplicaId,
    item: &RestoreItem,
    replay: &Replay,
) -> Result<(), String> {
    let (engine, identity) = (task.engine().await, &task.context.options.identity);
    let container = loader::created(task, replica)
        .await
        .map_err(|it| format!("no container can replay the log: {it}"))?;
    let (root, is_managed) = engine.volume_directory(&replay.volume).await.map_err(|it| it.text)?;
    let relative = engine.path_in_volume(&container, "PGDATA", &replay.volume).await.map_err(|it| it.text)?;
    let relative = relative.filter(|_| is_managed).ok_or("the service's PGDATA is not in the new volume")?;
    let data =
        create_directory(&root, &relative).map_err(|error| format!("cannot create PGDATA: {error}"))?;

    let into = data.clone();
    transfer::download(identity, item, move |tar| archive::unpack(tar, &into)).await?;
    let Replay { log_id, log_bytes, settings, .. } = replay.clone();
    let fetched = transfer::fetch(identity, &log_id, move |log| {
        let owner = data.join("PG_VERSION").symlink_metadata()?;
        write_segments(&data.join("pg_wal"), log, log_bytes, &owner)?;
        append_to(&data.join("postgresql.auto.conf"), &owner)?.write_all(settings.as_bytes())?;
        append_to(&data.join("recovery.signal"), &owner)?;
        for directory in data.ancestors().take_while(|it| it.starts_with(&root)) {
            chown(directory, Some(owner.uid()), Some(owner.gid()))?;
        }
        fs::set_permissions(&data, fs::Permissions::from_mode(0o700))
    });
    fetched.await.map(drop).map_err(|error| format!("cannot restore the log of {}: {error}", item.backup_id))
}

/// Returns an empty directory below `root`.
fn create_directory(root: &Path, relative: &Path) -> io::Result<PathBuf> {
    let mut path = root.to_owned();
    for component in relative.components() {
        let Component::Normal(name) = component else { return Err(io::Error::other("it has `..`")) };
        path.push(name);
        if !path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            fs::create_dir(&path)?;
        }
    }
    match path.read_dir()?.next() {
        Some(_) => Err(io::Error::other("the image has files there")),
        None => Ok(path),
    }
}

fn append_to(path: &Path, owner: &Metadata) -> io::Result<File> {
    if path.symlink_metadata().is_ok_and(|it| !it.is_file()) {
        return Err(io::Error::other(format!("{} is no file", path.display())));
    }
    let file = File::options().append(true).create(true).mode(0o600).open(path)?;
    fchown(&file, Some(owner.uid()), Some(owner.gid())).map(|()| file)
}

/// Cuts a log into the segments that follow the last one in `directory`, and pads the last with zeros.
fn write_segments(directory: &Path, log: &mut dyn Read, mut bytes: u64, owner: &Metadata) -> io::Result<()> {
    let invalid = || io::Error::other("the base has no log segment");
    if !directory.symlink_metadata()?.is_dir() {
        return Err(invalid());
    }
    let names = directory.read_dir()?.filter_map(|it| it.ok()?.file_name().into_string().ok());
    let numbers = names.filter(|it| it.len() == 24).filter_map(|it| u128::from_str_radix(&it, 16).ok());
    let mut name = numbers.max().ok_or_else(invalid)?;
    let size = directory.join(format!("{name:024X}")).symlink_metadata()?.len();
    if !SEGMENT_BYTES.contains(&size) {
        return Err(invalid());
    }
    while bytes > 0 {
        name = next_name(name, size);
        let mut file = append_to(&directory.join(format!("{name:024X}")), owner)?;
        let length = bytes.min(size);
        if io::copy(&mut io::BufReader::with_capacity(1 << 20, log.take(length)), &mut file)? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        file.set_len(size)?;
        bytes -= length;
    }
    Ok(())
}

/// The last 32 bits of a name count the segments within 4 GiB.
fn next_name(name: u128, size: u64) -> u128 {
    let low = u128::from(u32::MAX);
    let is_last = ((name & low) + 1) * u128::from(size) > low;
    1 + if is_last { name | low } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_continues_the_bases_segments_across_4_gib_and_a_short_one_fails() {
        let dir = tempfile::tempdir().unwrap();
        let (path, owner) = (dir.path(), dir.path().metadata().unwrap());
        File::create(path.join("000000020000000000000FFE")).unwrap().set_len(1 << 20).unwrap();
        File::create(path.join("00000002.history")).unwrap();
        write_segments(path, &mut io::repeat(7), (1 << 20) + 2, &owner).unwrap();
        assert_eq!(fs::read(path.join("000000020000000000000FFF")).unwrap(), vec![7; 1 << 20]);
        let last = fs::read(path.join("000000020000000100000000")).unwrap();
        assert_eq!((last.len(), &last[..3]), (1 << 20, &[7, 7, 0][..]));
        assert!(write_segments(path, &mut &b"short"[..], 6, &owner).is_err());
    }

    #[test]
    fn nothing_is_written_through_a_link() {
        let (volume, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (root, owner) = (volume.path(), volume.path().metadata().unwrap());
        File::create(outside.path().join("000000010000000000000001")).unwrap().set_len(1 << 20).unwrap();
        std::os::unix::fs::symlink(outside.path(), root.join("directory")).unwrap();
        std::os::unix::fs::symlink(outside.path().join("new"), root.join("file")).unwrap();
        assert!(create_directory(root, Path::new("directory/data")).is_err());
        assert!(create_directory(root, Path::new("../data")).is_err());
        assert!(append_to(&root.join("file"), &owner).is_err());
        assert!(write_segments(&root.join("directory"), &mut io::repeat(7), 1, &owner).is_err());
        assert_eq!(outside.path().read_dir().unwrap().count(), 1);
        assert_eq!(create_directory(root, Path::new("18/docker")).unwrap(), root.join("18/docker"));
    }
}
