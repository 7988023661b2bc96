//! Checks the blobs that the index has in several places. A prune keeps any one copy of them, and a host can add to the
//! index. So without this check, a forged copy would have the true one deleted.

use std::collections::BTreeMap;
use std::io;

use rustic_core::OpenStatus;
use rustic_core::repofile::{IndexBlob, IndexFile};

use crate::backend::Backend;
use crate::storage::slice;
use crate::{Id, Key, Kind};

/// Fails unless all copies of each blob are intact and of one type. Usually only an interrupted prune leaves any.
pub(crate) fn check(
    repository: &rustic_core::Repository<OpenStatus>,
    backend: &Backend,
    key: &Key,
) -> io::Result<()> {
    let mut copies: Vec<(Id, IndexBlob)> = Vec::new();
    for index in repository.stream_files::<IndexFile>().map_err(|error| backend.explain(&error))? {
        let (_, index) = index.map_err(|error| backend.explain(&error))?;
        for pack in index.packs.iter().chain(&index.packs_to_delete).chain(&index.packs_to_recover) {
            copies.extend(pack.blobs.iter().map(|blob| (Id(*pack.id), *blob)));
        }
    }
    copies.sort_unstable_by_key(|(pack, blob)| (blob.id, *pack));
    copies.dedup();
    let mut by_pack: BTreeMap<Id, Vec<IndexBlob>> = BTreeMap::new();
    for same in copies.chunk_by(|a, b| a.1.id == b.1.id).filter(|same| same.len() > 1) {
        for (pack, blob) in same {
            if blob.tpe != same[0].1.tpe {
                return Err(forged(*pack));
            }
            by_pack.entry(*pack).or_default().push(*blob);
        }
    }
    for (pack, blobs) in by_pack {
        let content = backend.read(Kind::Pack, pack)?;
        for blob in blobs {
            let sealed = slice(&content, blob.location.offset.into(), blob.location.length.into());
            let opened = sealed.and_then(|sealed| key.open_blob(&sealed, blob.location.uncompressed_length));
            if opened.as_deref().map(Id::of) != Some(Id(*blob.id)) {
                return Err(forged(pack));
            }
        }
    }
    Ok(())
}

fn forged(pack: Id) -> io::Error {
    io::Error::other(format!("{} does not hold what the index says", Kind::Pack.path(&pack)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Control, MemoryStorage, Repository, Source, Storage};

    #[test]
    fn a_prune_keeps_everything_if_a_second_copy_of_a_blob_is_forged() {
        let directory = tempfile::tempdir().unwrap();
        let volume = directory.path().canonicalize().unwrap();
        std::fs::write(volume.join("a"), "content").unwrap();
        let key = Key::from_bytes([1; 64]);
        let own = Arc::new(MemoryStorage::default());
        Repository::init(own.clone(), &key, "password").unwrap();
        let other = Arc::new(MemoryStorage::clone(&own));
        let open = |storage: &Arc<MemoryStorage>| {
            Repository::open(storage.clone(), &key, Control::default()).unwrap()
        };
        let id = open(&own).backup(Source::new(&volume), None, "").unwrap().id;
        open(&other).backup(Source::new(&volume), None, "").unwrap();
        for (index, _) in other.list(Kind::Index).unwrap() {
            own.write(Kind::Index, &index, other.read(Kind::Index, &index).unwrap()).unwrap();
        }
        for (pack, size) in other.list(Kind::Pack).unwrap() {
            own.write(Kind::Pack, &pack, vec![0_u8; size as usize].into()).unwrap();
        }
        let before = own.list(Kind::Pack).unwrap();
        assert!(open(&own).prune().unwrap_err().to_string().contains("does not hold what the index says"));
        assert_eq!(own.list(Kind::Pack).unwrap(), before);

        for (pack, _) in other.list(Kind::Pack).unwrap() {
            own.write(Kind::Pack, &pack, other.read(Kind::Pack, &pack).unwrap()).unwrap();
        }
        open(&own).prune().unwrap();
        open(&own).snapshot(&id).unwrap().verify().unwrap();
    }
}
