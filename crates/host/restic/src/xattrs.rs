//! The extended attributes that a backup keeps. They include ACLs and file capabilities. Links are not followed.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use rustix::fs::{lgetxattr, llistxattr, llistxattr_query};
use rustix::io::Errno;

/// Linux's limit for a value, and for a file's list of names.
const MAX_SIZE: usize = 64 << 10;
/// Attributes that the host's security modules and file system assign. They would be wrong or rejected on another host.
const HOST_SPECIFIC: [&str; 5] =
    ["security.selinux", "security.SMACK", "security.ima", "security.evm", "trusted.SGI_"];
const NAMESPACES: [&str; 4] = ["user.", "trusted.", "security.", "system.posix_acl_"];

pub(crate) fn is_portable(name: &[u8]) -> bool {
    let has_prefix = |prefix: &&str| name.starts_with(prefix.as_bytes());
    NAMESPACES.iter().any(has_prefix) && !HOST_SPECIFIC.iter().any(has_prefix)
}

/// The names of a file's portable attributes.
pub fn names(path: &Path) -> io::Result<BTreeSet<Vec<u8>>> {
    if matches!(llistxattr_query(path), Ok(0) | Err(Errno::NOTSUP)) {
        return Ok(BTreeSet::new());
    }
    let mut names = vec![0_u8; MAX_SIZE];
    let listed = llistxattr(path, &mut names[..])?;
    Ok(names[..listed].split(|byte| *byte == 0).filter(|it| is_portable(it)).map(<[u8]>::to_vec).collect())
}

/// The names and values of a file's portable attributes, sorted by name.
pub fn read(path: &Path) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut attributes = Vec::new();
    for name in names(path)? {
        let mut value = vec![0_u8; MAX_SIZE];
        let size = match lgetxattr(path, name.as_slice(), &mut value[..]) {
            // Removed since it was listed.
            Err(Errno::NODATA) => continue,
            size => size?,
        };
        attributes.push((name, value[..size].to_vec()));
    }
    Ok(attributes)
}
