//! Client methods for hosts, projects, services and deployments.

mod git;

use std::collections::VecDeque;
use std::time::Duration;

use api_base::blobs::BlobList;
use api_base::client::{percent_encode, with_query};
use api_base::secrets::SetSecret;
use api_base::{ClientError, TaggedResponse};
use reqwest::Method;
use serde::Deserialize;

use super::Client;
use crate::adoption::{Adoption, ComposeProjectList};
use crate::hosts::{ChangeHost, CreatedJoinToken, Host, HostList, HostLog, JoinTokenList, NewJoinToken};
use crate::services::image_updates::ImageUpdateList;
use crate::services::source::{ChangeVariables, ProjectSource, ProjectVariableList, StoredChoices};
use crate::services::telemetry::{AppTelemetry, SetAppTelemetry};
use crate::services::{
    Deploy, Deployment, DeploymentList, LogLine, Logs, LogsEnd, Plan, Project, ProjectList, RegistryList,
    ReleaseList, SecretList, Service, ServiceList, SetRegistry,
};

/// Idle timeout for log streams: more than three of the server's 15-second keep-alive intervals.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);
/// Maximum line length in bytes. The server never sends a longer line, so one ends the stream.
const MAX_LINE_BYTES: usize = 4 << 20;

/// Filters for a service's logs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogQuery {
    /// Only lines from the replica with this number.
    pub replica: Option<u32>,
    /// Number of most recent lines, 1 to 500.
    pub limit: Option<u32>,
    /// Earliest timestamp, RFC 3339.
    pub since: Option<String>,
    /// Only lines up to and including this time, RFC 3339.
    pub until: Option<String>,
    /// Only lines that contain this text.
    pub contains: Option<String>,
    /// Only lines from the containers of the release with this number.
    pub release: Option<u32>,
    /// Only lines from the containers of this deployment.
    pub deployment: Option<String>,
}

/// An item in a log stream.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum LogEvent {
    /// A log line from a replica.
    Line(LogLine),
    /// A status message about the stream itself.
    Note {
        /// The message text.
        note: String,
    },
}

/// A response body of JSON lines.
#[derive(Debug)]
struct JsonLines {
    response: reqwest::Response,
    buffer: Vec<u8>,
}

impl JsonLines {
    /// Waits for complete lines. Empty ones are keep-alives. Returns `None` if the body ends, breaks or times out.
    async fn next(&mut self) -> Option<String> {
        while self.buffer.len() <= MAX_LINE_BYTES {
            let chunk = tokio::time::timeout(IDLE_TIMEOUT, self.response.chunk()).await.ok()?.ok()??;
            self.buffer.extend_from_slice(&chunk);
            if let Some(end) = self.buffer.iter().rposition(|byte| *byte == b'\n') {
                let rest = self.buffer.split_off(end + 1);
                return String::from_utf8(std::mem::replace(&mut self.buffer, rest)).ok();
            }
        }
        None
    }
}

/// A live stream of log lines.
#[derive(Debug)]
pub struct LogStream {
    body: JsonLines,
    ready: VecDeque<LogEvent>,
}

impl LogStream {
    /// Waits for the next event. Returns `None` if the stream ends or times out.
    pub async fn next(&mut self) -> Option<LogEvent> {
        while self.ready.is_empty() {
            let text = self.body.next().await?;
            self.ready.extend(text.lines().filter_map(|line| serde_json::from_str::<LogEvent>(line).ok()));
        }
        self.ready.pop_front()
    }
}

/// A stream of past log lines.
#[derive(Debug)]
pub struct PastLogs {
    body: JsonLines,
    end: Option<LogsEnd>,
}

impl PastLogs {
    /// Waits for the next lines. Returns `None` at the end, where [`Self::into_end`] tells whether they were all.
    pub async fn next_batch(&mut self) -> Option<Vec<LogLine>> {
        let mut lines = Vec::new();
        while lines.is_empty() && self.end.is_none() {
            let text = self.body.next().await?;
            for object in text.lines().filter(|line| !line.is_empty()) {
                let Ok(line) = serde_json::from_str::<LogLine>(object) else {
                    self.end = Some(serde_json::from_str(object).unwrap_or_else(|_| cut_off()));
                    break;
                };
                lines.push(line);
            }
        }
        (!lines.is_empty()).then_some(lines)
    }

    pub fn into_end(self) -> LogsEnd {
        self.end.unwrap_or_else(cut_off)
    }
}

fn cut_off() -> LogsEnd {
    LogsEnd { missing: vec!["the server's response was cut off".to_owned()], incomplete: true }
}

pub(super) fn host_path(host: &str) -> String {
    format!("/hosts/{}", percent_encode(host))
}

pub(super) fn project_path(project: &str) -> String {
    format!("/projects/{}", percent_encode(project))
}

pub(super) fn service_path(project: &str, service: &str) -> String {
    format!("/services/{}/{}", percent_encode(project), percent_encode(service))
}

fn secret_path(project: &str, name: &str) -> String {
    format!("{}/secrets/{}", project_path(project), percent_encode(name))
}

impl Client {
    /// `GET /hosts`.
    pub async fn hosts(&self) -> Result<HostList, ClientError> {
        self.get("/hosts").await
    }

    /// `GET /hosts/{host}`.
    pub async fn host(&self, host: &str) -> Result<TaggedResponse<Host>, ClientError> {
        self.exchange((Method::GET, &host_path(host)), None, None::<&()>).await
    }

    /// `POST /hosts/{host}/rotate-token`.
    pub async fn rotate_host_token(&self, host: &str) -> Result<(), ClientError> {
        let path = host_path(host) + "/rotate-token";
        self.exchange((Method::POST, &path), None, None::<&()>).await.map(|response| response.value)
    }

    /// `PATCH /hosts/{host}`.
    pub async fn change_host(
        &self,
        host: &str,
        if_match: Option<&str>,
        change: &ChangeHost,
    ) -> Result<Host, ClientError> {
        let call = (Method::PATCH, &*host_path(host));
        self.exchange(call, if_match, Some(change)).await.map(|response| response.value)
    }

    /// `GET /hosts/{host}/log`.
    pub async fn host_log(&self, host: &str, limit: Option<u32>) -> Result<HostLog, ClientError> {
        let limit = limit.map(|limit| limit.to_string());
        self.get(&with_query(&(host_path(host) + "/log"), &[("limit", limit)])).await
    }

    /// `GET /join-tokens`.
    pub async fn join_tokens(&self) -> Result<JoinTokenList, ClientError> {
        self.get("/join-tokens").await
    }

    /// `POST /join-tokens`.
    pub async fn create_join_token(&self, new: &NewJoinToken) -> Result<CreatedJoinToken, ClientError> {
        self.send(Method::POST, "/join-tokens", Some(new)).await
    }

    /// `DELETE /join-tokens/{id}`.
    pub async fn revoke_join_token(&self, id: &str) -> Result<(), ClientError> {
        self.delete(&format!("/join-tokens/{}", percent_encode(id))).await
    }

    /// `GET /projects`.
    pub async fn projects(&self) -> Result<ProjectList, ClientError> {
        self.get("/projects").await
    }

    /// `GET /projects/{project}`.
    pub async fn project(&self, project: &str) -> Result<Project, ClientError> {
        self.get(&project_path(project)).await
    }

    /// `POST /projects/{project}/plan`.
    pub async fn plan(&self, project: &str, deploy: &Deploy) -> Result<Plan, ClientError> {
        self.send(Method::POST, &(project_path(project) + "/plan"), Some(deploy)).await
    }

    /// `POST /projects/{project}/deployments`. Returns `None` if the project is already up to date.
    pub async fn deploy(&self, project: &str, deploy: &Deploy) -> Result<Option<Deployment>, ClientError> {
        let path = project_path(project) + "/deployments";
        self.exchange((Method::POST, &path), None, Some(deploy)).await.map(|response| response.value)
    }

    /// `GET /projects/{project}/adoption`.
    pub async fn adoption(&self, project: &str) -> Result<Adoption, ClientError> {
        self.get(&(project_path(project) + "/adoption")).await
    }

    /// `GET /hosts/{host}/compose-projects`.
    pub async fn compose_projects(&self, host: &str) -> Result<ComposeProjectList, ClientError> {
        self.get(&(host_path(host) + "/compose-projects")).await
    }

    /// `GET /projects/{project}/source`.
    pub async fn project_source(
        &self,
        project: &str,
        deployment: Option<&str>,
    ) -> Result<ProjectSource, ClientError> {
        let path = project_path(project) + "/source";
        self.get(&with_query(&path, &[("deployment", deployment.map(str::to_owned))])).await
    }

    /// `GET /projects/{project}/choices`.
    pub async fn stored_choices(&self, project: &str) -> Result<StoredChoices, ClientError> {
        self.get(&(project_path(project) + "/choices")).await
    }

    /// `GET /projects/{project}/variables`.
    pub async fn project_variables(&self, project: &str) -> Result<ProjectVariableList, ClientError> {
        self.get(&(project_path(project) + "/variables")).await
    }

    /// `PATCH /projects/{project}/variables`.
    pub async fn change_project_variables(
        &self,
        project: &str,
        change: &ChangeVariables,
    ) -> Result<(), ClientError> {
        let path = project_path(project) + "/variables";
        self.exchange::<_, serde_json::Value>((Method::PATCH, &path), None, Some(change)).await.map(drop)
    }

    /// `PUT /projects/{project}/kind`.
    pub async fn set_project_kind(
        &self,
        project: &str,
        kind: &crate::services::kinds::SetKind,
    ) -> Result<(), ClientError> {
        let path = project_path(project) + "/kind";
        self.exchange::<_, serde_json::Value>((Method::PUT, &path), None, Some(kind)).await.map(drop)
    }

    /// `POST /blobs/missing`.
    pub async fn missing_blobs(&self, blobs: &BlobList) -> Result<BlobList, ClientError> {
        self.send(Method::POST, "/blobs/missing", Some(blobs)).await
    }

    /// `PUT /blobs/{sha256}`.
    pub async fn put_blob(&self, sha256: &str, content: Vec<u8>) -> Result<(), ClientError> {
        let path = format!("/blobs/{}", percent_encode(sha256));
        let request = self.request(Method::PUT, &path).header("content-type", "application/octet-stream");
        self.execute(&path, request.timeout(Duration::from_secs(90)).body(content)).await.map(drop)
    }

    /// `GET /deployments`.
    pub async fn deployments(
        &self,
        project: Option<&str>,
        limit: Option<u32>,
    ) -> Result<DeploymentList, ClientError> {
        let (project, limit) = (project.map(str::to_owned), limit.map(|limit| limit.to_string()));
        self.get(&with_query("/deployments", &[("project", project), ("limit", limit)])).await
    }

    /// `GET /deployments/{id}`.
    pub async fn deployment(&self, id: &str) -> Result<Deployment, ClientError> {
        self.get(&format!("/deployments/{}", percent_encode(id))).await
    }

    /// `GET /deployments/{id}/canary`.
    pub async fn canary_stages(
        &self,
        id: &str,
    ) -> Result<crate::services::canary::CanaryStageList, ClientError> {
        self.get(&format!("/deployments/{}/canary", percent_encode(id))).await
    }

    /// `POST /projects/{project}/image-updates/check`.
    pub async fn check_images(&self, project: &str) -> Result<ImageUpdateList, ClientError> {
        self.send(Method::POST, &(project_path(project) + "/image-updates/check"), None::<&()>).await
    }

    /// `GET /app-telemetry`.
    pub async fn app_telemetry(&self) -> Result<AppTelemetry, ClientError> {
        self.get("/app-telemetry").await
    }

    /// `PATCH /app-telemetry`.
    pub async fn set_app_telemetry(&self, change: &SetAppTelemetry) -> Result<AppTelemetry, ClientError> {
        self.send(Method::PATCH, "/app-telemetry", Some(change)).await
    }

    /// `GET /services`.
    pub async fn services(&self, project: Option<&str>) -> Result<ServiceList, ClientError> {
        self.get(&with_query("/services", &[("project", project.map(str::to_owned))])).await
    }

    /// `GET /services/{project}/{service}`.
    pub async fn service(&self, project: &str, service: &str) -> Result<Service, ClientError> {
        self.get(&service_path(project, service)).await
    }

    /// `GET /services/{project}/{service}/releases`.
    pub async fn releases(&self, project: &str, service: &str) -> Result<ReleaseList, ClientError> {
        self.get(&(service_path(project, service) + "/releases")).await
    }

    /// `GET /services/{project}/{service}/logs`.
    pub async fn logs(&self, project: &str, service: &str, query: &LogQuery) -> Result<Logs, ClientError> {
        self.get(&log_path(project, service, query, None)).await
    }

    /// `GET /projects/{project}/logs`: streams all past lines, or with `tail` at least that many last ones of each
    /// service. The query's `limit` does not apply.
    pub async fn read_logs(
        &self,
        project: &str,
        service: Option<&str>,
        tail: Option<u32>,
        query: &LogQuery,
    ) -> Result<PastLogs, ClientError> {
        let mut parameters = log_filters(query);
        parameters.push(("service", service.map(str::to_owned)));
        parameters.push(("tail", tail.map(|count| count.to_string())));
        let body = self.json_lines(&with_query(&(project_path(project) + "/logs"), &parameters)).await?;
        Ok(PastLogs { body, end: None })
    }

    /// `GET /services/{project}/{service}/logs` with `follow`: returns the most recent lines, then streams new ones.
    pub async fn follow_logs(
        &self,
        project: &str,
        service: &str,
        query: &LogQuery,
    ) -> Result<LogStream, ClientError> {
        let body = self.json_lines(&log_path(project, service, query, Some("true".to_owned()))).await?;
        Ok(LogStream { body, ready: VecDeque::new() })
    }

    async fn json_lines(&self, path: &str) -> Result<JsonLines, ClientError> {
        let request = self.request(Method::GET, path).header("accept", "application/x-ndjson");
        // Only the response headers have a deadline; the body may stream indefinitely.
        let result = tokio::time::timeout(IDLE_TIMEOUT, self.execute(path, request)).await;
        let timed_out = || self.unexpected(path, "timed out".to_owned());
        let response = result.map_err(|_| timed_out())??;
        Ok(JsonLines { response, buffer: Vec::new() })
    }

    /// `GET /projects/{project}/secrets`.
    pub async fn secrets(&self, project: &str) -> Result<SecretList, ClientError> {
        self.get(&(project_path(project) + "/secrets")).await
    }

    /// `PUT /projects/{project}/secrets/{name}`.
    pub async fn set_secret(&self, project: &str, name: &str, secret: &SetSecret) -> Result<(), ClientError> {
        self.put(&secret_path(project, name), secret).await
    }

    /// `DELETE /projects/{project}/secrets/{name}`.
    pub async fn remove_secret(&self, project: &str, name: &str) -> Result<(), ClientError> {
        self.delete(&secret_path(project, name)).await
    }

    /// `GET /registries`.
    pub async fn registries(&self) -> Result<RegistryList, ClientError> {
        self.get("/registries").await
    }

    /// `PUT /registries`.
    pub async fn set_registry(&self, registry: &SetRegistry) -> Result<(), ClientError> {
        self.put("/registries", registry).await
    }

    /// `DELETE /registries/{registry}`.
    pub async fn remove_registry(&self, registry: &str) -> Result<(), ClientError> {
        self.delete(&format!("/registries/{}", percent_encode(registry))).await
    }

    async fn put<B: serde::Serialize>(&self, path: &str, body: &B) -> Result<(), ClientError> {
        self.exchange::<B, serde_json::Value>((Method::PUT, path), None, Some(body)).await.map(drop)
    }
}

fn log_filters(query: &LogQuery) -> Vec<(&'static str, Option<String>)> {
    let LogQuery { replica, limit: _, since, until, contains, release, deployment } = query.clone();
    let number = |number: Option<u32>| number.map(|number| number.to_string());
    vec![
        ("replica", number(replica)),
        ("since", since),
        ("until", until),
        ("contains", contains),
        ("release", number(release)),
        ("deployment", deployment),
    ]
}

fn log_path(project: &str, service: &str, query: &LogQuery, follow: Option<String>) -> String {
    let mut parameters = log_filters(query);
    parameters.push(("limit", query.limit.map(|limit| limit.to_string())));
    parameters.push(("follow", follow));
    with_query(&(service_path(project, service) + "/logs"), &parameters)
}
