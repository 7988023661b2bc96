//! The Prometheus metrics at `GET /metrics`, collected from the fleet, hosting, the store and the process.

mod page;
mod process;
mod snapshot;

pub(crate) use page::{CONTENT_TYPE, write};
pub(crate) use snapshot::Snapshot;
