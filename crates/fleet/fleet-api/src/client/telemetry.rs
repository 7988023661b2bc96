//! Client methods for staged rollouts.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::assignments::Assignment;

impl Client {
    /// `POST /assignments/{id}/approve`.
    pub async fn approve_stage(&self, id: &str, if_match: Option<&str>) -> Result<Assignment, ClientError> {
        let path = format!("/assignments/{}/approve", percent_encode(id));
        self.exchange((Method::POST, &path), if_match, None::<&()>).await.map(|response| response.value)
    }
}
