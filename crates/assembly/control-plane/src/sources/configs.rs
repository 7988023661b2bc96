//! Applies the configurations and assignments that a commit's `muster.yaml` lists. Everything is validated before the first
//! revision is saved, and previewed before the first rollout starts. Nothing is ever deleted.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use bundle::Origin;
use fleet_api::assignments::{
    Assignment, AssignmentPage, AssignmentPatch, NewAssignment, Preview, PreviewRequest, RolloutStrategy,
    SetRevision,
};
use fleet_api::configs::{Check, CheckRequest, ConfigDetail, NewFile};
use fleet_model::AssignmentState;
use hosting_model::states::SourceState;
use http::Method;
use model::document::tree::{Node, ResolvedScalar, Value as Yaml};
use serde::Deserialize;
use serde_json::{Value, json};

use super::calls::{LocalApi, temporary};
use super::git::Checkout;
use super::{Attempt, SyncError};

const MANIFEST: &str = "muster.yaml";
/// Maximum size of one file, and of all files together, in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;
const MAX_TOTAL_BYTES: usize = 64 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Manifest {
    configs: BTreeMap<String, Config>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
    files: Vec<String>,
    #[serde(default)]
    assignments: Vec<ManifestAssignment>,
    #[serde(skip)]
    contents: Vec<NewFile>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ManifestAssignment {
    selector: String,
    #[serde(default)]
    layer: bool,
    priority: Option<i32>,
    batch_percent: Option<u32>,
    #[serde(default)]
    strategy: RolloutStrategy,
}

/// A desired assignment, and the existing one if any.
type AssignmentStep = (NewAssignment, Option<Assignment>);

pub(super) async fn apply(attempt: &mut Attempt<'_>, checkout: Checkout) -> Result<(), SyncError> {
    let (api, path) = (attempt.api, attempt.settings.path.clone());
    let loaded = tokio::task::spawn_blocking(move || load(&checkout, &path));
    let mut configs = loaded.await.map_err(temporary)?.map_err(SyncError::Permanent)?;
    let mut exists = Vec::new();
    for (name, config) in &mut configs {
        exists.push(check(api, name, &mut config.contents).await?);
    }
    let (mut unmatched, mut steps) = (list_assignments(api).await?, Vec::<AssignmentStep>::new());
    for ((name, config), exists) in configs.into_iter().zip(exists) {
        let revision = save(attempt, &name, config.contents, exists).await?;
        for ManifestAssignment { selector, layer, priority, batch_percent, strategy } in config.assignments {
            let index_of_match = unmatched
                .iter()
                .position(|it| it.config == name && it.selector == selector && it.layer == layer);
            let config = if layer { format!("layer/{name}") } else { name.clone() };
            let desired = NewAssignment {
                config,
                revision: Some(revision),
                selector,
                priority,
                batch_percent,
                strategy,
            };
            steps.push((desired, index_of_match.map(|index| unmatched.remove(index))));
        }
    }
    let orphaned = unmatched.iter().filter(|it| it.created_by == api.caller.name());
    let orphaned = orphaned.map(|it| {
        format!("assignment {} of {} is no longer in {MANIFEST} and was left as it is", it.id, it.config)
    });
    attempt.status.warnings = orphaned.collect();
    let mut reasons = Vec::new();
    for step in &steps {
        reasons.extend(destructive_effects(api, step).await?);
    }
    attempt.require_approval(reasons)?;
    let mut started = Vec::new();
    for step in steps {
        started.push(roll_out(api, step).await?);
    }
    attempt.status.assignments = started;
    Ok(())
}

fn load(checkout: &Checkout, path: &str) -> Result<BTreeMap<String, Config>, String> {
    let (origin, directory, mut total) =
        (Origin::Checkout(checkout.root.clone()), checkout.root.join(path), 0);
    let mut read = |name: &str| {
        let mut text = String::new();
        let file = origin.open(&directory.join(name));
        total += file
            .and_then(|it| it.take(MAX_FILE_BYTES + 1).read_to_string(&mut text))
            .map_err(|error| format!("cannot read {name}: {error}"))?;
        if text.len() as u64 > MAX_FILE_BYTES || total > MAX_TOTAL_BYTES {
            return Err(format!("{name}: a file can have at most 1 MiB, and all together 64 MiB"));
        }
        Ok(text.trim_start_matches('\u{feff}').to_owned())
    };
    let root = agent_config::yaml::parse(read(MANIFEST)?.as_bytes())
        .map_err(|error| format!("{MANIFEST}: {error}"))?;
    let Manifest { mut configs } =
        serde_json::from_value(root.map_or_else(|| json!({}), |it| to_json("", &it)))
            .map_err(|error| format!("{MANIFEST}: {error}"))?;
    for (name, config) in &mut configs {
        let invalid = |text: &str| format!("{MANIFEST}: {name}: {text}");
        fleet::check_config_name(name).map_err(|error| invalid(error.detail()))?;
        for path in &config.files {
            let name = Path::new(path).file_name().and_then(|it| it.to_str()).unwrap_or_default().to_owned();
            config.contents.push(NewFile { name, content_type: None, body: read(path)? });
        }
        let mut seen = Vec::new();
        for desired in &mut config.assignments {
            fleet::check_rollout(desired.batch_percent, &desired.strategy)
                .map_err(|error| invalid(error.detail()))?;
            let selector =
                model::Selector::parse(&desired.selector).map_err(|error| invalid(&error.to_string()))?;
            desired.selector = selector.to_string();
            if seen.contains(&(desired.selector.clone(), desired.layer)) {
                return Err(invalid("two assignments have the same selector"));
            }
            seen.push((desired.selector.clone(), desired.layer));
        }
    }
    Ok(configs)
}

/// Converts YAML to JSON. A failure budget stays a string, even if it looks like a number.
fn to_json(key: &str, node: &Node) -> Value {
    match &node.value {
        Yaml::List(items) => items.iter().map(|it| to_json("", it)).collect(),
        Yaml::Map(entries) => {
            entries.iter().map(|it| (it.key.clone(), to_json(&it.key, &it.value))).collect()
        }
        Yaml::Scalar(scalar) => match scalar.resolve() {
            ResolvedScalar::Null => Value::Null,
            ResolvedScalar::Bool(value) => value.into(),
            ResolvedScalar::Int(number) if key != "failure_budget" => {
                i64::try_from(number).unwrap_or(i64::MAX).into()
            }
            _ => scalar.text.clone().into(),
        },
    }
}

/// Validates a configuration's files, and returns whether it already exists. If the stored configuration has a single
/// unnamed file, a single new file stays unnamed.
async fn check(api: &LocalApi, name: &str, files: &mut [NewFile]) -> Result<bool, SyncError> {
    let stored: Option<ConfigDetail> = api.get(&format!("/configs/{name}")).await?;
    if let ([file], Some([old])) = (&mut *files, stored.as_ref().map(|it| it.files.as_slice()))
        && old.name.is_empty()
    {
        file.name = String::new();
        file.content_type = Some(old.content_type.clone());
    }
    let request = CheckRequest { files: files.to_vec(), config: Some(name.to_owned()) };
    let check: Check = api.post("/configs/check", &request).await?;
    match check.problems.iter().find(|it| it.severity == "error") {
        Some(it) => Err(SyncError::Permanent(format!("{name}: {}:{}: {}", it.file, it.line, it.message))),
        None => Ok(stored.is_some()),
    }
}

/// Saves the files as a revision, creating the configuration if needed, and returns the revision number.
async fn save(
    attempt: &Attempt<'_>,
    name: &str,
    files: Vec<NewFile>,
    exists: bool,
) -> Result<u32, SyncError> {
    let mut body = json!({ "message": attempt.message, "files": files });
    if exists {
        let path = format!("/configs/{name}/revisions");
        return Ok(attempt.api.post::<fleet_api::configs::Revision>(&path, &body).await?.number);
    }
    body["name"] = name.into();
    Ok(attempt.api.post::<ConfigDetail>("/configs", &body).await?.summary.revision)
}

async fn list_assignments(api: &LocalApi) -> Result<Vec<Assignment>, SyncError> {
    let (mut all, mut path) = (Vec::new(), "/assignments?limit=500".to_owned());
    while let Some(page) = api.get::<AssignmentPage>(&path).await? {
        all.extend(page.items);
        let Some(cursor) = page.next_cursor else { break };
        path = format!("/assignments?limit=500&cursor={cursor}");
    }
    Ok(all)
}

fn has_ended(assignment: &Assignment) -> bool {
    use AssignmentState::{Aborted, RolledBack, RollingBack};
    matches!(assignment.state.parse(), Ok(Aborted | RolledBack | RollingBack))
}

fn needs_rollout((desired, existing): &AssignmentStep) -> bool {
    existing.as_ref().is_none_or(|it| {
        Some(it.revision) != desired.revision || (has_ended(it) && it.settled_revision != desired.revision)
    })
}

/// Describes the resources that a step would delete and the Collectors that it would stop.
async fn destructive_effects(api: &LocalApi, step: &AssignmentStep) -> Result<Vec<String>, SyncError> {
    let (NewAssignment { config, revision, selector, priority, batch_percent, strategy }, existing) =
        step.clone();
    if !needs_rollout(step)
        && existing
            .as_ref()
            .is_some_and(|it| priority.is_none_or(|desired_priority| desired_priority == it.priority))
    {
        return Ok(Vec::new());
    }
    let (name, assignment) = (config.clone(), existing.map(|it| it.id.clone()));
    let request = PreviewRequest {
        config,
        revision,
        selector,
        priority,
        batch_percent,
        assignment,
        limit: None,
        strategy,
    };
    let impact = api.post::<Preview>("/assignments/preview", &request).await?.impact;
    let deleted = impact.deleted_resources.items.iter();
    let deleted = deleted
        .map(|it| format!("{name} deletes the Kubernetes resource {} on {}", it.detail, it.instance_uid));
    let stopped = impact.stopped_collectors.total;
    Ok(deleted
        .chain((stopped > 0).then(|| format!("{name} stops {stopped} of its Collectors from collecting")))
        .collect())
}

/// Creates or updates the assignment, and returns its ID and revision.
async fn roll_out(api: &LocalApi, step: AssignmentStep) -> Result<(String, u32), SyncError> {
    let (is_needed, revision) = (needs_rollout(&step), step.0.revision.unwrap_or_default());
    let (desired, Some(existing)) = &step else {
        return Ok((api.post::<Assignment>("/assignments", &step.0).await?.id.clone(), revision));
    };
    let (path, strategy) = (format!("/assignments/{}", existing.id), desired.strategy.clone());
    let (priority, batch_percent) = (desired.priority, desired.batch_percent);
    // The revision comes first, so that a higher priority does not hand the old one to more agents in the meantime.
    if is_needed {
        let change = SetRevision { revision, batch_percent, strategy: strategy.clone() };
        api.post::<Value>(&format!("{path}/revision"), &change).await?;
    }
    let (requested, current_strategy) = (json!(strategy), json!(existing.strategy));
    let differs = priority.is_some_and(|it| it != existing.priority)
        || batch_percent.is_some_and(|it| it != existing.batch_percent)
        || requested.as_object().into_iter().flatten().any(|(key, value)| current_strategy[key] != *value);
    if differs {
        let patch = AssignmentPatch { selector: None, priority, batch_percent, strategy };
        api.send::<Value>(Method::PATCH, &path, &patch).await?;
    }
    Ok((existing.id.clone(), revision))
}

/// Returns the state of a commit's rollouts.
pub(super) async fn outcome(
    api: &LocalApi,
    started: &[(String, u32)],
) -> Result<(SourceState, Vec<String>), SyncError> {
    let (mut reasons, mut is_running, mut is_replaced) = (Vec::new(), false, false);
    for (id, revision) in started {
        let Some(current) = api.get::<Assignment>(&format!("/assignments/{id}")).await? else {
            is_replaced = true;
            continue;
        };
        let state = current.state.parse::<AssignmentState>().ok();
        if current.revision == *revision && current.settled_revision == Some(*revision) {
            continue;
        } else if has_ended(&current) || state == Some(AssignmentState::Paused) {
            reasons.push(format!(
                "the rollout of {} is {}; see muster assignments show {id}",
                current.config, current.state
            ));
        } else if current.revision == *revision && state == Some(AssignmentState::Rolling) {
            is_running = true;
        } else {
            is_replaced = true;
        }
    }
    let state = match (reasons.is_empty(), is_running, is_replaced) {
        (false, ..) => SourceState::Failed,
        (_, true, _) => SourceState::Deploying,
        (.., true) => SourceState::Superseded,
        _ => SourceState::Synced,
    };
    Ok((state, reasons))
}
