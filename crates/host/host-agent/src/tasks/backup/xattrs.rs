//! Extended attributes, which include ACLs and file capabilities, as the `SCHILY.xattr` pax records of GNU tar.
//! The tar crate splits pax records at newlines, which binary values contain, so they are encoded and parsed here.

use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, lremovexattr, lsetxattr};

const PREFIX: &[u8] = b"SCHILY.xattr.";
/// How GNU tar escapes a name.
const ESCAPES: [(u8, &[u8]); 2] = [(b'%', b"%25"), (b'=', b"%3D")];

/// Removes a file's portable attributes.
pub(super) fn clear(path: &Path) -> io::Result<()> {
    restic::xattrs::names(path)?.iter().try_for_each(|name| Ok(lremovexattr(path, &name[..])?))
}

/// The pax records of a file's attributes.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut records = Vec::new();
    for (name, value) in restic::xattrs::read(path)? {
        let record = [b" ", PREFIX, &escape(&name), b"=", &value[..], b"\n"].concat();
        // The length counts its own digits.
        let digits = |length: usize| length.to_string().len();
        records.extend((record.len() + digits(record.len() + digits(record.len()))).to_string().bytes());
        records.extend(record);
    }
    Ok(records)
}

/// Gives a file the attributes in pax records. Changing its owner or content afterwards would drop its capabilities.
pub(super) fn write(path: &Path, mut records: &[u8]) -> io::Result<()> {
    while !records.is_empty() {
        let (key, value) = next_record(&mut records).ok_or_else(|| io::Error::other("invalid pax header"))?;
        let Some(name) = key.strip_prefix(PREFIX).map(unescape) else { continue };
        lsetxattr(path, &name[..], value, XattrFlags::empty()).map_err(|error| {
            io::Error::other(format!("cannot set {} on {}: {error}", name.escape_ascii(), path.display()))
        })?;
    }
    Ok(())
}

/// Takes one `LENGTH KEY=VALUE\n`.
fn next_record<'a>(records: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let space = records.iter().position(|byte| *byte == b' ')?;
    let record = records.split_off(..str::from_utf8(&records[..space]).ok()?.parse::<usize>().ok()?)?;
    let mut parts = record.get(space + 1..)?.strip_suffix(b"\n")?.splitn(2, |byte| *byte == b'=');
    parts.next().zip(parts.next())
}

fn escape(name: &[u8]) -> Vec<u8> {
    let code = |byte: &u8| ESCAPES.iter().find(|it| it.0 == *byte).map(|it| it.1);
    name.iter().flat_map(|byte| code(byte).unwrap_or(std::slice::from_ref(byte))).copied().collect()
}

fn unescape(mut key: &[u8]) -> Vec<u8> {
    let mut name = Vec::new();
    while let Some(first) = key.first() {
        let (byte, length) =
            ESCAPES.iter().find(|it| key.starts_with(it.1)).map_or((*first, 1), |it| (it.0, it.1.len()));
        name.push(byte);
        key = &key[length..];
    }
    name
}
