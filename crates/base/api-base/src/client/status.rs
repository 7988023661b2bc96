//! The client method for the status.

use super::{Client, ClientError};
use crate::status::Status;

impl Client {
    /// `GET /status`.
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.get("/status").await
    }
}
