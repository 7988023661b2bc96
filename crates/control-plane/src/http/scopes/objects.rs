//! The objects that a path can name, and whether one is in a scope.

use model::Scope;
use server_base::http::problem::ApiError;

use crate::http::Context;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Object {
    Agent,
    Config,
    Project,
}

impl Object {
    pub(super) const fn noun(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Config => "configuration",
            Self::Project => "project",
        }
    }

    pub(super) async fn is_in(self, scope: &Scope, name: &str, context: &Context) -> Result<bool, ApiError> {
        let store = &context.base.store;
        Ok(match self {
            Self::Agent => match name.parse() {
                Ok(uid) => scope.allows_agent(&store.labels(uid).await?),
                Err(_) => false,
            },
            Self::Config => scope.allows_config(name),
            Self::Project => scope.allows_project(name),
        })
    }
}
