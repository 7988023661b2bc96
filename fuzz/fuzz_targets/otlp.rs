//! A Collector's own metrics: any bytes either decode as an export or are rejected.

#![no_main]

use libfuzzer_sys::fuzz_target;

// Only this file, because its crate would bring the whole server into the build.
#[allow(dead_code, reason = "the gate reads the fields")]
#[path = "../../crates/fleet/fleet-core/src/telemetry/otlp.rs"]
mod otlp;

fuzz_target!(|bytes: &[u8]| {
    otlp::Report::decode(bytes);
});
