//! What the host agent reads from the firewalls: any text parses, and a port that ufw blocks has a hint.

#![no_main]

use host_proto::message::HostFirewall;
use libfuzzer_sys::fuzz_target;

// The module is private to its crate.
#[path = "../../crates/host/host-agent/src/domains/firewall/summaries.rs"]
mod summaries;

fuzz_target!(|text: &str| {
    let read = summaries::Summaries { ufw: format!("Status: active\n{text}"), firewalld: text.to_owned() };
    let hint = summaries::hint(&read.ufw, &read.firewalld, [80, 443]);
    if read.blocker(443) == Some(HostFirewall::Ufw) {
        assert!(hint.is_some());
    }
});
