//! Shared by outbound clients: DNS resolution without libc ([`dns`]), TLS trust configuration ([`trust`]), HTTP proxy
//! support ([`proxy`]) and the WebSocket send queue ([`outbox`]).

pub mod dns;
pub mod outbox;
pub mod proxy;
pub mod trust;
