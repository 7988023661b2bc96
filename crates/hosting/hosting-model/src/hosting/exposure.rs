//! The published ports that were open when the server was upgraded, and that it would otherwise close.

use std::collections::BTreeSet;

use host_proto::id::RouteId;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exposure {
    #[default]
    Closed,
    /// A migration has found projects, and the server has not listed their ports yet.
    Unlisted,
    /// They stay open until a person answers.
    Held(BTreeSet<RouteId>),
    Kept(BTreeSet<RouteId>),
}

impl Exposure {
    pub fn is_open(&self, route: &RouteId) -> bool {
        match self {
            Self::Closed => false,
            Self::Unlisted => true,
            Self::Held(routes) | Self::Kept(routes) => routes.contains(route),
        }
    }
}
