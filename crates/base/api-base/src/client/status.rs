//! Client methods for the status and the set-up list.

use reqwest::Method;

use super::{Client, ClientError, percent_encode};
use crate::status::{SetupChange, SetupList, Status};

impl Client {
    /// `GET /status`.
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.get("/status").await
    }

    /// `PUT /setup/{name}`.
    pub async fn change_setup_item(&self, name: &str, change: SetupChange) -> Result<SetupList, ClientError> {
        self.send(Method::PUT, &format!("/setup/{}", percent_encode(name)), Some(&change)).await
    }
}
