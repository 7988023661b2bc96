//! `muster images check` and `update`.

use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::image_updates::{ImageUpdate, UpdateImages};

use super::{deployments, or_dash, plans, wait_limit};
use crate::args::images::ImagesUpdate;

pub(super) async fn check(client: &Client, project: &str, format: Format) -> Result<(), Failure> {
    let list = client.check_images(project).await?;
    let outdated = list.items.iter().filter(|it| it.available.is_some());
    output::value(
        format,
        &list,
        || table(&list.items),
        || outdated.map(|it| format!("{project}/{}", it.service)).collect(),
    )?;
    ensure_checks_succeeded(&list.items)
}

pub(super) async fn update(client: &Client, args: &ImagesUpdate) -> Result<(), Failure> {
    let (project, service) =
        args.target.split_once('/').map_or((args.target.as_str(), None), |(a, b)| (a, Some(b)));
    let (limit, mut items) = (wait_limit(&args.wait_args)?, client.check_images(project).await?.items);
    items.retain(|it| service.is_none_or(|name| name == it.service));
    if items.is_empty() {
        return Err(Failure::new(
            Kind::NotFound,
            format!("{} is not running; see muster services list", sanitize(&args.target)),
        ));
    }
    ensure_checks_succeeded(&items)?;
    let mut update = UpdateImages::default();
    update.digests.extend(items.iter().filter_map(|it| Some((it.service.clone(), it.available.clone()?))));
    let change = Change::update_images(project, &update);
    if !update.digests.is_empty()
        && !plans::confirm_change(client, &change, args.confirmation, args.output.format).await?
    {
        return Ok(());
    }
    let started = client.apply(&change).await?;
    deployments::finish(client, args.output.format, started, "no image update is available", limit).await
}

fn ensure_checks_succeeded(items: &[ImageUpdate]) -> Result<(), Failure> {
    let failed =
        items.iter().find_map(|it| Some(format!("cannot check {}: {}", it.image, it.error.as_ref()?)));
    failed.map_or(Ok(()), |text| Err(Failure::new(Kind::Failed, sanitize(&text))))
}

fn table(items: &[ImageUpdate]) -> String {
    let digest = |it: &Option<String>| format!("{:.19}", or_dash(it.as_deref()));
    let rows = items.iter().map(|it| {
        vec![
            sanitize(&it.service),
            sanitize(&it.image),
            sanitize(&it.action),
            sanitize(&it.state),
            digest(&it.running),
            digest(&it.available),
        ]
    });
    output::table(&["service", "image", "action", "state", "running", "available"], rows)
}
