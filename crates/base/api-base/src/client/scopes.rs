//! Client method for the caller's scope.

use super::{Client, ClientError};
use crate::scopes::SessionScope;

impl Client {
    /// `GET /session/scope`.
    pub async fn session_scope(&self) -> Result<SessionScope, ClientError> {
        self.get("/session/scope").await
    }
}
