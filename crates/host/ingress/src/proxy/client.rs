//! State shared by the requests of one client connection.

use std::net::IpAddr;
use std::sync::atomic::AtomicU64;

use http::HeaderValue;
use tokio::sync::OwnedSemaphorePermit;

pub(super) struct Client {
    pub(super) ip: IpAddr,
    /// The address as a header value, formatted once.
    pub(super) ip_header: HeaderValue,
    pub(super) tls: bool,
    /// Index of the worker thread.
    pub(super) worker: usize,
    /// Numbers of requests started and finished, for the idle timeout.
    pub(super) started: AtomicU64,
    pub(super) finished: AtomicU64,
    _slot: OwnedSemaphorePermit,
}

impl Client {
    pub(super) fn new(ip: IpAddr, tls: bool, worker: usize, slot: OwnedSemaphorePermit) -> Self {
        let ip_header = HeaderValue::try_from(ip.to_string()).unwrap_or(HeaderValue::from_static("unknown"));
        Self { ip, ip_header, tls, worker, started: 0.into(), finished: 0.into(), _slot: slot }
    }
}
