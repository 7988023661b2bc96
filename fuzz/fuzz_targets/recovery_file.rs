//! `muster recover`: any text parses to a recovery file or an error, and a file round-trips through its text form.

#![no_main]
#![allow(deprecated, reason = "backup keys are X25519")]

use libfuzzer_sys::fuzz_target;

// Only this file, because its crate would bring the whole server into the build.
#[allow(dead_code, reason = "the server uses the rest")]
#[path = "../../crates/hosting/hosting-data/src/recovery/file.rs"]
mod file;

use age::secrecy::ExposeSecret;
use file::RecoveryFile;

fuzz_target!(|text: &str| {
    // A key has a checksum, which the fuzzer would not find.
    let key = age::x25519::Identity::generate().to_string();
    for text in [text.to_owned(), format!("{}\n# target: {text}", key.expose_secret())] {
        if let Ok(written) = RecoveryFile::parse(&text).map(|it| it.text()) {
            assert_eq!(RecoveryFile::parse(&written).map(|it| it.text()), Ok(written));
        }
    }
});
