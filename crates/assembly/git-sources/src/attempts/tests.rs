//! Tests of the machine against a model, of approvals, and of attempts that earlier releases stored.

mod approvals;
mod model;
mod upgrade;
