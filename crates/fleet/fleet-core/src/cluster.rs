//! The receiving side of `crate::peers`: `invalidation` applies other servers' notices, `calls` handles their requests,
//! and `routes` lists the servers for the API.

pub(crate) mod calls;
pub(crate) mod invalidation;
