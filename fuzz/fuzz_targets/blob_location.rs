//! `--blob-store`: any text parses to a location or an error, and a location round-trips through its text form.

#![no_main]

use libfuzzer_sys::fuzz_target;

// Only this file, because its crate would bring the whole server into the build.
#[path = "../../crates/base/server-base/src/blobs/location.rs"]
mod location;

fuzz_target!(|text: &str| {
    for text in [text.to_owned(), format!("s3://{text}")] {
        if let Ok(location) = text.parse::<location::BlobLocation>() {
            assert_eq!(location.to_string().parse(), Ok(location));
        }
    }
});
