//! The receiving side of `crate::peers`: `invalidation` applies other servers' notices, and `calls` handles their
//! requests.

pub(crate) mod calls;
pub(crate) mod invalidation;
