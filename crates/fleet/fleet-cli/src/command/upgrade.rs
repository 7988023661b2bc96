//! The part of a package's plan that checks its build, and the configurations that move with it.

use std::time::{Duration, Instant};

use cli_base::failure::Failure;
use cli_base::output::{self, pluralize, sanitize};
use fleet_api::Client;
use fleet_api::assignments::{Preview, PreviewRequest};
use fleet_api::upgrades::{BuildCheck, BuildCheckResult, BuildVerdict, CarriedConfig};
use fleet_model::assignment::pairing::BuildCheckState;

use crate::args::packages::UpgradeArgs;

/// How long a plan waits for supervisors to download the build.
const CHECK_TIMEOUT: Duration = Duration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Plans a package's rollout with a check of its build, and leaves in `request` the configurations to carry.
pub(super) async fn plan(
    client: &Client,
    request: &mut PreviewRequest,
    args: &UpgradeArgs,
) -> Result<Preview, Failure> {
    request.check_build = true;
    request.configs.clone_from(&args.with);
    let preview = checked(client, request).await?;
    if !args.rename {
        return Ok(preview);
    }
    let offer = preview.build_check.as_ref().map(|check| check.offer.clone()).unwrap_or_default();
    if offer.is_empty() {
        output::note("The check found nothing to rename.");
        return Ok(preview);
    }
    request.configs = offer;
    checked(client, request).await
}

async fn checked(client: &Client, request: &PreviewRequest) -> Result<Preview, Failure> {
    let started = Instant::now();
    let mut preview = client.preview(request).await?;
    let is_pending = |preview: &Preview| preview.build_check.as_ref().is_some_and(|check| check.pending);
    if is_pending(&preview) {
        output::note("Waiting for supervisors to download and check the build.");
    }
    while is_pending(&preview) && started.elapsed() < CHECK_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        preview = client.preview(request).await?;
    }
    Ok(preview)
}

/// The lines that come before the rest of the plan, followed by a blank one. Empty if there is nothing to say.
pub(super) fn text(check: Option<&BuildCheck>, carried: &[CarriedConfig]) -> String {
    let mut lines: Vec<_> = renames(carried).map(|line| format!("Saves a revision of {line}.")).collect();
    if let Some(check) = check {
        lines.extend(check.results.iter().flat_map(result));
        lines.extend(
            renames(&check.offer)
                .map(|line| format!("Add --rename to move the build together with a revision of {line}.")),
        );
        let is_open = |it: &BuildCheckResult| is_invalid(it.with_offer.as_ref().unwrap_or(&it.verdict));
        if check.results.iter().any(is_open) {
            lines
                .push("To move a corrected revision with the build, save it and add --with NAME.".to_owned());
        }
    }
    if lines.is_empty() {
        return String::new();
    }
    lines.join("\n") + "\n\n"
}

fn is_invalid(verdict: &BuildVerdict) -> bool {
    verdict.state == BuildCheckState::Invalid.as_str()
}

fn renames(configs: &[CarriedConfig]) -> impl Iterator<Item = String> {
    configs.iter().filter(|config| !config.renames.is_empty()).map(|config| {
        let all: Vec<_> =
            config.renames.iter().map(|it| format!("{}/{} -> {}", it.section, it.from, it.to)).collect();
        sanitize(&format!("{} that has these renames: {}", config.config, all.join(", ")))
    })
}

fn result(result: &BuildCheckResult) -> Vec<String> {
    let names: Vec<_> =
        result.configs.iter().map(|it| format!("{} revision {}", it.config, it.revision)).collect();
    let names = if names.is_empty() { "the agents' own configuration".to_owned() } else { names.join(" + ") };
    let subject = format!("{} ({})", sanitize(&names), pluralize(result.agents, "agent", "agents"));
    let mut lines = verdict(&result.verdict, &subject);
    if let Some(with_offer) = &result.with_offer {
        lines.extend(verdict(with_offer, "it with the renames").into_iter().map(|line| format!("  {line}")));
    }
    lines
}

fn verdict(verdict: &BuildVerdict, subject: &str) -> Vec<String> {
    let place = verdict.agent.as_deref().map(|agent| format!(" on {}", sanitize(agent))).unwrap_or_default();
    let summary = match BuildCheckState::of(&verdict.state) {
        Some(BuildCheckState::Valid) => format!("The build accepts {subject}{place}."),
        Some(BuildCheckState::Invalid) => format!("! The build rejects {subject}{place}:"),
        Some(BuildCheckState::NotInstallable) => {
            format!("! The build cannot be installed for {subject}{place}:")
        }
        Some(BuildCheckState::Pending) => format!("Not checked in time: {subject}."),
        Some(BuildCheckState::Unchecked) | None => format!("Not checked: {subject}:"),
    };
    let detail = verdict.detail.iter().flat_map(|detail| detail.lines());
    [summary].into_iter().chain(detail.map(|line| format!("    {}", sanitize(line)))).collect()
}

#[cfg(test)]
mod tests {
    use fleet_api::assignments::RevisionRef;
    use fleet_api::upgrades::ComponentRename;

    use super::*;

    #[test]
    fn a_rejection_has_its_error_and_the_way_out() {
        let answer = |state: BuildCheckState, detail: Option<&str>| BuildVerdict {
            state: state.into(),
            agent: Some("web-1".into()),
            detail: detail.map(str::to_owned),
        };
        let rename =
            ComponentRename { section: "exporters".into(), from: "otlphttp".into(), to: "otlp_http".into() };
        let mut check = BuildCheck {
            pending: false,
            results: vec![BuildCheckResult {
                configs: vec![RevisionRef { config: "edge".into(), revision: 1 }],
                agents: 2,
                verdict: answer(BuildCheckState::Invalid, Some("unknown type")),
                with_offer: Some(answer(BuildCheckState::Valid, None)),
            }],
            offer: vec![CarriedConfig { config: "edge".into(), renames: vec![rename], ..Default::default() }],
        };
        assert_eq!(
            text(Some(&check), &[]),
            "! The build rejects edge revision 1 (2 agents) on web-1:\n    unknown type\n  \
             The build accepts it with the renames on web-1.\nAdd --rename to move the build together with a \
             revision of edge that has these renames: exporters/otlphttp -> otlp_http.\n\n"
        );
        check.results[0].with_offer = None;
        assert!(text(Some(&check), &[]).contains("--with NAME"));
        assert_eq!(text(None, &[]), "");
    }
}
