//! `muster open`: an app's domain, or a page of the console, in the browser.

use cli_base::args::Global;
use cli_base::failure::Failure;
use cli_base::runtime::runtime;
use cli_base::{output, terminal};
use hosting_api::Client;

use super::target::{self, Target};
use crate::args::daily::OpenArgs;
use crate::client;

/// Prints the URL, and opens it if this machine has a browser.
pub fn open(args: &OpenArgs, global: &Global) -> Result<(), Failure> {
    let url = output::sanitize(&runtime()?.block_on(find_url(args, global))?);
    terminal::open_in_browser(&url);
    output::line(&url)
}

/// Says where each service of a project is reached: at its domains, or else at its published ports.
pub(super) async fn note_places(client: &Client, project: &str) {
    // The command has done its work, so an error here must not fail it.
    let (Ok(domains), Ok(services)) = tokio::join!(client.domains(), client.services(Some(project))) else {
        return;
    };
    for service in services.items {
        let own = domains.items.iter().filter(|it| it.project == project && it.service == service.name);
        let urls: Vec<String> = own.map(|domain| domain.url.clone()).collect();
        let places = if urls.is_empty() { service.addresses } else { urls };
        if !places.is_empty() {
            output::note(&output::sanitize(&format!("{} is at {}", service.name, places.join(", "))));
        }
    }
}

async fn find_url(args: &OpenArgs, global: &Global) -> Result<String, Failure> {
    let client = client(&args.connection, global)?;
    let name = match (args.target.as_deref(), target::local_project()) {
        (Some(name), _) => name,
        (None, Some(local)) if target::has_project(&client, local).await? => local,
        (None, _) => return Ok(client.base().to_owned()),
    };
    let Target { project, service } = target::resolve(&client, Some(name)).await?;
    let page = match service {
        Some(name) => format!("services/{project}/{}", client.service(project, name).await?.name),
        None => format!("projects/{}", client.project(project).await?.name),
    };
    if !args.console {
        let domains = client.domains().await?.items.into_iter();
        let own = domains.filter(|it| it.project == project && service.is_none_or(|name| it.service == name));
        match own.map(|it| it.url).filter(|url| !url.contains('*')).min_by_key(String::len) {
            Some(url) => return Ok(url),
            None => {
                output::note(&format!("{name} has no domain, so its page in the console opens."));
                note_places(&client, project).await;
            }
        }
    }
    Ok(format!("{}/{page}", client.base()))
}
