//! PROXY protocol headers: any bytes give an address or an error, and a text header takes at most 107 of them.

#![no_main]

use futures_util::FutureExt;
use libfuzzer_sys::fuzz_target;

// Only this file, because the readers are private and the crate would bring an HTTP server into the build.
#[expect(dead_code, reason = "only the caller of the readers needs a socket")]
#[path = "../../crates/opamp/opamp-server/src/proxy_protocol.rs"]
mod proxy_protocol;

fuzz_target!(|bytes: &[u8]| {
    let text = [b"PROXY ", bytes].concat();
    let mut rest = &text[..];
    assert!(proxy_protocol::read_v1(&mut rest).now_or_never().is_some());
    assert!(text.len() - rest.len() <= 107);
    assert!(proxy_protocol::read_v2(&mut &bytes[..]).now_or_never().is_some());
});
