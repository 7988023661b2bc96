//! Agent rows, reports and the attribute index. `write`, `enrol` and `query` define the request types. `apply` writes,
//! `list` and `row` read, and `forget` deletes. `attributes`, `posting` and `select` implement the selector index.

pub mod affected;
pub(crate) mod apply;
mod attributes;
mod by_name;
pub(crate) mod cache;
pub mod components;
mod conditions;
pub(crate) mod cursor;
pub mod enrol;
pub(crate) mod forget;
mod health_history;
mod hot;
pub mod labels;
mod list;
pub(crate) mod pending;
pub(crate) mod placements;
mod posting;
pub(crate) mod precedence;
pub(crate) mod prefetch;
pub(crate) mod preview;
mod pushdown;
pub mod query;
mod recovery;
mod replace;
mod report;
pub(crate) mod row;
mod search;
mod select;
mod slots;
mod statements;
pub(crate) mod stats;
mod targets;
pub mod write;

pub use cursor::{Cursor, InvalidCursor};
pub use enrol::{EnrolOutcome, Enrolment};
pub use forget::ForgetOutcome;
pub use labels::{LabelReport, LabelTarget};
pub use placements::{AgentName, AssignmentCount};
pub use precedence::MatchCounts;
pub use preview::{Preview, PreviewAgent, PreviewOutcome, PreviewQuery};
pub use query::{AgentCounts, AgentPage, AgentQuery, AgentSort, HealthFilter, SortKey};
pub use row::AgentBinding;
pub(crate) use statements::Statements;
pub use stats::VersionCount;
pub use write::{AgentWrite, PresenceChange, Replaced, SessionStart, WriteReport};
