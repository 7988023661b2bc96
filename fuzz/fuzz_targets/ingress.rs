//! Request paths against the prefixes of access rules, and responses to DNS updates.

#![no_main]

use ingress::Prefixes;
use ingress::acme::dns::rfc2136::Key;
use libfuzzer_sys::fuzz_target;

/// The path as a common file server resolves it: decoded once, without empty and dot segments.
fn resolved(path: &str) -> Vec<String> {
    let mut segments = Vec::new();
    for segment in percent_encoding::percent_decode_str(path).decode_utf8_lossy().split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name.to_owned()),
        }
    }
    segments
}

fuzz_target!(|data: &[u8]| {
    let key = Key::new("acme", "c2VjcmV0").expect("a key");
    assert!(key.check_response(data, &[0; 32]).is_err());

    let path = format!("/{}", String::from_utf8_lossy(data));
    if let Ok(chosen) = Prefixes::new(["/a", ""]).longest(&path) {
        assert_eq!(chosen == Some(0), resolved(&path).first().is_some_and(|it| it == "a"), "{path:?}");
    }
});
