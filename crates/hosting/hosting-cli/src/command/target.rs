//! Finds the project or service that a command means. Inside a project's directory, its name is implied.

use std::path::Path;
use std::sync::OnceLock;

use cli_base::failure::{Failure, Kind};
use hosting_api::Client;

use super::optional;

/// A project, or one of its services.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) project: &'a str,
    pub(super) service: Option<&'a str>,
}

/// The project that `muster deploy` would deploy from here.
pub(super) fn local_project() -> Option<&'static str> {
    static NAME: OnceLock<Option<String>> = OnceLock::new();
    let read = || {
        let origin = bundle::Origin::Local(|_| {});
        let options = bundle::Options::default();
        let project = bundle::Project::open(&origin, Path::new("."), &options).ok()?;
        project.name().filter(|_| project.exists())
    };
    NAME.get_or_init(read).as_deref()
}

pub(super) fn project_or_local(given: Option<&str>) -> Result<&str, Failure> {
    if let Some(name) = given {
        return Ok(name);
    }
    local_project().ok_or_else(|| {
        Failure::usage("no project is given, and there is no readable Compose file, Dockerfile or app here")
            .hint("Name the project; see muster projects list.")
    })
}

/// Like [`interpret`], and says which project to name if the text is only a service's name.
pub(super) async fn resolve<'a>(client: &Client, given: Option<&'a str>) -> Result<Target<'a>, Failure> {
    let target = interpret(client, given).await?;
    if target.service.is_none() && !has_project(client, target.project).await? {
        refuse_bare_service(client, target.project).await?;
    }
    Ok(target)
}

/// A single name is a project if there is one, and otherwise a service of this directory's project.
pub(super) async fn interpret<'a>(client: &Client, given: Option<&'a str>) -> Result<Target<'a>, Failure> {
    let text = project_or_local(given)?;
    let (project, service) =
        text.split_once('/').map_or((text, None), |(project, name)| (project, Some(name)));
    if project.is_empty() || service.is_some_and(|name| name.is_empty() || name.contains('/')) {
        return Err(Failure::usage(format!("invalid target {text:?}; use PROJECT or PROJECT/SERVICE")));
    }
    if service.is_none()
        && let Some(local) = local_project().filter(|local| *local != text)
        && client.service(local, text).await.is_ok()
        && !has_project(client, text).await?
    {
        return Ok(Target { project: local, service: Some(text) });
    }
    Ok(Target { project, service })
}

/// Fails with the full names of the services that are called `name`, if there are any.
async fn refuse_bare_service(client: &Client, name: &str) -> Result<(), Failure> {
    let services = client.services(None).await?.items;
    let matches = services.iter().filter(|service| service.name == name);
    let full_names: Vec<_> = matches.take(5).map(|service| format!("{}/{name}", service.project)).collect();
    if full_names.is_empty() {
        return Ok(());
    }
    let failure = Failure::new(Kind::NotFound, format!("there is no project {name}"));
    Err(failure.hint(format!("Did you mean {}?", full_names.join(" or "))))
}

/// A project outside the caller's scope counts as absent.
pub(super) async fn has_project(client: &Client, name: &str) -> Result<bool, Failure> {
    match client.project(name).await {
        Err(error) if error.status() == Some(403) => Ok(false),
        result => Ok(optional(result)?.is_some()),
    }
}
