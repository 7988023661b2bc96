//! Shared state for hosting routes.

pub mod plans;
pub mod scope;

use std::ops::Deref;
use std::sync::Arc;

use axum::http::{HeaderMap, header};
use futures_util::future::BoxFuture;
use host_proto::id::HostId;
use host_proto::task::QuotingFailure;
use hosting_core::services::Services;
use hosting_model::hosting::{Host, ProjectSnapshot};
use model::{Role, TokenHash};
use scheduler::conditions::host::DataAtRisk;
use server_base::blobs::files::FileBlobs;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{self, Trigger, Workflow};
use store::StoreError;
use tokio::sync::Notify;

use crate::hosts::install::AgentBinaries;

/// Hosting state plus the server's shared context, to which it dereferences. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Context {
    pub base: server_base::Context,
    pub store: hosting_store::Store,
    pub services: Arc<Services>,
    pub(crate) agents: Arc<AgentBinaries>,
    pub blobs: FileBlobs,
    pub trash_retention: crate::TrashRetention,
    pub(crate) uploads: Arc<crate::registry::Uploads>,
    /// Notified when a new machine has taken a host's place or a host has lost directories, so its volumes must be checked.
    pub machine_replaced: Arc<Notify>,
    /// Set by the crate that knows the backups, which depends on this one.
    pub assess_data: Arc<std::sync::OnceLock<AssessData>>,
}

/// Finds what is at risk on an offline host.
pub type AssessData = for<'a> fn(
    &'a Context,
    &'a Host,
    &'a [&'a ProjectSnapshot],
) -> BoxFuture<'a, Result<Option<DataAtRisk>, StoreError>>;

impl Deref for Context {
    type Target = server_base::Context;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl AsRef<server_base::Context> for Context {
    fn as_ref(&self) -> &server_base::Context {
        &self.base
    }
}

/// For viewers, removes the end of a task's log from an error: the log requires the operator role.
pub fn hide_task_output(caller: &Caller, error: &mut Option<String>) {
    if let Some(error) = error.as_mut().filter(|_| caller.role() < Role::Operator) {
        error.truncate(QuotingFailure::without_output(error).len());
    }
}

/// Finds a host by name or ID.
pub async fn find_host(context: &Context, name: &str) -> Result<Host, ApiError> {
    let host = context.store.host(name).await?;
    host.ok_or_else(|| ApiError::not_found(format!("there is no host {name}")))
}

/// Releasing a new machine before its lost volumes are marked would start their services empty.
pub(crate) async fn require_checked_machine(context: &Context, host: &Host) -> Result<(), ApiError> {
    let progress = context.store.recovery_progress().await?;
    if progress.taking_over.contains_key(&host.id) {
        return Err(ApiError::conflict(format!(
            "{} is being taken over, and is released once its projects are imported; see muster status",
            host.name
        )));
    }
    if !progress.unchecked.contains_key(&host.id) {
        return Ok(());
    }
    let has_reported = context.services.live.has_reported(&host.id);
    let view = context.services.volume_hosts(Some(vec![host.id.clone()])).await?.pop();
    // Only a person can check a machine whose agent lists no volumes.
    if has_reported && view.is_some_and(|view| view.inventory.is_none()) {
        return Ok(());
    }
    Err(ApiError::conflict(format!(
        "{} has a new machine, and is released once its volumes are checked; see muster status",
        host.name
    )))
}

impl Context {
    /// Runs a workflow, which every change of a task or a data operation wakes.
    pub async fn run_workflow(&self, workflow: impl Workflow) {
        let trigger = Trigger::Changed(self.services.tasks.changed.subscribe());
        workflow::run(workflow, &self.base.store, trigger).await;
    }

    /// Tells a host, the controller and consoles that the host's record has changed.
    pub async fn notify_host_changed(&self, host: &HostId) -> Result<(), StoreError> {
        self.services.live.state_changed(host);
        self.services.retry_unplaced();
        self.services.enqueue_projects_on(host).await?;
        self.hub.hosts_changed([host.to_string()]);
        Ok(())
    }
}

/// Returns the host whose token a request carries.
pub(crate) async fn authenticate_host(context: &Context, headers: &HeaderMap) -> Result<HostId, ApiError> {
    let token = TokenHash::of(bearer(headers).ok_or_else(ApiError::invalid_host_token)?);
    let link = context.store.host_of_token(token, clock::now()).await?;
    Ok(link.ok_or_else(ApiError::invalid_host_token)?.host.id)
}

pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
