//! Change notifications for consoles. Events name what changed but carry no state; a subscriber reads the API again.

mod filter;
mod hub;
pub(crate) mod routes;
pub(crate) mod task;

pub use hub::{COALESCE_INTERVAL, EventId, Hub, HubEvent};
