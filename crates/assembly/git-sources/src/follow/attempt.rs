//! Carries out what `machine::next` decides for one attempt. Whatever it waits for, it gives way to another chosen
//! commit and to new variables.

use std::sync::Arc;
use std::time::Duration;

use hosting_model::hosting::{DeploymentState, Host};
use hosting_model::states::{SourceKind, SourcePhase};
use scheduler::Presence;
use server_base::{clock, lock};

use super::SourceTask;
use super::choice::UNKNOWN_FORGE;
use crate::attempts::Attempts;
use crate::attempts::machine::{Action, Event, Poll, Task};
use crate::calls::{LocalApi, temporary};
use crate::git::{Checkout, Git, Tip};
use crate::project::{Busy, Packed};
use crate::{FROZEN, StoredSource, SyncError, SyncRequest, builds, configs, previews, project};

const DEPLOYMENT_POLL_INTERVAL: Duration = Duration::from_secs(1);
const RECONNECT_PAUSE: Duration = Duration::from_secs(5);

/// What applying a fetched commit works with.
pub(crate) struct Work<'a> {
    pub(crate) task: &'a mut SourceTask,
    pub(crate) sources: &'a crate::Sources,
    pub(crate) source: &'a StoredSource,
    /// It has the rights of this attempt.
    pub(crate) api: LocalApi,
    pub(crate) checkout: Arc<Checkout>,
    pub(crate) attempts: &'a mut Attempts,
}

impl SourceTask {
    /// Polls the repository, and makes an attempt if one is due.
    pub(super) async fn sync(&mut self, request: Option<SyncRequest>) {
        // It must not keep the checkout from being deleted.
        let before = Self { checkout: None, ..self.clone() };
        let (source, mut attempts) = (&before.source, before.source.attempts.clone());
        let (tip, git) = match Box::pin(before.connect(request.as_ref(), &mut attempts)).await {
            Ok(connected) => connected,
            Err(reason) => return self.save(source.after(Event::Unreachable(reason))).await,
        };
        lock(&source.control.activity).checked_at = Some(clock::now());
        let Ok(variables) = self.sources.variables_hash(&source.settings).await else { return };
        let is_retry = request.is_none() && attempts.current.is_retried();
        self.checkout.take_if(|checkout| checkout.commit != tip.commit || !is_retry);
        let applied = self.sources.applied_deployment(&attempts).await.unwrap_or_default();
        let poll = Poll {
            tip: &tip,
            variables,
            has_new_variables: source.has_new_variables,
            request: request.as_ref(),
            running: &source.running,
            is_deployed: applied.is_some_and(|deployment| deployment.state == DeploymentState::Done),
        };
        let action = source.next(&mut attempts, Event::Polled(poll));
        let Action::Fetch { is_new, undoes_overrides } = action else {
            // An earlier release deployed without a record of the services.
            let is_project = source.settings.project.is_some();
            let is_undescribed = attempts.services.is_none() && attempts.current.was_applied();
            if is_project && is_undescribed && attempts.pause.is_none() {
                let described = project::describe_applied(self, git, &tip).await;
                attempts.services = Some(described.unwrap_or_default());
            }
            return self.save(attempts).await;
        };
        if undoes_overrides {
            self.source.running.origin.overrides.clear();
        }
        if is_new {
            self.save(attempts.clone()).await;
        }
        let action = match self.attempt(git, &tip, request.as_ref(), &mut attempts).await {
            Ok(action) => action,
            Err(SyncError::Temporary(_)) if self.awaits_hosts().await => {
                tokio::time::sleep(RECONNECT_PAUSE).await;
                Action::Restart
            }
            Err(error) => source.next(&mut attempts, Event::Stopped(error)),
        };
        if let Action::End(unneeded) = action {
            builds::cancel(&self.api, unneeded).await;
            if !attempts.current.is_retried() {
                self.checkout = None;
            }
            self.is_settled = false;
            return self.save(attempts).await;
        }
        self.save(attempts).await;
        // An approval still holds if the commit is the same.
        let mut activity = lock(&self.source.control.activity);
        activity.requested = activity.requested.take().or(request);
        self.source.control.wake.notify_one();
    }

    /// Returns the commit to follow.
    async fn connect(
        &self,
        request: Option<&SyncRequest>,
        attempts: &mut Attempts,
    ) -> Result<(Tip, Git<'_>), String> {
        let git = self.git()?;
        let (tip, followed) = (git.head().await?, self.source.branch());
        let is_other = tip.branch != *followed && tip.branch != self.source.settings.branch;
        // A branch that is deleted must not hand the deployments to another one.
        if is_other && self.source.attempts.current.commit.is_some() {
            return Err(format!("the repository has no branch {followed}, or it is no longer the default"));
        }
        Ok((self.choose(tip, request, attempts).await?, git))
    }

    /// Whether the server has just started, and a host may still be reconnecting.
    async fn awaits_hosts(&self) -> bool {
        let hosts = self.sources.store.host_profiles().await.unwrap_or_default();
        let is_awaited = |host: &Host| self.api.hosting.services.live.presence(&host.id) == Presence::Awaited;
        self.source.settings.project.is_some() && hosts.iter().any(is_awaited)
    }

    /// Fetches the commit, and runs the attempt's tasks. Returns the action that follows them.
    async fn attempt(
        &mut self,
        git: Git<'_>,
        tip: &Tip,
        request: Option<&SyncRequest>,
        attempts: &mut Attempts,
    ) -> Result<Action, SyncError> {
        let (sources, source) = (self.sources.clone(), self.source.clone());
        let checkout = match self.checkout.take() {
            Some(kept) => kept,
            None => {
                let _permit = sources.shared.checkouts.acquire().await.map_err(temporary)?;
                let cache = self.cache();
                let checkout = match attempts.pin() {
                    Some(pin) => {
                        git.check_out_exactly(cache, &Tip { branch: pin.branch.clone(), ..tip.clone() }).await
                    }
                    None if attempts.other_tip().is_some() => git.check_out_exactly(cache, tip).await,
                    None => git.check_out(cache, tip).await,
                };
                Arc::new(checkout?)
            }
        };
        self.checkout = Some(checkout.clone());
        let (commit, subject) = (checkout.commit.clone(), checkout.subject.clone());
        let action = source.next(attempts, Event::Fetched { commit, subject, request });
        let api = self.api.with_rights(source.scope.clone(), &attempts.current.approved)?;
        let work = Work { task: self, sources: &sources, source: &source, api, checkout, attempts };
        Box::pin(work.run(action, request.is_some())).await
    }
}

impl Work<'_> {
    async fn run(mut self, mut action: Action, is_requested: bool) -> Result<Action, SyncError> {
        let Self { sources, source, .. } = self;
        let mut prepared = None;
        loop {
            let event = match action {
                Action::AskCi(task) => self.ask_ci(task).await?,
                Action::Run(Task::Prepare) if source.settings.kind == SourceKind::Configs.as_str() => {
                    let _permit = sources.shared.checkouts.acquire().await.map_err(temporary)?;
                    self.require_go_ahead(is_requested).await?;
                    configs::apply(&mut self).await?;
                    Event::Applied
                }
                Action::Run(Task::Prepare) => Box::pin(self.prepare(&mut prepared)).await?,
                Action::Run(Task::Deploy { plans_again }) => {
                    let mut packed = prepared.take().ok_or(SyncError::Outdated)?;
                    if plans_again {
                        project::review_again(&mut self, &mut packed).await?;
                    }
                    self.require_go_ahead(is_requested).await?;
                    // Nothing looks while the last build ends.
                    if sources.variables_hash(&source.settings).await? != self.attempts.current.variables {
                        return Err(SyncError::Outdated);
                    }
                    project::deploy(&mut self, packed).await?;
                    Event::Applied
                }
                last => return Ok(last),
            };
            action = source.next(self.attempts, event);
        }
    }

    async fn ask_ci(&self, task: Task) -> Result<Event<'static>, SyncError> {
        let forge = self.task.forge.as_ref().ok_or_else(|| temporary(UNKNOWN_FORGE))?;
        let commit = self.attempts.current.commit.as_deref().unwrap_or_default();
        let followed = self.attempts.current.branch.as_deref().unwrap_or_default();
        let branch = self.attempts.pin().map_or(followed, |pin| pin.branch.as_str());
        let required = self.source.rules().required_checks.unwrap_or_default();
        Ok(Event::Checked(forge.checks(commit, branch, required).await, task))
    }

    async fn prepare(&mut self, prepared: &mut Option<Packed>) -> Result<Event<'static>, SyncError> {
        let (sources, source) = (self.sources, self.source);
        // Whoever changed the variables is probably deploying them, and that may be all that the commit needs.
        if source.has_new_variables {
            self.wait_for(Busy::Deploying).await?;
        }
        let permit = sources.shared.checkouts.acquire().await.map_err(temporary)?;
        let Some(packed) = project::prepare(self).await? else { return Ok(Event::Applied) };
        drop(permit);
        let (api, request) = (self.api.clone(), &mut prepared.insert(packed).request);
        if let Some(images) = self.attempts.pin().and_then(|pin| pin.images.as_ref()) {
            request.promoted_images =
                api.hosting.promote_images(&api.caller, source.project(), request, images).await?;
            let has_waited = self.wait_for(Busy::Migrating).await?;
            // The plan did not know the images.
            return Ok(Event::Prepared { has_waited: has_waited || request.build.is_some() });
        }
        if source.is_preview() && request.build.is_some() {
            self.wait_in(SourcePhase::Building, builds::wait_for_production(sources)).await??;
        }
        let started = builds::start(self, request).await?;
        if !started.is_empty() {
            let built = self.wait_in(SourcePhase::Building, builds::wait(&api, started)).await?;
            self.attempts.builds.clear();
            built?;
        }
        let awaits_data = source.preview.as_ref().is_some_and(|preview| preview.awaits_data());
        if awaits_data {
            let loaded = Box::pin(previews::load_data(sources, &api, source, request));
            self.wait_in(SourcePhase::CopyingData, loaded).await??;
        }
        let has_waited = self.wait_for(Busy::Migrating).await?;
        Ok(Event::Prepared { has_waited: has_waited || awaits_data || request.build.is_some() })
    }

    /// Waits while the project's running deployment is `busy`. Returns whether it had to.
    async fn wait_for(&mut self, busy: Busy) -> Result<bool, SyncError> {
        let (sources, source) = (self.sources, self.source);
        if !project::is_busy(sources, source, busy).await? {
            return Ok(false);
        }
        let ended = async {
            while project::is_busy(sources, source, busy).await? {
                tokio::time::sleep(DEPLOYMENT_POLL_INTERVAL).await;
            }
            Ok(true)
        };
        self.wait_in(SourcePhase::WaitingForDeployment, ended).await?
    }

    /// Shows a phase until `work` has ended, or the attempt is outdated.
    async fn wait_in<F: Future>(&mut self, phase: SourcePhase, work: F) -> Result<F::Output, SyncError> {
        self.source.next(self.attempts, Event::Waits(phase));
        self.task.save(self.attempts.clone()).await;
        tokio::select! {
            biased;
            result = work => Ok(result),
            () = self.until_outdated() => Err(SyncError::Outdated),
        }
    }

    async fn until_outdated(&mut self) {
        let source = self.source;
        let (attempt, settings) = (self.attempts.current.clone(), &source.settings);
        let mut variable_changes = self.api.hosting.services.variable_changes.subscribe();
        loop {
            if self.sources.variables_hash(settings).await.is_ok_and(|hash| hash != attempt.variables) {
                return;
            }
            tokio::select! {
                biased;
                _ = variable_changes.changed() => continue,
                () = source.control.wake.notified() => {}
                () = tokio::time::sleep(self.task.poll_interval()) => {}
            }
            // A person may have let a newer commit through.
            let request = lock(&source.control.activity).requested.clone();
            let chosen =
                Box::pin(self.task.connect(request.as_ref(), self.attempts)).await.map(|(tip, _)| tip.commit);
            if chosen.is_ok_and(|commit| Some(commit) != attempt.commit) {
                return;
            }
            self.task.save(self.attempts.clone()).await;
        }
    }

    /// A fetch or a build can take minutes, in which the source may lose its owner or history may freeze.
    async fn require_go_ahead(&self, is_requested: bool) -> Result<(), SyncError> {
        match self.sources.find(&self.source.name).await?.and_then(|source| source.suspension()) {
            Some(reason) => Err(SyncError::Temporary(reason)),
            None if !is_requested && self.sources.history.frozen_since().is_some() => Err(temporary(FROZEN)),
            None => Ok(()),
        }
    }
}
