//! PostgreSQL URLs: any text is a URL or an error, and the redacted form does not depend on the password.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let _ = store::database_address(&format!("postgres://{text}"));
    let redacted = |password: &str| store::redact_url(&format!("postgres://user:{password}@{text}"));
    assert_eq!(redacted("one"), redacted("two"));
});
