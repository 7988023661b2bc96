//! Client methods for jobs and for the tasks that run builds and jobs.

use api_base::ClientError;
use api_base::client::{percent_encode, with_query};
use reqwest::Method;

use super::Client;
use crate::jobs::{JobList, RunJob};
use crate::tasks::{Task, TaskList, TaskLog, TaskQuery};

impl Client {
    /// `GET /jobs`.
    pub async fn jobs(&self, project: Option<&str>) -> Result<JobList, ClientError> {
        self.get(&with_query("/jobs", &[("project", project.map(str::to_owned))])).await
    }

    /// `POST /projects/{project}/services/{service}/runs`.
    pub async fn run_job(&self, project: &str, service: &str, run: &RunJob) -> Result<Task, ClientError> {
        let path = format!("/projects/{}/services/{}/runs", percent_encode(project), percent_encode(service));
        self.send(Method::POST, &path, Some(run)).await
    }

    /// `GET /tasks`.
    pub async fn tasks(&self, query: &TaskQuery) -> Result<TaskList, ClientError> {
        let TaskQuery { kind, project, service, name, limit } = query.clone();
        let limit = limit.map(|it| it.to_string());
        let filters =
            [("kind", kind), ("project", project), ("service", service), ("name", name), ("limit", limit)];
        self.get(&with_query("/tasks", &filters)).await
    }

    /// `GET /tasks/{id}`.
    pub async fn task(&self, id: &str) -> Result<Task, ClientError> {
        self.get(&format!("/tasks/{}", percent_encode(id))).await
    }

    /// `GET /tasks/{id}/log`.
    pub async fn task_log(&self, id: &str, offset: u64) -> Result<TaskLog, ClientError> {
        self.get(&format!("/tasks/{}/log?offset={offset}", percent_encode(id))).await
    }

    /// `POST /tasks/{id}/cancel`.
    pub async fn cancel_task(&self, id: &str) -> Result<Task, ClientError> {
        self.send(Method::POST, &format!("/tasks/{}/cancel", percent_encode(id)), None::<&()>).await
    }
}
