//! Registry paths: the parsed parts reassemble to the path, and a repository name cannot escape its project.

#![no_main]

use libfuzzer_sys::fuzz_target;

// Only this file, because its crate would bring the whole server into the build.
#[path = "../../crates/hosting/hosting/src/registry/path.rs"]
mod path;

fuzz_target!(|text: &str| {
    for text in [text.to_owned(), format!("{text}/manifests/latest")] {
        let Some((name, kind, last)) = path::split(&text) else { continue };
        assert_eq!(format!("{name}/{kind}/{last}"), text);
        if path::is_repository(name) {
            assert!(
                name.split('/').all(|it| it.starts_with(|c: char| c.is_ascii_alphanumeric())),
                "{name:?}"
            );
            assert!(
                name.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-' | b'/'))
            );
        }
    }
});
