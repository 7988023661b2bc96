//! Previews. Each is a source of its own, which its parent writes: it follows a pull request or a branch, and deploys a
//! project of the kind preview. `requests` is the parent's part, and `life` that of each preview.

mod data;
mod inputs;
mod life;
mod merge;
mod paths;
mod requests;
mod routes;

use std::time::Duration;

pub(super) use data::{load as load_data, require_masking_job};
use hosting_api::services::apps::App;
use hosting_api::services::git::{SetSource, SourceSettings};
use hosting_api::services::previews::PreviewSettings;
use hosting_store::lan_access::LanAccess;
pub(super) use inputs::{require_inputs, require_variables};
pub(super) use life::remove;
use model::RunningTime;
use model::scope::{PREVIEW_INFIX, Pattern, is_preview};
pub(super) use routes::router;
use serde::{Deserialize, Serialize};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::AuditEntry;

use super::attempts::Attempts;
use super::follow::SourceTask;
use super::forge::requests::RequestLink;
use super::settings::{Credentials, require};
use super::{Extensions, Sources, StoredSource, set};

const PLACEHOLDER: &str = "{number}";
const MAX_PROJECT_CHARS: usize = 35;
/// For a parent that relies on its hook: a forge can update a request's reference after it has called.
const POLL_SECONDS: u32 = 60;

/// A row of the table of previews.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PreviewState {
    /// The name of the source that it is a preview of.
    pub(super) parent: String,
    /// What stands for `{number}`, and ends its name.
    label: String,
    request: Option<u64>,
    link: RequestLink,
    pub(super) is_fork: bool,
    /// Its latest commit, and since when it is known.
    head: Option<String>,
    pushed_at: RunningTime,
    /// A keyed hash of the parent's settings and variables from which it was written.
    inputs: String,
    /// Set once it is to be removed.
    pub(super) end: Option<End>,
    /// The ID and the text of its comment.
    comment: Option<(u64, String)>,
    pub(super) data: Option<data::DataCopy>,
    merge_plan: merge::MergePlan,
    /// What its commit was last found to lack.
    lack: Option<inputs::Lack>,
}

/// A preview's source, with the state that it is known to have.
type Listed = (StoredSource, PreviewState);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum End {
    Closed,
    TurnedOff,
    /// After these two, its source stays while the request is open, so that only a push brings it back.
    Expired,
    Removed,
    /// It starts again once it is gone.
    Reset,
}

impl End {
    const fn describe(self) -> &'static str {
        match self {
            Self::Closed => "its pull request is closed",
            Self::TurnedOff => "its source has changed, or has no previews now",
            Self::Expired => "it has expired",
            Self::Removed => "an operator asked for that",
            Self::Reset => "it is being reset",
        }
    }
}

impl PreviewState {
    fn new(parent: &StoredSource, label: String) -> Self {
        Self { parent: parent.name.clone(), label, pushed_at: clock::now(), ..Self::default() }
    }

    /// The name of its source and its project.
    fn name(&self, parent: &StoredSource) -> String {
        format!("{}{PREVIEW_INFIX}{}", parent.project(), self.label)
    }

    fn expires_at(&self, settings: &PreviewSettings) -> RunningTime {
        self.pushed_at.after(Duration::from_hours(settings.expiry_hours.into()))
    }
}

/// What a source has to do about previews, beside following its commits.
pub(super) async fn run(task: &SourceTask) {
    match &task.forge {
        _ if task.source.is_preview() => life::attend(task).await,
        Some(forge) if task.source.extensions.previews.is_some() => requests::follow(task, forge).await,
        _ => {}
    }
}

pub(super) fn validate(name: &str, new: &SetSource) -> Result<(), ApiError> {
    let project = new.settings.project.as_deref();
    let is_reserved = is_preview(name) || project.is_some_and(is_preview);
    require(!is_reserved, "name", &format!("names with {PREVIEW_INFIX} are for previews"))?;
    let Some(settings) = new.previews.as_ref().filter(|settings| !settings.domain.is_empty()) else {
        return Ok(());
    };
    let text = format!(
        "only a project can have previews, and its name can have at most {MAX_PROJECT_CHARS} characters"
    );
    require(project.is_some_and(|project| project.len() <= MAX_PROJECT_CHARS), "previews", &text)?;
    let example = settings.domain.replacen(PLACEHOLDER, "1", 1);
    let is_domain = hosting_model::service::domain::parse(&example)
        .is_ok_and(|domain| domain.name == example)
        && settings.domain.split_once('.').is_some_and(|(first, _)| first.contains(PLACEHOLDER));
    let text = "the domain of previews must be like pr-{number}.preview.example.com";
    require(is_domain, "previews.domain", text)?;
    data::validate(settings)?;
    require((1..=50).contains(&settings.limit), "previews.limit", "the limit must be 1 to 50")?;
    let text = "the expiry must be 1 hour to 90 days";
    require((1..=2160).contains(&settings.expiry_hours), "previews.expiry_hours", text)
}

impl Sources {
    /// It has HTTPS, unless its files turn that off.
    async fn preview_url(&self, source: &StoredSource) -> Result<String, ApiError> {
        let name = source.extensions.app.domain.as_deref().unwrap_or_default();
        let project = self.store.project(&source.name).await?;
        let releases = project.iter().flat_map(|project| project.releases.values());
        let is_plain = releases
            .flat_map(|release| &release.spec.domains)
            .any(|domain| domain.name == name && !domain.https);
        Ok(format!("{}://{name}", if is_plain { "http" } else { "https" }))
    }

    async fn previews_of(&self, parent: &StoredSource) -> Result<Vec<Listed>, ApiError> {
        let own = |source: StoredSource| {
            let preview = source.preview.clone().filter(|preview| preview.parent == parent.name)?;
            Some((source, preview))
        };
        Ok(self.stored(None).await?.into_iter().filter_map(own).collect())
    }

    /// Writes a preview's source from its parent's. The caller holds the lock on settings.
    async fn put_preview(
        &self,
        parent: &StoredSource,
        (mut preview, branch): (PreviewState, String),
        old: Option<&StoredSource>,
        entry: impl FnOnce(String) -> AuditEntry + Send,
    ) -> Result<String, ApiError> {
        let name = preview.name(parent);
        if preview.choose_data(parent.extensions.previews.as_ref()) && old.is_some() {
            preview.end = Some(End::Reset);
        }
        let pattern = parent.extensions.previews.as_ref().map(|settings| &settings.domain);
        let domain = pattern.map(|pattern| pattern.replacen(PLACEHOLDER, &preview.label, 1));
        let mut settings = SourceSettings { branch, project: Some(name.clone()), ..parent.settings.clone() };
        if settings.poll_seconds == 0 {
            settings.poll_seconds = POLL_SECONDS;
        }
        super::settings::validate_and_complete(&name, &mut settings)?;
        let extensions = Extensions {
            app: App { domain, backup_target: None, ..parent.extensions.app.clone() },
            previews: None,
            masking_job: None,
            staging_of: None,
            ..parent.extensions.clone()
        };
        // Even a parent without a scope gives its previews one.
        let mut scope = model::Scope::default();
        scope.projects.extend(Pattern::try_from(name.clone()));
        scope.hosts.extend(parent.scope.iter().flat_map(|scope| scope.hosts.clone()));
        let sealed = Credentials::open(&self.sealer, parent)?.seal(&self.sealer, &name)?;
        let kept = StoredSource::succeeding(old, Some(&name));
        let (scope, preview) = (Some(scope), Some(preview));
        let source =
            StoredSource { name: name.clone(), scope, sealed, settings, extensions, preview, ..kept };
        self.put(source, entry(format!("preview/{name}"))).await?;
        Ok(name)
    }

    /// Changes what is known about a preview. Another end restarts its task, and is recorded with `entry`.
    async fn change_preview(
        &self,
        name: &str,
        entry: Option<AuditEntry>,
        change: impl FnOnce(&mut PreviewState) + Send,
    ) -> Result<(), ApiError> {
        let _settings_guard = self.shared.settings_lock.lock().await;
        let Some(mut source) = self.stored(Some(name)).await?.pop() else { return Ok(()) };
        let Some(preview) = &mut source.preview else { return Ok(()) };
        let before = preview.end;
        change(preview);
        let end = preview.end;
        if end == before {
            self.store.set_preview(name.to_owned(), json!(preview).to_string()).await?;
            source.control.stored.notify_one();
            return Ok(());
        }
        let action = if end.is_some() { "preview.remove" } else { "preview.create" };
        let entry =
            entry.unwrap_or_else(|| AuditEntry::system(clock::now(), action, format!("preview/{name}")));
        if end.is_none() {
            source.attempts = Attempts::default();
        }
        Ok(self.put(source, entry.with(None, Some(json!({ "end": end })))).await?)
    }

    /// A keyed hash of all that a parent's previews are written from.
    async fn preview_inputs(&self, parent: &StoredSource) -> Result<String, ApiError> {
        let mut variables = self.variables_of_previews(parent.project()).await?;
        variables.extend(self.secret_versions_of_previews(parent.project()).await?);
        Ok(self.keyed_hash("preview-inputs", &json!([parent.version, variables])))
    }
}

/// Gives a preview's project its kind, the variables and secrets of previews, and passwords of its own. It is repeated
/// whenever its task starts.
pub(super) async fn prepare(task: &SourceTask) -> Result<(), ApiError> {
    let SourceTask { sources, api, source, .. } = task;
    let Some(preview) = &source.preview else { return Ok(()) };
    super::project::state_kind(task).await?;
    let name = &source.name;
    if preview.is_fork && !sources.store.lan_access().await?.contains_key(name) {
        let entry = AuditEntry::system(clock::now(), "project.lan-access", format!("project/{name}"));
        api.hosting.set_lan_access(name, LanAccess::Closed, entry).await?;
    }
    let Some(parent) = sources.find(&preview.parent).await? else { return Ok(()) };
    inputs::copy_variables(task, parent.project(), &preview.label).await?;
    inputs::copy_secrets(task, parent.project()).await?;
    set::prepare_app(sources, &api.caller, &source.settings, &source.extensions).await
}
