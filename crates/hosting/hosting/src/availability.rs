//! Keeps services available during host failure and maintenance. `scheduler::failover` and `scheduler::mobility` make
//! the decisions; this module runs their timers and exposes the operator API.

mod drain;
mod placement;
mod plans;
pub(crate) mod routes;
pub(crate) mod task;
