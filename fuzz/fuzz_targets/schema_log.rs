//! The log of a job that reads schemas, which a container can write to.

#![no_main]

use host_proto::task::schema::{MAX_FINGERPRINTS, parse};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|log: &str| {
    let fingerprints = parse(log);
    assert!(fingerprints.len() <= MAX_FINGERPRINTS);
    assert!(fingerprints.keys().all(|name| !name.contains('\n')));
});
