//! A Collector's own metrics: any bytes either decode as an export or are rejected.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    agent_config::own_metrics::decode(bytes);
});
