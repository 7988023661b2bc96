//! Combines a deploy request with the project's intent and variables into the next version of that intent.

use std::path::Path;

use compose::app::OVERRIDE_FILE;
use compose::variables::unresolved_reference;
use hosting_api::services::{Deploy, TextFile};
use hosting_model::database::AppDatabase;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::states::OverrideKind;
use hosting_store::project_sources::{StoredSource, VariableChanges};

use super::generated::{self, Random};
use super::intent::{Variables, is_edit};
use super::overrides::{self, Overrides, Resolution, is_removed};
use super::rejected::{self, RejectedVariables};
use super::{
    DeployError, PendingCommit, PlanRefusal, PlanWarning, ProjectIntent, ValidatedDeployment,
    build_arguments, host_access, missing_inputs,
};

/// Maximum number of variables per project.
const MAX_VARIABLES: usize = 1000;
/// Maximum total size of their names and values, in bytes.
const MAX_VARIABLE_BYTES: usize = 1 << 20;

/// What is stored about the project of a request.
#[derive(Default)]
pub(crate) struct RequestInputs<'a> {
    pub(crate) snapshot: Option<&'a ProjectSnapshot>,
    pub(crate) current: Option<ProjectIntent>,
    /// The version of the intent that a redeploy request refers to.
    pub(crate) redeployed: Option<StoredSource>,
    pub(crate) variables: Variables,
    /// As [`compose::variables::manual_domains_value`] writes them.
    pub(crate) manual_domains: String,
    /// For generated variables.
    pub(crate) random: Option<Random>,
    /// Loaded for an edit.
    pub(crate) rejected_variables: RejectedVariables,
    /// Loaded if the request sets variables or names a deployment.
    pub(crate) pending_commit: Option<PendingCommit>,
}

pub(crate) fn validate_deployment(
    project: &str,
    body: &Deploy,
    inputs: RequestInputs<'_>,
) -> Result<ValidatedDeployment, DeployError> {
    let mut intent = requested_intent(project, body, inputs.redeployed.as_ref())?;
    let saved = apply_variable_changes(inputs.variables, &intent.variable_changes)?;
    intent.project_variables.clone_from(&saved);
    intent.manual_domains = inputs.manual_domains;
    let mut previous = inputs.current.unwrap_or_default();
    // A removed project returns as a whole.
    let was_removed = inputs.snapshot.is_some_and(is_removed);
    if was_removed {
        previous.overrides = Overrides::default();
    }
    let mut warnings = Vec::new();
    if !was_removed && body.redeploy.is_none() && body.push.is_none() {
        keep_additions(project, &previous, &mut intent, &mut warnings);
    }
    intent.edited_variables.clear();
    if is_edit(body) {
        rejected::hold_variables(project, &inputs.rejected_variables, &previous, &mut intent, &mut warnings);
        intent.edited_variables = rejected::differing(&previous.project_variables, &intent.project_variables);
    }
    let kind = super::preview::kind_to_deploy(project, inputs.snapshot)?;
    let databases = generated::new_databases(&intent.request, &previous.request, &saved, inputs.snapshot);
    generated::add_passwords(&mut intent, &databases, inputs.random)?;
    generated::fill(kind, project, &mut intent, &saved, inputs.random)?;
    let pending = inputs.pending_commit.as_ref();
    let resolution = resolve_commit(project, body, pending, &previous, &mut intent, &mut warnings);
    let mut parsed = parse_keeping_access(project, intent.effective(), inputs.snapshot, &resolution)?;
    require_resolved(&intent, &parsed)?;
    intent.note_secret_variables(&parsed.compose);
    intent.pass_variables(&mut parsed);
    super::sqlite_files::require_kept(&intent, &parsed.compose)?;

    build_arguments::pass(&intent, &mut parsed);
    if body.redeploy.is_none() {
        warn_about_overridden_variables(&intent, &mut warnings);
    }
    warn_about_shadowed_variables(&intent, &parsed, &mut warnings);
    if pending.is_none() && !parsed.compose.services.iter().any(|service| service.project_variables) {
        warn_about_unused_variables(&intent, &parsed.compose, &mut warnings);
    }
    for (service, own) in intent.overrides.iter() {
        if previous.overrides.of(service) != own && intent.overrides.has(service, OverrideKind::Edited) {
            warnings.push(PlanWarning::DiffersFromRepository { service: service.clone() });
        }
    }
    if !was_removed {
        let stored = &intent.project_variables;
        parsed.risks = missing_inputs::in_request(project, body, &parsed.absent, stored, &previous);
    }
    parsed.risks.extend(build_arguments::new_secrets(project, &intent, &parsed.compose, &previous));
    Ok(ValidatedDeployment { intent, resolution, warnings, ..parsed })
}

/// No service may get a reference or a placeholder as its value.
fn require_resolved(intent: &ProjectIntent, parsed: &ValidatedDeployment) -> Result<(), DeployError> {
    if let Some(name) = generated::lacking(parsed).next() {
        return Err(DeployError::Input(format!("no value was generated for {name}; write its name in full")));
    }
    for (name, value) in intent.resolved_variables(parsed) {
        if let Some(reference) = unresolved_reference(&value) {
            return Err(DeployError::Input(format!(
                "{name} refers to {reference}, which has no value; add that database or a domain for that service, or \
                 give a default, as in ${{{reference}:-VALUE}}"
            )));
        }
    }
    Ok(())
}

/// Resolves the overrides, and names any commit that the request leads to.
fn resolve_commit(
    project: &str,
    body: &Deploy,
    pending: Option<&PendingCommit>,
    previous: &ProjectIntent,
    next: &mut ProjectIntent,
    warnings: &mut Vec<PlanWarning>,
) -> Resolution {
    let names_deployment = body.redeploy.as_ref().is_some_and(|redeploy| redeploy.deployment.is_some());
    let other_commit = next.commit.clone().filter(|_| names_deployment && next.commit != previous.commit);
    let is_retry = body.files.is_empty() && pending.is_some_and(|pending| pending.is_commit_of(next));
    let resolution = overrides::resolve(project, body, previous, next);
    let Some(commit) = other_commit else {
        if !next.variable_changes.is_empty() {
            warnings.extend(pending.and_then(|pending| pending.outlook(previous, next)));
        }
        return resolution;
    };
    // These are the repository's newest files, and no edit of them.
    if is_retry {
        next.commit = Some(commit.clone());
        next.overrides = Overrides::default();
        next.is_edited = false;
    }
    warnings.push(PlanWarning::DeploysCommit { commit });
    resolution
}

fn requested_intent(
    project: &str,
    body: &Deploy,
    redeployed: Option<&StoredSource>,
) -> Result<ProjectIntent, DeployError> {
    let Some(redeploy) = &body.redeploy else { return Ok(ProjectIntent::new(body.clone())) };
    if body.adopt.is_some() {
        return Err(DeployError::Input("adopt and redeploy cannot be combined".to_owned()));
    }
    let stored = redeployed.ok_or_else(|| DeployError::not_deployed(project))?;
    if !stored.complete {
        return Err(PlanRefusal::FilesNotKept { project: project.to_owned() }.into());
    }
    let mut intent = ProjectIntent::parse(stored)?;
    intent.first_deployment = None;
    intent.overlay(body);
    intent.variable_changes.clone_from(&redeploy.variables);
    Ok(intent)
}

/// Files from a directory lack the databases and volumes that were added on the server. They keep those, unless they
/// have their own file of that name, define the same services, or no longer fit.
fn keep_additions(
    project: &str,
    previous: &ProjectIntent,
    next: &mut ProjectIntent,
    warnings: &mut Vec<PlanWarning>,
) {
    let is_addition =
        |file: &&TextFile| Path::new(&file.name).file_name().is_some_and(|name| name == OVERRIDE_FILE);
    if next.request.files.iter().any(|file| is_addition(&file)) {
        return;
    }
    let added: Vec<TextFile> =
        previous.request.files.iter().filter(|file| file.name == OVERRIDE_FILE).cloned().collect();
    if added.is_empty() {
        return;
    }
    let Ok(own) = ValidatedDeployment::parse(project, &next.effective()) else { return };
    let defines_database = |database: AppDatabase| {
        own.compose.services.iter().any(|service| service.name == database.name())
            && added.iter().any(|file| file.text.contains(&database.password_variable()))
    };
    let mut with_additions = next.clone();
    with_additions.request.files.extend(added.iter().cloned());
    if !AppDatabase::all().any(defines_database)
        && ValidatedDeployment::parse(project, &with_additions.effective()).is_ok()
    {
        *next = with_additions;
        warnings.push(PlanWarning::KeepsAdditions);
    }
}

/// An added database's URL must not give way to a variable: a `.env` often has one for the developer's machine.
fn warn_about_shadowed_variables(
    intent: &ProjectIntent,
    parsed: &ValidatedDeployment,
    warnings: &mut Vec<PlanWarning>,
) {
    let request = &intent.request;
    for (name, value) in &intent.resolved_variables(parsed) {
        let database = AppDatabase::all().find(|database| {
            database.url_variable == name
                && request.files.iter().any(|file| file.text.contains(&database.connection()))
        });
        if database.is_none() && !intent.variable_changes.contains_key(name) {
            continue;
        }
        let references = [format!("${name}"), format!("${{{name}")];
        let mut texts = request.files.iter().map(|file| &file.text).chain(request.env_files.values());
        if texts.any(|text| references.iter().any(|reference| text.contains(reference))) {
            continue;
        }
        for service in &parsed.compose.services {
            if service.spec.container.env.get(name).is_some_and(|own| own != value) {
                let (service, name) = (service.name.clone(), name.clone());
                warnings.push(match database {
                    Some(database) => {
                        PlanWarning::AddedDatabaseWins { service, name, database: database.name() }
                    }
                    None => PlanWarning::VariableShadowed { service, name },
                });
            }
        }
    }
}

/// Parses a request. With `keep_host_access`, it needs no new consent unless a service would gain access.
fn parse_keeping_access(
    project: &str,
    request: Deploy,
    snapshot: Option<&ProjectSnapshot>,
    resolution: &Resolution,
) -> Result<ValidatedDeployment, DeployError> {
    let kind = super::preview::kind_to_deploy(project, snapshot)?;
    let as_requested = ValidatedDeployment::parse_as(kind, project, &request)?;
    let Some(snapshot) = snapshot else { return Ok(as_requested) };
    if request.allow_host_access || !request.keep_host_access {
        return Ok(as_requested);
    }
    let with_access =
        ValidatedDeployment::parse_as(kind, project, &Deploy { allow_host_access: true, ..request })?;
    for service in &with_access.compose.services {
        if resolution.is_untouched(&service.name) {
            continue;
        }
        if !host_access::is_already_granted(snapshot, service) {
            return Ok(as_requested);
        }
    }
    Ok(with_access)
}

fn warn_about_overridden_variables(intent: &ProjectIntent, warnings: &mut Vec<PlanWarning>) {
    for (name, sent) in &intent.request.variables {
        if intent.project_variables.get(name).is_some_and(|stored| stored != sent) {
            warnings.push(PlanWarning::VariableOverridden { name: name.clone() });
        }
    }
}

fn warn_about_unused_variables(
    intent: &ProjectIntent,
    compose: &compose::Project,
    warnings: &mut Vec<PlanWarning>,
) {
    let request = &intent.request;
    for (name, value) in &intent.variable_changes {
        // Another variable may be what uses it.
        if intent.mentions(&format!("${{{name}")) {
            continue;
        }
        let mut builds = compose.services.iter().flat_map(|service| &service.build);
        if builds.any(|build| build.recipe.args.contains_key(name)) {
            continue;
        }
        let mut texts = request.files.iter().map(|file| &file.text).chain(request.env_files.values());
        if value.is_some() && !texts.any(|text| text.contains(name)) {
            warnings.push(PlanWarning::VariableUnused { name: name.clone() });
        }
    }
}

/// Validates `changes` and applies them.
pub(crate) fn apply_variable_changes(
    mut variables: Variables,
    changes: &VariableChanges,
) -> Result<Variables, DeployError> {
    if changes.is_empty() {
        return Ok(variables);
    }
    for (name, value) in changes {
        if !is_variable_name(name) {
            return Err(DeployError::Input(format!(
                "invalid variable name {name:?}; use up to 200 letters, digits and underscores, with no digit first"
            )));
        }
        let Some(value) = value else {
            variables.remove(name);
            continue;
        };
        if value.contains('\0') {
            return Err(DeployError::Input(format!("the value of {name} contains a NUL character")));
        }
        variables.insert(name.clone(), value.clone());
    }
    let bytes: usize = variables.iter().map(|(name, value)| name.len() + value.len()).sum();
    if variables.len() > MAX_VARIABLES || bytes > MAX_VARIABLE_BYTES {
        let text = format!("a project can have at most {MAX_VARIABLES} variables, of 1 MiB in total");
        return Err(DeployError::Input(text));
    }
    Ok(variables)
}

fn is_variable_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.len() <= 200
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
