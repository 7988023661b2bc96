//! Shared by outbound clients: TLS trust configuration ([`trust`]), HTTP proxy support ([`proxy`]) and the WebSocket
//! send queue ([`outbox`]).

pub mod outbox;
pub mod proxy;
pub mod trust;
