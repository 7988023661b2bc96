//! Tests of the machine against a model, of approvals, of the choice of a commit, and of attempts that earlier releases stored.

mod approvals;
mod choice;
mod model;
mod upgrade;
