//! Client methods for builds.

use api_base::ClientError;
use api_base::client::percent_encode;
use reqwest::Method;

use super::Client;
use crate::services::Deploy;
use crate::tasks::TaskList;

impl Client {
    /// `POST /projects/{project}/builds`.
    pub async fn start_builds(&self, project: &str, request: &Deploy) -> Result<TaskList, ClientError> {
        self.send(Method::POST, &format!("/projects/{}/builds", percent_encode(project)), Some(request)).await
    }
}
