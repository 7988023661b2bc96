//! `POST /api/v1/projects`: a project with its variables, its site's password, and its first deployment or Git source.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode};
use hosting::editable::{DEPLOY, SET_SECRET, SET_SOURCE};
use hosting_api::services::apps::{CreatedProject, NewProject};
use hosting_model::database::AppDatabase;
use model::Role;
use model::scope::{owning_project, preview_variables};
use serde_json::{Value, json};
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::HugeBody;
use store::StoreError;

use super::{Forms, StepError, site_password};

/// Creates a project, and deploys it or follows its repository. A refusal leaves nothing, and a name in use returns 412.
/// Requires the operator role, and for a repository an administrator's session.
#[utoipa::path(post, path = "/projects", operation_id = "create_project", tag = "services", request_body = NewProject,
    responses((status = CREATED, description = "The project's deployment or source.", body = CreatedProject)))]
pub(super) async fn create(
    State(forms): State<Forms>,
    caller: Caller,
    HugeBody(mut new): HugeBody<NewProject>,
) -> Result<(StatusCode, Json<CreatedProject>), StepError> {
    check(&caller, &new)?;
    let name = new.name.clone();
    let _sources = forms.preconditions.lock(SET_SOURCE, "").await;
    let _project = forms.preconditions.lock(DEPLOY, &name).await;
    // A refusal removes the project, which must not take along a secret that someone has set meanwhile.
    let _secrets = forms.preconditions.lock(SET_SECRET, &name).await;
    // Variables that the request does not have would be deployed with it. A database's password and a generated value
    // must stay, because a volume may have been set up with them.
    let kept = variable_names(&forms, &name).await?;
    let is_generated = |name: &String| {
        name.starts_with(compose::variables::GENERATED_PREFIX)
            || AppDatabase::all().any(|database| database.password_variable() == *name)
    };
    if is_in_use(&forms, &name).await? || !kept.iter().all(is_generated) {
        return Err(ApiError::exists("name", "project or Git source").into());
    }
    new.variables.retain(|name, _| !kept.contains(name));
    let existed = forms.hosting.store.project(name.as_str()).await?.is_some();

    let old_rules = match &new.login {
        Some(login) => Some(site_password::set(&forms, &caller, login).await?),
        None => None,
    };
    let created = start(&forms, &caller, new).await;
    // A step that timed out may have taken effect.
    if created.is_err() && !is_in_use(&forms, &name).await? {
        undo_project(&forms, &caller, &name, existed.then_some(kept)).await?;
        if let Some(old) = old_rules {
            site_password::restore(&forms, &caller, old).await?;
        }
    }
    Ok((StatusCode::CREATED, Json(created?)))
}

fn check(caller: &Caller, new: &NewProject) -> Result<(), ApiError> {
    let invalid = |field: &str, detail: &str| ApiError::unprocessable(Some(field.to_owned()), detail);
    caller.require(Role::Operator)?;
    hosting::services::project_name(&new.name).map_err(|error| invalid("name", error.detail()))?;
    hosting::context::scope::require_project(caller, &new.name)?;
    if new.name == preview_variables(owning_project(&new.name)) {
        return Err(invalid("name", "that name is reserved for the variables of previews"));
    }
    if new.deploy.is_some() == new.source.is_some() {
        return Err(invalid("deploy", "give either deploy or source"));
    }
    if new.source.is_some() {
        caller.require(Role::Admin)?;
        caller.require_session()?;
    }
    Ok(())
}

async fn is_in_use(forms: &Forms, name: &str) -> Result<bool, StoreError> {
    let store = &forms.hosting.store;
    if store.project(name).await?.is_some_and(|snapshot| !snapshot.services.is_empty()) {
        return Ok(true);
    }
    if store.git_source_of(name).await?.is_some() {
        return Ok(true);
    }
    Ok(!store.git_sources(Some(name.to_owned())).await?.is_empty())
}

async fn variable_names(forms: &Forms, project: &str) -> Result<BTreeSet<String>, StoreError> {
    let variables = forms.hosting.store.project_variables(project.to_owned()).await?;
    Ok(variables.into_iter().map(|variable| variable.name).collect())
}

async fn start(forms: &Forms, caller: &Caller, new: NewProject) -> Result<CreatedProject, StepError> {
    let NewProject { name, variables, deploy, source, login: _ } = new;
    // A scoped caller may set them here: the project has no Git source, and its deployment checks them.
    if !variables.is_empty() {
        let path = format!("/projects/{name}/variables");
        forms.call::<Value>(caller, Method::PATCH, &path, json!({ "variables": variables })).await?;
    }
    let Some(mut source) = source else {
        let path = format!("/projects/{name}/deployments");
        let deployment = forms.call(caller, Method::POST, &path, json!(deploy)).await?;
        return Ok(CreatedProject { deployment, source: None });
    };
    source.settings.project = Some(name.clone());
    let source = forms.call(caller, Method::PUT, &format!("/sources/{name}"), json!(source)).await?;
    Ok(CreatedProject { deployment: None, source })
}

/// `kept` has the variables of a project that existed before the request.
async fn undo_project(
    forms: &Forms,
    caller: &Caller,
    name: &str,
    kept: Option<BTreeSet<String>>,
) -> Result<(), StoreError> {
    let hosting = &forms.hosting;
    let Some(snapshot) = hosting.store.project(name).await? else { return Ok(()) };
    let object = format!("project/{name}");
    let Some(kept) = kept else {
        return hosting
            .services
            .remove_if_empty(&snapshot, false, caller.entry("project.remove", object))
            .await;
    };
    let stored = variable_names(forms, name).await?;
    let removals = stored.difference(&kept).map(|added| (added.clone(), None)).collect();
    let entry = caller.entry("project.set-variables", object);
    hosting.store.change_project_variables(snapshot.project.id.clone(), removals, entry).await
}
