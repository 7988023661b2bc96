//! `muster images`: the contents of the built-in registry.

use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::confirmation::confirm_changes;
use cli_base::failure::Failure;
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::{bytes, pluralize, sanitize};
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::registry::{Image, PruneImages};

use super::or_dash;
use crate::args::images::{ImagesArgs, ImagesVerb};
use crate::client;

/// Lists, deletes and prunes images.
pub fn images(args: ImagesArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match args.verb {
            ImagesVerb::List { repository, output, connection } => {
                list(&client(&connection, global)?, repository, output.format).await
            }
            ImagesVerb::Check { project, output, connection } => {
                super::image_updates::check(&client(&connection, global)?, &project, output.format).await
            }
            ImagesVerb::Update(args) => {
                super::image_updates::update(&client(&args.connection, global)?, &args).await
            }
            ImagesVerb::Rm { image, confirmation, connection } => {
                let (client, name) = (client(&connection, global)?, sanitize(&image));
                if confirm_changes(confirmation, &format!("Delete {name} from the registry."))? {
                    client.delete_image(&image).await?;
                    output::line(&format!("image/{name} deleted"))?;
                }
                Ok(())
            }
            ImagesVerb::Prune { older_than, keep_releases, confirmation, connection } => {
                let older_than_seconds = Some(duration("older-than", &older_than)?.as_secs());
                let request = PruneImages { older_than_seconds, keep_releases, dry_run: true };
                prune(&client(&connection, global)?, request, confirmation).await
            }
        }
    })
}

async fn list(client: &Client, repository: Option<String>, format: Format) -> Result<(), Failure> {
    let mut list = client.images().await?;
    list.items.retain(|it| repository.as_ref().is_none_or(|name| *name == it.repository));
    let table = || {
        let address = sanitize(&list.address);
        if list.items.is_empty() {
            return format!("No images. Push one: docker push {address}/NAME:TAG");
        }
        let table = output::table(
            &["repository", "tags", "digest", "size", "pushed", "releases"],
            list.items.iter().map(row),
        );
        format!("{table}\n\n{} in use at {address}", bytes(list.size_bytes))
    };
    let names = || list.items.iter().map(|it| format!("{}@{}", it.repository, it.digest)).collect();
    output::value(format, &list, table, names)
}

fn row(image: &Image) -> Vec<String> {
    vec![
        sanitize(&image.repository),
        or_dash(Some(&image.tags.join(","))),
        format!("{:.19}", sanitize(&image.digest)),
        bytes(image.size_bytes),
        sanitize(&image.pushed_at),
        or_dash(Some(&image.releases.join(","))),
    ]
}

async fn prune(client: &Client, request: PruneImages, confirmation: ConfirmFlags) -> Result<(), Failure> {
    let plan = client.prune_images(&request).await?;
    if plan.manifests.is_empty() && plan.freed_bytes == 0 {
        return output::line("Nothing to prune.");
    }
    let mut lines = vec![format!(
        "Delete {} and free {}.",
        pluralize(plan.manifests.len(), "manifest", "manifests"),
        bytes(plan.freed_bytes)
    )];
    lines.extend(plan.manifests.iter().map(|it| format!("  {}", sanitize(it))));
    if request.keep_releases.is_some() {
        lines.push("A release whose image is deleted cannot be rolled back to.".to_owned());
    }
    if confirm_changes(confirmation, &lines.join("\n"))? {
        let done = client.prune_images(&PruneImages { dry_run: false, ..request }).await?;
        output::line(&format!(
            "{} deleted, {} freed",
            pluralize(done.manifests.len(), "manifest", "manifests"),
            bytes(done.freed_bytes)
        ))?;
    }
    Ok(())
}
