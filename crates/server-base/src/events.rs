//! Live hints for consoles: which agents changed. Hints carry no state; who hears one reads the API again.

mod filter;
mod hub;
pub(crate) mod routes;
pub(crate) mod task;

pub use hub::{COALESCE, EventId, Hub, Next};
