//! Joining, connecting and administering hosts.

pub(crate) mod install;
mod link;
pub(crate) mod routes;
