//! Client methods for builds.

use reqwest::Method;

use super::{Client, ClientError, path_part};
use crate::tasks::TaskList;
use crate::uploads::DeployRequest;

impl Client {
    /// `POST /projects/{project}/builds`.
    pub async fn start_builds(
        &self,
        project: &str,
        request: &DeployRequest,
    ) -> Result<TaskList, ClientError> {
        self.send(Method::POST, &format!("/projects/{}/builds", path_part(project)), Some(request)).await
    }
}
