//! The library crates keep the API of every release (`rust-api.txt` in tests/compat).

#![cfg(test)]

use std::fs;
use std::path::Path;
use std::process::Command;

fn list(root: &Path) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_xtask")).arg("public-api").arg(root).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn removed<'a>(old: &'a str, new: &str) -> Vec<&'a str> {
    let new: std::collections::HashSet<_> = new.lines().collect();
    old.lines().filter(|line| !new.contains(line)).collect()
}

#[test]
fn the_libraries_keep_their_released_api() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (fixtures, current) = (root.join("tests/compat"), list(&root));
    let releases = fs::read_to_string(fixtures.join("releases")).unwrap();
    assert!(releases.lines().next().is_some(), "no release is listed");
    for release in releases.lines() {
        let released = fs::read_to_string(fixtures.join(release).join("rust-api.txt")).unwrap();
        assert!(released.contains("opamp-client: use Client\n"));
        let removed = removed(&released, &current);
        assert!(removed.is_empty(), "removed or changed since {release}:\n{}", removed.join("\n"));
    }
}

#[test]
fn only_breaking_changes_remove_lines() {
    let root = tempfile::tempdir().unwrap();
    let api = |source: &str| {
        for library in ["api", "opamp-client", "opamp-proto", "opamp-server"] {
            let directory = root.path().join(format!("crates/{library}/src"));
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("lib.rs"), source).unwrap();
        }
        list(root.path())
    };
    for (old, new, breaking) in [
        ("pub fn f(a: u8) {}", "pub fn f(a: u16) {}", true),
        ("pub fn f(a: io::Error) {}", "pub fn f(b: std::io::Error) {}", false),
        ("pub struct A { pub a: u8 }", "pub struct A { pub a: u8, pub b: u8 }", true),
        ("pub struct A { a: u8 }", "pub struct A { b: u8, pub c: u8 }", false),
        ("pub enum A { X }", "pub enum A { X, Y }", true),
        ("#[non_exhaustive] pub enum A { X }", "#[non_exhaustive] pub enum A { X, Y }", false),
        ("pub trait T {}", "pub trait T { fn f(); }", true),
        ("pub trait T {}", "pub trait T { fn f() {} }", false),
        ("#[derive(Clone)] pub struct A;", "pub struct A;", true),
        ("pub struct A; impl A { pub fn f() {} }", "pub struct A; impl A { fn f() {} }", true),
        ("pub struct A;", "pub mod m { pub struct A; }", true),
        ("pub struct A;", "mod m { pub struct A; } pub use m::A;", false),
    ] {
        assert_eq!(!removed(&api(old), &api(new)).is_empty(), breaking, "{old} -> {new}");
    }
}
