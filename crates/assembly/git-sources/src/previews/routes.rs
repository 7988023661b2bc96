//! The routes of /api/v1/previews.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hosting_api::services::git::SourceSettings;
use hosting_api::services::previews::{NewPreview, Preview as PreviewJson, PreviewList};
use model::Role;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::{clock, routes};
use utoipa_axum::router::OpenApiRouter;

use super::requests::has_room;
use super::{End, MAX_PROJECT_CHARS, PreviewState};
use crate::git::Git;
use crate::routes::{describe as describe_source, find as find_source};
use crate::settings::{Credentials, require, validate_and_complete};
use crate::{Sources, StoredSource};

pub(crate) fn router() -> OpenApiRouter<Sources> {
    OpenApiRouter::new().routes(routes!(list, create)).routes(routes!(reset)).routes(routes!(remove))
}

/// Lists the previews of all sources.
#[utoipa::path(get, path = "/previews", operation_id = "list_previews", tag = "sources",
    responses((status = OK, description = "The previews.", body = PreviewList)))]
async fn list(State(sources): State<Sources>, caller: Caller) -> Result<Json<PreviewList>, ApiError> {
    let mut items = Vec::new();
    for source in sources.all().await? {
        if let Some(preview) = &source.preview {
            items.push(describe(&sources, &caller, &source, preview).await?);
        }
    }
    Ok(Json(PreviewList { items }))
}

/// Starts a preview of a branch. Requires the operator role.
#[utoipa::path(post, path = "/previews", operation_id = "create_preview", tag = "sources", request_body = NewPreview,
    responses((status = CREATED, description = "The preview is being deployed.", body = PreviewJson)))]
async fn create(
    State(sources): State<Sources>,
    caller: Caller,
    Body(new): Body<NewPreview>,
) -> Result<(StatusCode, Json<PreviewJson>), ApiError> {
    caller.require(Role::Operator)?;
    let parent = find_source(&sources, &new.source).await?;
    let Some(settings) = &parent.extensions.previews else {
        return Err(ApiError::conflict(
            "that source runs no previews; turn them on with muster sources set --previews",
        ));
    };
    // Only the forge can say whether a request is from a fork.
    let text = "name a branch; pull requests get previews by themselves";
    require(!new.branch.starts_with("refs/"), "branch", text)?;
    let label = label_of(&new.branch, MAX_PROJECT_CHARS + 10 - parent.project().len());
    require_branch(&sources, &parent, &new.branch).await?;
    let settings_guard = sources.shared.settings_lock.lock().await;
    let all = sources.previews_of(&parent).await?;
    if let Some((other, _)) = all.iter().find(|(_, preview)| preview.label == label) {
        return Err(ApiError::conflict(format!("the preview {} exists", other.name)));
    }
    if !has_room(&all, settings, false) {
        return Err(ApiError::conflict(format!(
            "that source runs its {} previews; remove one",
            settings.limit
        )));
    }
    let preview =
        PreviewState { inputs: sources.preview_inputs(&parent).await?, ..PreviewState::new(&parent, label) };
    let entry = |object| caller.entry("preview.create", object);
    let name = sources.put_preview(&parent, (preview, new.branch), None, entry).await?;
    drop(settings_guard);
    Ok((StatusCode::CREATED, show(&sources, &caller, &name).await?))
}

async fn require_branch(sources: &Sources, parent: &StoredSource, branch: &str) -> Result<(), ApiError> {
    let mut settings = SourceSettings { branch: branch.to_owned(), ..parent.settings.clone() };
    validate_and_complete(&parent.name, &mut settings)?;
    let credentials = Credentials::open(&sources.sealer, parent)?.for_git(parent);
    let git = Git::new(&sources.shared.directory, &settings, &credentials).map_err(ApiError::conflict)?;
    git.head().await.map(drop).map_err(ApiError::conflict)
}

/// Part of a DNS label that no request and no stored variables can have.
fn label_of(branch: &str, max_chars: usize) -> String {
    let lowercase = branch.to_ascii_lowercase();
    let words = lowercase.split(|character: char| !character.is_ascii_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let mut label = words.join("-");
    if !label.starts_with(|first: char| first.is_ascii_lowercase()) || label.starts_with("variables") {
        label.insert(0, 'b');
    }
    label.truncate(max_chars.min(30));
    label.trim_end_matches('-').to_owned()
}

/// Deletes a preview with its data, and deploys it again. Requires the operator role.
#[utoipa::path(post, path = "/previews/{name}/reset", operation_id = "reset_preview", tag = "sources",
    params(("name" = String, Path, description = "The preview's name.")),
    responses((status = OK, description = "The reset has started.", body = PreviewJson)))]
async fn reset(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<Json<PreviewJson>, ApiError> {
    end(&sources, &caller, &name, ("preview.reset", End::Reset)).await?;
    show(&sources, &caller, &name).await
}

/// Deletes a preview with its data. A push to its pull request brings it back. Requires the operator role.
#[utoipa::path(delete, path = "/previews/{name}", operation_id = "remove_preview", tag = "sources",
    params(("name" = String, Path, description = "The preview's name.")),
    responses((status = NO_CONTENT, description = "The removal has started.")))]
async fn remove(
    State(sources): State<Sources>,
    caller: Caller,
    PathParam(name): PathParam,
) -> Result<StatusCode, ApiError> {
    end(&sources, &caller, &name, ("preview.remove", End::Removed)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn end(
    sources: &Sources,
    caller: &Caller,
    name: &str,
    (action, end): (&'static str, End),
) -> Result<(), ApiError> {
    caller.require(Role::Operator)?;
    if let Some(last @ (End::Closed | End::TurnedOff)) = find(sources, name).await?.1.end {
        return Err(ApiError::conflict(format!("{name} is being removed, because {}", last.describe())));
    }
    let entry = caller.entry(action, format!("preview/{name}"));
    sources.change_preview(name, Some(entry), |preview| preview.end = Some(end)).await
}

async fn find(sources: &Sources, name: &str) -> Result<(StoredSource, PreviewState), ApiError> {
    let found = sources.find(name).await?.and_then(|source| Some((source.clone(), source.preview?)));
    found.ok_or_else(|| ApiError::not_found(format!("there is no preview {name}; see muster previews list")))
}

async fn show(sources: &Sources, caller: &Caller, name: &str) -> Result<Json<PreviewJson>, ApiError> {
    let (source, preview) = find(sources, name).await?;
    describe(sources, caller, &source, &preview).await.map(Json)
}

async fn describe(
    sources: &Sources,
    caller: &Caller,
    source: &StoredSource,
    preview: &PreviewState,
) -> Result<PreviewJson, ApiError> {
    let parent = sources.find(&preview.parent).await?;
    let production = parent.as_ref().map_or("", StoredSource::project).to_owned();
    let missing_variables = sources.missing_preview_variables(&production).await?;
    let settings = parent.and_then(|parent| parent.extensions.previews).unwrap_or_default();
    let is_operator = caller.role() >= Role::Operator;
    Ok(PreviewJson {
        name: source.name.clone(),
        parent: preview.parent.clone(),
        production,
        request: preview.request,
        request_title: preview.link.title.clone(),
        request_url: preview.link.url.clone(),
        is_fork: preview.is_fork,
        url: sources.preview_url(source).await?,
        expires_at: clock::rfc3339(preview.expires_at(&settings)),
        ended: preview.end.map(|end| end.describe().to_owned()),
        missing_variables,
        merge_plan: if is_operator { preview.merge_plan.lines_for(source) } else { Vec::new() },
        data: sources.describe_copy(caller, &source.name, preview).await?,
        source: describe_source(sources, caller, source),
    })
}
