//! Content-defined chunking of blobs. Clients cut an archive at fixed offsets, so one inserted byte changes every later
//! blob. Chunks end where their own bytes say so, and all but the changed ones are stored already. Clients, hosts and
//! releases know only blobs.

use sha2::{Digest, Sha256};
use store::blobs::Chunk;

use crate::secrets::{SealError, Sealer};

const MIN_CHUNK: usize = 4 << 10;
const MAX_CHUNK: usize = 64 << 10;
/// A chunk ends where the rolling hash has this many leading zero bits: on average, 16 KiB after `MIN_CHUNK`.
const BOUNDARY_BITS: u32 = 14;

/// Splits and seals a blob. An empty one has one empty chunk.
pub(super) fn seal(sealer: &Sealer, mut content: &[u8]) -> Result<Vec<Chunk>, SealError> {
    let mut chunks = Vec::new();
    while !content.is_empty() || chunks.is_empty() {
        let (chunk, rest) = content.split_at(chunk_length(content));
        // A keyed hash does not let a reader of the database confirm a guess of the content.
        let name = format!("chunk/{}", hex::encode(sealer.fingerprint("chunk", chunk)));
        chunks.push(Chunk { sealed: sealer.seal(&name, chunk)?, name });
        content = rest;
    }
    Ok(chunks)
}

/// Returns the content of the blob `sha256`.
pub fn open(sealer: &Sealer, sha256: &str, chunks: &[Chunk]) -> Result<Vec<u8>, SealError> {
    let mut content = Vec::new();
    for chunk in chunks {
        content.extend_from_slice(&sealer.open(&chunk.name, &chunk.sealed)?);
    }
    // A seal covers neither the order of the chunks nor which blob has them.
    match hex::encode(Sha256::digest(&content)) == sha256 {
        true => Ok(content),
        false => Err(SealError::Corrupt(format!("blob/{sha256}"))),
    }
}

/// The length of the first chunk, by a Gear hash of the last 64 bytes.
fn chunk_length(content: &[u8]) -> usize {
    let mut hash = 0_u64;
    for (index, byte) in content.iter().enumerate().take(MAX_CHUNK).skip(MIN_CHUNK) {
        hash = (hash << 1).wrapping_add(gear(*byte));
        if hash.leading_zeros() >= BOUNDARY_BITS {
            return index + 1;
        }
    }
    content.len().min(MAX_CHUNK)
}

/// Maps a byte to well-mixed bits. Changing it stops new blobs from sharing chunks with stored ones.
fn gear(byte: u8) -> u64 {
    let spread = (u64::from(byte) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (spread ^ (spread >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secrets::MasterKey;

    fn digest(content: &[u8]) -> String {
        hex::encode(Sha256::digest(content))
    }

    #[test]
    fn a_blob_opens_only_from_all_its_chunks_in_order() {
        let sealer = Sealer::new(&MasterKey::generate().unwrap());
        let text: String = (0..50_000).map(|line| format!("{line}\n")).collect::<Vec<_>>().concat();
        for content in [&[][..], &[1], &vec![0; 3 * MAX_CHUNK], text.as_bytes()] {
            let chunks = seal(&sealer, content).unwrap();
            assert_eq!(open(&sealer, &digest(content), &chunks).unwrap(), content);
        }
        let mut chunks = seal(&sealer, text.as_bytes()).unwrap();
        assert!(open(&sealer, &digest(text.as_bytes()), &chunks[1..]).is_err());
        chunks.swap(0, 1);
        assert!(open(&sealer, &digest(text.as_bytes()), &chunks).is_err());
    }

    #[test]
    fn an_insertion_into_text_changes_only_the_chunks_around_it() {
        let sealer = Sealer::new(&MasterKey::generate().unwrap());
        let mut text = (0..200_000).map(|line| format!("{line}\n")).collect::<Vec<_>>().concat();
        let before = seal(&sealer, text.as_bytes()).unwrap();
        text.insert(1000, 'x');
        let mut after = seal(&sealer, text.as_bytes()).unwrap();
        after.retain(|chunk| before.iter().all(|it| it.name != chunk.name));
        assert!(before.len() > 30 && (1..=2).contains(&after.len()), "{} of {}", after.len(), before.len());
    }
}
