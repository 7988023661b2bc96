//! Writes the Compose files of a new app, and generates the passwords of its databases. Git sources use the same
//! settings and passwords.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use compose::app::{BuildSettings, GENERATED_FILE, OVERRIDE_FILE, Purpose, Record, Settings, defines};
use host_proto::id::ProjectId;
use hosting_api::services::apps::{Added, Additions, App, AppFiles, NewApp};
use hosting_api::services::{Deploy, TextFile};
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_core::services::deploy::{ValidatedDeployment, current_request, origin};
use hosting_model::ImageRef;
use hosting_model::database::AppDatabase;
use hosting_model::service::ServiceSpec;
use hosting_store::Store;
use model::Role;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{LargeBody, PathParam};

use super::projects::project_name;
use crate::context::Context;

/// Validates an app.
pub fn settings(app: &App, volumes: &[String]) -> Result<Settings, String> {
    let App {
        service,
        port,
        domain,
        databases,
        backup_target,
        database_clients,
        runtime_version,
        build_command,
        start_command,
    } = app.clone();
    let build = BuildSettings { directory: None, runtime_version, build_command, start_command };
    let mut settings =
        Settings { service, port, domain, backup_target, database_clients, build, ..Settings::default() };
    settings.volumes = volumes.iter().map(|path| path.strip_suffix('/').unwrap_or(path).to_owned()).collect();
    settings.volumes.dedup();
    databases.iter().try_for_each(|database| settings.add_database(database))?;
    settings.validate().map(|()| settings)
}

/// A password for each database that has none. One that is set stays, because a volume may have been set up with it.
async fn new_passwords(
    store: &Store,
    project: &str,
    settings: &Settings,
) -> Result<BTreeMap<String, String>, ApiError> {
    let stored = store.project_variables(project.to_owned()).await?;
    let names = settings.databases.iter().map(|database| database.password_variable());
    let mut passwords = BTreeMap::new();
    for name in names.filter(|name| !stored.iter().any(|variable| variable.name == *name)) {
        let bytes = server_base::random::bytes::<24>().map_err(|error| ApiError::internal(&error))?;
        passwords.insert(name, hex::encode(bytes));
    }
    Ok(passwords)
}

/// Gives each database a password, and stores it as a project variable.
pub async fn generate_passwords(
    store: &Store,
    caller: &Caller,
    project: &str,
    settings: &Settings,
) -> Result<(), ApiError> {
    let passwords = new_passwords(store, project, settings).await?;
    let changes: BTreeMap<_, _> = passwords.into_iter().map(|(name, value)| (name, Some(value))).collect();
    if changes.is_empty() {
        return Ok(());
    }
    let now = clock::now();
    let id = ProjectId::generate(unsigned_millis(now), random()?);
    let id = store.reserve_project(id, project.to_owned(), now).await?;
    let entry = caller.entry("project.set-variables", format!("project/{project}"));
    Ok(store.change_project_variables(id, changes, entry).await?)
}

/// Refuses additions that the stored files have already, although a rollback has taken them away. They would change nothing.
pub async fn require_not_rolled_back(
    store: &Store,
    project: &str,
    additions: &Additions,
) -> Result<(), ApiError> {
    let Some(snapshot) = store.project(project).await? else { return Ok(()) };
    let overrides = origin(store, &snapshot).await?.overrides;
    if overrides.is_empty() {
        return Ok(());
    }
    let written = ValidatedDeployment::parse(project, &current_request(store, project).await?)?.compose;
    for entry in overrides {
        let Some(service) = written.services.iter().find(|service| service.name == entry.service) else {
            continue;
        };
        let running = snapshot.service(&service.name).and_then(|known| snapshot.desired(known).release);
        let mounts = |spec: &ServiceSpec, path: &str| {
            spec.container.mounts.iter().any(|mount| mount.target == path.trim_end_matches('/'))
        };
        let is_meant = additions.service.as_ref().is_none_or(|name| *name == service.name);
        let missing = match running {
            Some(running) => additions
                .volumes
                .iter()
                .find(|path| is_meant && mounts(&service.spec, path) && !mounts(&running.spec, path)),
            None => additions.databases.iter().find(|database| **database == service.name),
        };
        if let Some(missing) = missing {
            return Err(ApiError::conflict(format!(
                "the files have {missing} already, but {}; deploy corrected files, or run muster projects redeploy \
                 {project} --reset",
                entry.text
            )));
        }
    }
    Ok(())
}

/// A project's stored files with more databases and volumes. It stores nothing: their redeployment makes the passwords.
pub async fn files_with(store: &Store, project: &str, additions: Additions) -> Result<Added, ApiError> {
    let invalid = |text: String| ApiError::unprocessable(None, text);
    let Additions { service, databases, volumes } = additions;
    let mut settings = settings(&App { service, databases, ..App::default() }, &volumes).map_err(invalid)?;
    let request = current_request(store, project).await?;
    let mentions = |text: &str| request.files.iter().any(|file| file.text.contains(text));
    let mut together = settings.clone();
    together.databases.extend(
        AppDatabase::all().filter(|it| mentions(&it.connection()) && !settings.databases.contains(it)),
    );
    together.validate().map_err(invalid)?;
    // The databases that Muster has added before, and that the named service is to reach too.
    let is_defined = |database| request.files.iter().any(|file| defines(&file.text, database));
    let names_nothing = settings.databases.is_empty() && settings.volumes.is_empty();
    let is_asked = |database: &AppDatabase| names_nothing || settings.databases.contains(database);
    let mut existing = Vec::from_iter(AppDatabase::all().filter(|it| is_defined(*it)).filter(is_asked));
    if settings.service.is_none() {
        existing.clear();
    }
    if names_nothing && existing.is_empty() {
        return Err(invalid(format!("no database was added to {project}; name one")));
    }
    settings.databases.retain(|database| !existing.contains(database));
    let generated =
        with_input(project, &request, &request.profiles, |input| settings.override_file(input, |_| None));
    let generated = generated.map_err(invalid)?;
    let mut texts = vec![generated.text];
    if !existing.is_empty() {
        // A service that seeds previews is in a profile that production lacks.
        let mut profiles = request.profiles.clone();
        profiles.push(compose::PREVIEW_PROFILE.to_owned());
        let client = with_input(project, &request, &profiles, |input| settings.client_file(input, &existing));
        texts.push(client.map_err(invalid)?.text);
    }
    let mut files = with_connected_workers(request, &settings.databases).map_err(invalid)?;
    texts.retain(|text| !text.is_empty());
    files.extend(texts.into_iter().map(|text| TextFile { name: OVERRIDE_FILE.to_owned(), text }));
    Ok(Added { source: None, files, warnings: generated.warnings })
}

fn with_input<T>(
    project: &str,
    request: &Deploy,
    profiles: &[String],
    callback: impl FnOnce(&compose::Input<'_>) -> T,
) -> T {
    let files: Vec<_> =
        request.files.iter().map(|file| compose::SourceFile { name: &file.name, text: &file.text }).collect();
    callback(&compose::Input {
        files: &files,
        env: &request.variables,
        profiles,
        project: Some(project),
        env_files: &request.env_files,
    })
}

/// The request's files, in which the workers of a proposed app get the URLs of these new databases. An override file that
/// named them would not outlast their removal.
fn with_connected_workers(request: Deploy, databases: &[AppDatabase]) -> Result<Vec<TextFile>, String> {
    let mut files = request.files;
    let domain = files.iter().find_map(|file| compose::app::added_domain(&file.name, &file.text));
    let generated = files.iter_mut().find(|file| file.name == GENERATED_FILE);
    let (Some(file), Some(record)) = (generated, &request.proposal) else { return Ok(files) };
    let mut proposed = Record::parse(record)?.proposed;
    let new: Vec<&AppDatabase> = databases.iter().filter(|it| !defines(&file.text, **it)).collect();
    if new.is_empty() || proposed.app.workers.is_empty() {
        return Ok(files);
    }
    // The record knows only those that were added before its deployment.
    let earlier =
        AppDatabase::all().filter(|it| file.text.contains(&it.connection()) && !defines(&file.text, *it));
    proposed.added.extend(earlier.chain(new.into_iter().copied()).map(|database| database.name().to_owned()));
    let settings = Settings { domain, ..Settings::default() };
    file.text = settings.proposed_file(&proposed, Purpose::Deployment)?.text;
    Ok(files)
}

/// Returns the Compose files for an image, or adds to given ones, and stores the passwords of new databases as project
/// variables, unless it is a dry run. It deploys nothing. Requires the operator role.
#[utoipa::path(post, path = "/projects/{project}/app-files", operation_id = "write_app_files", tag = "services",
    request_body = NewApp,
    params(("project" = String, Path, description = "The project's name; it need not be deployed yet.")),
    responses((status = OK, description = "The files.", body = AppFiles)))]
pub(super) async fn write(
    State(context): State<Context>,
    caller: Caller,
    PathParam(project): PathParam,
    LargeBody(body): LargeBody<NewApp>,
) -> Result<Json<AppFiles>, ApiError> {
    caller.require(Role::Operator)?;
    let project = project_name(&project)?;
    let invalid = |field: &str, text: String| ApiError::unprocessable(Some(field.to_owned()), text);
    let settings = settings(&body.app, &[]).map_err(|error| invalid("app", error))?;
    let mut variables = context.services.variables_after(&project, &BTreeMap::new()).await?;
    variables.extend(body.variables);
    let mut files = body.files;
    let (name, generated) = match body.image {
        Some(image) if files.is_empty() => {
            let image =
                image.trim().parse::<ImageRef>().map_err(|error| invalid("image", error.to_string()))?;
            ("compose.yaml", settings.image_file(&image))
        }
        None if !files.is_empty() => {
            let sources: Vec<_> =
                files.iter().map(|file| compose::SourceFile { name: &file.name, text: &file.text }).collect();
            let input = compose::Input {
                files: &sources,
                env: &variables,
                profiles: &[],
                project: Some(&project),
                env_files: &BTreeMap::<String, String>::new(),
            };
            (
                OVERRIDE_FILE,
                settings.override_file(&input, |_| None).map_err(|error| invalid("files", error))?,
            )
        }
        _ => return Err(invalid("image", "give either image or files".to_owned())),
    };
    if !generated.text.is_empty() {
        files.push(TextFile { name: name.to_owned(), text: generated.text });
    }
    if body.dry_run {
        let passwords = new_passwords(&context.store, &project, &settings).await?;
        return Ok(Json(AppFiles { files, warnings: generated.warnings, passwords }));
    }
    generate_passwords(&context.store, &caller, &project, &settings).await?;
    context.hub.projects_changed([project]);
    Ok(Json(AppFiles { files, warnings: generated.warnings, passwords: BTreeMap::new() }))
}
