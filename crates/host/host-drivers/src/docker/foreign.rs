//! Foreign containers: reads them for the inventory, and suspends and resumes adopted ones.

use std::collections::{BTreeSet, HashMap};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use bollard::models::{ContainerSummary, ContainerUpdateBody, RestartPolicy};
use bollard::query_parameters::{InspectContainerOptions, StartContainerOptions};
use host_proto::inventory::{ComposeService, ForeignContainer};
use reconcile::StepError;
use reconcile::takeover::NO_RESTART;

use super::errors::{refused, with_timeout};
use super::{Engine, list};

const TIMEOUT: Duration = Duration::from_secs(120);
const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads a container that belongs to a Compose project, or that runs and mounts something.
pub(super) fn container(summary: ContainerSummary) -> Option<ForeignContainer> {
    let running = list::state(summary.state).is_active();
    let compose = summary.labels.as_ref().and_then(compose_service);
    let mounts = list::storage(&summary.mounts.unwrap_or_default());
    // Further names are aliases of legacy links, such as `/web/db`.
    let name = summary.names?.into_iter().min_by_key(|it| it.matches('/').count())?;
    let relevant = compose.is_some() || (running && !mounts.is_empty());
    relevant.then_some(ForeignContainer {
        id: summary.id?,
        name: name.trim_start_matches('/').to_owned(),
        image: summary.image.unwrap_or_default(),
        running,
        compose,
        mounts,
    })
}

/// An image that Compose built has the project and service labels too, but only a service's container has `oneoff=False`.
fn compose_service(labels: &HashMap<String, String>) -> Option<ComposeService> {
    let label = |name: &str| labels.get(&format!("com.docker.compose.{name}")).cloned();
    label("oneoff").filter(|it| it.eq_ignore_ascii_case("false"))?;
    Some(ComposeService {
        project: label("project")?,
        service: label("service")?,
        number: label("container-number").and_then(|it| it.parse().ok()).unwrap_or(1),
        directory: label("project.working_dir").unwrap_or_default(),
        restart: String::new(),
    })
}

impl Engine {
    /// Fills in the restart policies, which the container list lacks. They are cached until a container has an event.
    pub(super) async fn read_restart_policies(
        &self,
        foreign: &mut [ForeignContainer],
        changed: &BTreeSet<String>,
    ) {
        let present: BTreeSet<String> = foreign.iter().map(|it| it.id.clone()).collect();
        self.policies().retain(|id, _| present.contains(id) && !changed.contains(id));
        for ForeignContainer { id, compose, .. } in foreign {
            let Some(compose) = compose else { continue };
            let cached = self.policies().get(id).cloned();
            let policy = match cached {
                Some(policy) => Some(policy),
                None => self.restart_policy(id).await,
            };
            // Prefer the value from a suspend or resume that ended meanwhile.
            compose.restart =
                policy.map(|it| self.policies().entry(id.clone()).or_insert(it).clone()).unwrap_or_default();
        }
    }

    fn policies(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.restart_policies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn resumed(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.resumed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn restart_policy(&self, id: &str) -> Option<String> {
        let call = self.docker.inspect_container(id, None::<InspectContainerOptions>);
        let policy = with_timeout(INSPECT_TIMEOUT, "inspect", call)
            .await
            .ok()?
            .host_config?
            .restart_policy
            .unwrap_or_default();
        let name = policy.name.map(|it| it.to_string()).filter(|it| !it.is_empty());
        let name = name.unwrap_or_else(|| NO_RESTART.to_owned());
        Some(match policy.maximum_retry_count {
            Some(count @ 1..) => format!("{name}:{count}"),
            _ => name,
        })
    }

    async fn set_restart_policy(&self, id: &str, policy: &str) -> Result<(), StepError> {
        if !self.options.permits_host_access() {
            let text = "adoption needs host access; run on this host: sudo muster agent host-access allow";
            return Err(refused(text.to_owned()));
        }
        let (name, count) = policy.split_once(':').unwrap_or((policy, ""));
        let name = Some(name.parse().map_err(refused)?);
        let restart_policy = Some(RestartPolicy { name, maximum_retry_count: count.parse().ok() });
        let call =
            self.docker.update_container(id, ContainerUpdateBody { restart_policy, ..Default::default() });
        with_timeout(TIMEOUT, "set restart policy", call).await?;
        self.policies().insert(id.to_owned(), policy.to_owned());
        Ok(())
    }

    pub(super) async fn suspend(&self, id: &str) -> Result<(), StepError> {
        self.set_restart_policy(id, NO_RESTART).await?;
        self.resumed().remove(id);
        self.stop(id, None).await
    }

    pub(super) async fn resume(&self, id: &str, policy: &str, start: bool) -> Result<(), StepError> {
        self.set_restart_policy(id, policy).await?;
        if start {
            with_timeout(TIMEOUT, "start", self.docker.start_container(id, None::<StartContainerOptions>))
                .await?;
            self.resumed().insert(id.to_owned());
        }
        Ok(())
    }
}
