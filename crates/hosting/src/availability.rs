//! Keeping services up when a host fails or needs maintenance. `scheduler::failover` and `scheduler::mobility` decide;
//! this feature runs their clocks and offers the operator's controls.

mod drain;
mod placement;
pub(crate) mod routes;
pub(crate) mod task;
