//! The records that one host keeps: their names, their sealed form, and the requests for them.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::id::{HostId, ProjectId};
use host_proto::records::{KeptRecord, MAX_RECORD, RecordsRequest};
use host_proto::{Frame, ToAgent, ToServer};
use hosting_core::live::LinkCommand;
use hosting_core::services::Services;
use hosting_store::project_records::{FORMAT, ProjectRecord};
use model::RunningTime;
use server_base::secrets::Sealer;
use tokio::sync::mpsc;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The subject of an empty record whose version is the ID of the newest host.
pub(super) const NEWEST_HOST: &str = "newest";

/// A record is named `SUBJECT-VERSION`, and a host has one for each subject.
#[derive(Debug)]
pub(super) struct HostRecords {
    pub(super) host: HostId,
    /// Identifies the connection on which it was listed.
    pub(super) connected_at: Option<RunningTime>,
    /// `None` until it is listed, and after a failed request.
    names: Option<BTreeSet<String>>,
    /// Whether its host is held. Its records are then evidence, and stay as they are.
    pub(super) is_held: bool,
}

fn sealed_as(project: &ProjectId) -> String {
    format!("project-record/{FORMAT}/{project}")
}

/// `None` if it is too large.
pub(super) fn seal(services: &Services, project: &ProjectId, record: &ProjectRecord) -> Option<String> {
    let sealed = services.sealer.seal(&sealed_as(project), &serde_json::to_vec(record).ok()?).ok()?;
    Some(STANDARD.encode(sealed.ciphertext)).filter(|text| text.len() <= MAX_RECORD)
}

/// `None` unless this key sealed it for this project.
pub fn open_record(sealer: &Sealer, project: &ProjectId, content: &str) -> Option<ProjectRecord> {
    let ciphertext = STANDARD.decode(content).ok()?;
    serde_json::from_slice(&sealer.open_ciphertext(&sealed_as(project), ciphertext).ok()?).ok()
}

impl HostRecords {
    pub(super) const fn new(host: HostId, connected_at: Option<RunningTime>) -> Self {
        Self { host, connected_at, names: None, is_held: false }
    }

    pub(super) const fn is_listed(&self) -> bool {
        self.names.is_some()
    }

    /// The subject and version of each record.
    pub(super) fn versions(&self) -> impl Iterator<Item = (&str, &str)> {
        self.names.iter().flatten().filter_map(|name| name.split_once('-'))
    }

    pub(super) fn projects(&self) -> impl Iterator<Item = (ProjectId, &str)> {
        self.versions().filter_map(|(subject, version)| Some((subject.parse().ok()?, version)))
    }

    pub(super) fn needs(&self, subject: &str, version: &str) -> bool {
        !self.is_held
            && self.names.as_ref().is_some_and(|names| !names.contains(&format!("{subject}-{version}")))
    }

    pub(super) async fn list(&mut self, services: &Services) {
        self.request(services, RecordsRequest::default()).await;
    }

    /// `None` unless this server sealed it for this project.
    pub(super) async fn read(
        &mut self,
        services: &Services,
        project: &ProjectId,
        version: &str,
    ) -> Option<ProjectRecord> {
        let request =
            RecordsRequest { read: Some(format!("{project}-{version}")), ..RecordsRequest::default() };
        open_record(&services.sealer, project, &self.request(services, request).await?)
    }

    pub(super) async fn write(&mut self, services: &Services, subject: &str, version: &str, content: &str) {
        let write = Some(KeptRecord { name: format!("{subject}-{version}"), content: content.to_owned() });
        let delete = self.names_of(|other| other == subject);
        self.request(services, RecordsRequest { write, delete, ..RecordsRequest::default() }).await;
    }

    pub(super) async fn delete(&mut self, services: &Services, is_unwanted: impl Fn(&str) -> bool) {
        let delete = self.names_of(is_unwanted);
        if !delete.is_empty() && !self.is_held {
            self.request(services, RecordsRequest { delete, ..RecordsRequest::default() }).await;
        }
    }

    fn names_of(&self, matches: impl Fn(&str) -> bool) -> Vec<String> {
        self.versions()
            .filter(|(subject, _)| matches(subject))
            .map(|(subject, version)| format!("{subject}-{version}"))
            .collect()
    }

    /// Updates the names, and returns the content that was read.
    async fn request(&mut self, services: &Services, request: RecordsRequest) -> Option<String> {
        self.names = None;
        let request_id = server_base::random::number(1 << 48);
        let (sender, mut responses) = mpsc::channel(256);
        let frame = Frame::notification(ToAgent::RecordsRequest(RecordsRequest { request_id, ..request }));
        services.live.send_command(&self.host, LinkCommand::Request(Box::new(frame), Some(sender)));
        let response = async {
            loop {
                if let ToServer::RecordsResult(result) = responses.recv().await?
                    && result.request_id == request_id
                {
                    return Some(result);
                }
            }
        };
        let result = tokio::time::timeout(TIMEOUT, response).await.ok()??;
        match result.error {
            Some(error) => tracing::debug!(host = %self.host, error, "a host cannot keep its records"),
            None => self.names = Some(result.names.into_iter().collect()),
        }
        result.content
    }
}
