//! DNS for containers: a UDP and TCP server on each network's gateway (R57). A client is identified by its source
//! address, and sees the names of its own project in its own networks. Other names are forwarded to the host's
//! resolvers (R58).
//!
//! `zone` and `answer` are pure; `server` owns the sockets; `upstream` and `relay` forward queries.

pub mod answer;
mod limit;
mod relay;
mod server;
mod upstream;
mod zone;

pub use answer::{MAX_UDP_QUERY, Reply, ResponseKind, Transport, answer};
pub use server::{DnsCounters, Server};
pub use upstream::ResolverFiles;
pub(crate) use upstream::host_search_domains;
pub use zone::Zone;
