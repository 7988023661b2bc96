//! What the host agent reads from the kernel and the firewalls: any text parses, and a port that ufw blocks has a hint.

#![no_main]

use host_proto::message::HostFirewall;
use libfuzzer_sys::fuzz_target;

// Both modules are private to their crates.
#[path = "../../crates/host/host-drivers/src/listeners/proc_net.rs"]
mod proc_net;
#[path = "../../crates/host/host-agent/src/domains/firewall/summaries.rs"]
mod summaries;

fuzz_target!(|text: &str| {
    proc_net::parse_listener(text);
    proc_net::parse_count(text, "TCP: inuse ");
    let read = summaries::Summaries { ufw: format!("Status: active\n{text}"), firewalld: text.to_owned() };
    let hint = summaries::hint(&read.ufw, &read.firewalld, [80, 443]);
    if read.blocker(443) == Some(HostFirewall::Ufw) {
        assert!(hint.is_some());
    }
});
