//! Commands for hosts and their workloads. Start with `deploy` (plan, confirmation, deployment) and `deployments`
//! (waiting for one to finish); the other modules cover one resource each.

mod availability;
mod builds;
mod deploy;
mod deployments;
mod domains;
mod hosts;
mod image_updates;
mod images;
mod ingress;
mod jobs;
mod join;
mod logs;
mod mesh;
mod projects;
mod registries;
mod scale;
mod secrets;
mod services;
mod sources;
mod streams;
mod tasks;
mod telemetry;
mod uploads;
mod volumes;

use std::time::Duration;

use api::Client;

pub(crate) use builds::builds;
pub(crate) use deploy::{adopt, deploy, diff};
pub(crate) use deployments::deployments;
pub(crate) use domains::domains;
pub(crate) use hosts::hosts;
pub(crate) use images::images;
pub(crate) use ingress::ingress;
pub(crate) use jobs::jobs;
pub(crate) use logs::logs;
pub(crate) use mesh::mesh;
pub(crate) use projects::projects;
pub(crate) use registries::registries;
pub(crate) use secrets::{read_secret, secrets};
pub(crate) use services::{ps, services};
pub(crate) use sources::sources;
pub(crate) use streams::{exec, port_forward};
pub(crate) use telemetry::telemetry;
pub(crate) use volumes::volumes;

use crate::cli::DeployWaitArgs;
use crate::failure::Failure;
use crate::output::{self, pluralize};

/// `None` for a 404.
fn optional<T>(result: Result<T, api::ClientError>) -> Result<Option<T>, api::ClientError> {
    result.map(Some).or_else(|error| if error.status() == Some(404) { Ok(None) } else { Err(error) })
}

/// How long to wait for a deployment; `None` means no waiting.
fn limit(wait_args: &DeployWaitArgs) -> Result<Option<Duration>, Failure> {
    let limit = timeout(wait_args)?.unwrap_or(Duration::from_mins(15));
    Ok((!wait_args.no_wait).then_some(limit))
}

/// The value of `--timeout`, if it was given.
fn timeout(wait_args: &DeployWaitArgs) -> Result<Option<Duration>, Failure> {
    wait_args.timeout.as_deref().map(|it| super::rollout::duration("timeout", it)).transpose()
}

/// Splits `PROJECT/NAME`.
fn split_project_name<'t>(text: &'t str, noun: &str) -> Result<(&'t str, &'t str), Failure> {
    match text.split_once('/') {
        Some((project, name)) if !project.is_empty() && !name.is_empty() && !name.contains('/') => {
            Ok((project, name))
        }
        _ => Err(Failure::usage(format!("invalid {noun} {text:?}; use PROJECT/{}", noun.to_uppercase()))),
    }
}

/// Prints once or, with `watch`, again after every change.
async fn print_or_watch(
    client: &Client,
    watch: bool,
    mut print: impl AsyncFnMut() -> Result<(), Failure>,
) -> Result<(), Failure> {
    if !watch {
        return print().await;
    }
    loop {
        // Subscribe before fetching, so that no change is missed in between.
        let mut events = client.events().await?;
        print().await?;
        while events.changed().await {
            output::line("")?;
            print().await?;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Returns the sanitised text, or a dash if it is missing or empty.
fn or_dash(text: Option<&str>) -> String {
    text.filter(|text| !text.is_empty()).map_or_else(|| "-".to_owned(), output::sanitize)
}

/// Formats name-value pairs as aligned lines.
fn key_value_lines(lines: &[(&str, String)]) -> String {
    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    lines
        .iter()
        .map(|(name, value)| format!("{name:<width$}  {value}").trim_end().to_owned())
        .collect::<Vec<_>>()
        .join("\n")
}

/// Formats a byte count with a binary unit.
pub(super) fn bytes(count: u64) -> String {
    const STEPS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match STEPS.iter().find(|(_, size)| count >= *size) {
        Some((unit, size)) => {
            let tenths = count.saturating_mul(10) / size;
            format!("{}.{} {unit}", tenths / 10, tenths % 10)
        }
        None => format!("{count} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_require_a_project_prefix() {
        assert_eq!(split_project_name("shop/web", "service"), Ok(("shop", "web")));
        for text in ["web", "/web", "shop/", "shop/web/1", ""] {
            let message = split_project_name(text, "service").unwrap_err().to_string();
            assert!(message.contains("PROJECT/SERVICE"), "{text}: {message}");
        }
    }

    #[test]
    fn formats_byte_counts() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(8 << 30), "8.0 GiB");
    }
}
