//! Paths in backups as text. A file's name is any bytes, so a path that is not printable UTF-8 is percent-encoded. Every
//! other path is written as it is, also one with a `%`. Pure.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};

const ENCODED: &AsciiSet = &CONTROLS.add(b'%');

pub(super) fn display(path: &Path) -> String {
    match path.to_str() {
        Some(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => encode(path),
    }
}

/// The form that can be decoded without knowing the backup.
pub(super) fn encode(path: &Path) -> String {
    percent_encode(path.as_os_str().as_bytes(), ENCODED).to_string()
}

pub(super) fn decode(text: &str) -> PathBuf {
    let bytes: Vec<u8> = percent_decode_str(text).collect();
    OsStr::from_bytes(&bytes).into()
}

/// What a text may mean, the literal path first. `None` if that leaves the volume.
pub(super) fn candidates(text: &str) -> Option<Vec<PathBuf>> {
    let literal = relative(Path::new(text))?;
    let decoded = relative(&decode(text)).filter(|decoded| *decoded != literal);
    Some([literal].into_iter().chain(decoded).collect())
}

/// A path without `.` and a slash at its ends. `None` if it has `..`.
pub(super) fn relative(path: &Path) -> Option<PathBuf> {
    let mut relative = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => relative.push(name),
            Component::RootDir | Component::CurDir => {}
            Component::ParentDir | Component::Prefix(_) => return None,
        }
    }
    Some(relative)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_path_leads_back_to_its_file() {
        for name in [&b"a b/100%.txt"[..], b"a%20b", b"caf\xe9/50%41", b"line\nbreak", "caf\u{e9}".as_bytes()]
        {
            let path = PathBuf::from(OsStr::from_bytes(name));
            assert!(!display(&path).contains(char::is_control));
            assert!(candidates(&display(&path)).unwrap().contains(&path), "{}", path.display());
            assert_eq!(decode(&encode(&path)), path);
        }
        assert_eq!(display(Path::new("a%20b")), "a%20b");
    }

    #[test]
    fn no_path_leaves_the_volume() {
        assert_eq!(candidates("/./a//b/"), Some(vec!["a/b".into()]));
        assert_eq!(candidates("a/../../b"), None);
        assert_eq!(candidates("%2E%2E/b"), Some(vec!["%2E%2E/b".into()]));
    }
}
