//! `muster builds`, and the builds of `muster deploy`.

use std::time::Duration;

use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::services::Deploy;

use super::tasks;
use crate::args::builds::{BuildsArgs, BuildsVerb};

/// Lists, shows, follows and cancels builds.
pub fn builds(args: BuildsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    let empty = "No builds yet. muster deploy builds the services that have build: in their Compose file.";
    match args.verb {
        BuildsVerb::List(args) => runtime.block_on(tasks::list("build", empty, &args, global)),
        BuildsVerb::Show(args) => runtime.block_on(tasks::show(&args, global)),
        BuildsVerb::Logs(args) => runtime.block_on(tasks::logs(&args, global)),
        BuildsVerb::Cancel(args) => runtime.block_on(tasks::cancel(&args, global)),
    }
}

/// Builds the images that a request lacks, with their logs on standard error, and adds the builds to the request.
pub(super) async fn build_images(
    client: &Client,
    project: &str,
    request: &mut Deploy,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    let builds = client.start_builds(project, request).await?.items;
    let hint = match builds.len() {
        1 => "Nothing was deployed.",
        _ => "Nothing was deployed. Other builds continue, and the next deployment uses them.",
    };
    let followed = builds.iter().filter(|it| it.state != "succeeded").map(async |build| {
        let (service, host) = (sanitize(&build.service), sanitize(build.host.as_deref().unwrap_or_default()));
        output::note(&format!("building {service} on {host} ({})", build.id));
        let prefix = format!("{service} | ");
        let followed = tasks::follow_with_prefix(client, &build.id, &prefix);
        let finished =
            tokio::time::timeout(timeout.unwrap_or(Duration::MAX), followed).await.map_err(|_| {
                Failure::new(Kind::TimedOut, format!("the build of {service} has not finished")).hint(
                    format!("Nothing was deployed. The build continues: muster builds show {}", build.id),
                )
            })??;
        tasks::require_success(&finished).map_err(|it| it.hint(hint))
    });
    futures_util::future::try_join_all(followed).await?;
    request.build.get_or_insert_default().ids = builds.into_iter().map(|it| it.id).collect();
    Ok(())
}
