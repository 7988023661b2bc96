//! Small JavaScript repositories for tests.

use serde_json::{Map, Value, json};

use crate::testing::{try_detect, web};
use crate::{Proposal, Stop};

pub(crate) type Files<'a> = &'a [(&'a str, &'a str)];

/// A package with dependencies such as `next@15 react`, scripts, and more files.
pub(crate) fn detect(dependencies: &str, scripts: Files<'_>, files: Files<'_>) -> Result<Proposal, Stop> {
    let dependency = |word: &str| {
        let (name, major) = word.rsplit_once('@').filter(|(name, _)| !name.is_empty()).unwrap_or((word, "7"));
        (name.to_owned(), json!(format!("^{major}.0.0")))
    };
    let dependencies: Map<String, Value> = dependencies.split_whitespace().map(dependency).collect();
    let scripts: Map<String, Value> =
        scripts.iter().map(|(name, line)| ((*name).into(), json!(line))).collect();
    let manifest = json!({"dependencies": dependencies, "scripts": scripts}).to_string();
    try_detect(&[&[("package.json", manifest.as_str())], files].concat())
}

/// The result in one line: `serves OUTPUTS at ROOT`, with `, else PAGE` for a single-page app, `runs COMMAND`, with
/// `, alone` if the image has no `node_modules`, or `stops: MESSAGE`.
pub(crate) fn outcome(result: &Result<Proposal, Stop>) -> String {
    let proposal = match result {
        Ok(proposal) => proposal,
        Err(stop) => return format!("stops: {stop}"),
    };
    let stage = last_stage(proposal);
    let copy = stage.lines().rfind(|line| line.starts_with("COPY")).unwrap();
    let [.., source, destination] = copy.split(' ').collect::<Vec<_>>()[..] else { panic!("{copy}") };
    if !stage.starts_with("nginx:") {
        let is_alone = stage.matches("\nCOPY").count() == 1 && source != "/app";
        return format!("runs {}{}", web(proposal), if is_alone { ", alone" } else { "" });
    }
    let outputs = match proposal.dockerfile.lines().find(|line| line.contains("the build wrote no")) {
        Some(line) => serde_json::from_str::<Vec<String>>(&line["RUN ".len()..]).unwrap()[6..].join(" "),
        None => source.to_owned(),
    };
    let fallback = stage.split_once("$uri/index.html ").and_then(|(_, rest)| rest.split(' ').next());
    let fallback = fallback.map(|page| format!(", else {page}")).unwrap_or_default();
    format!("serves {outputs} at {}/{fallback}", destination.strip_prefix("/srv/site").unwrap())
}

/// The image's own instructions, from the name of its base on.
pub(crate) fn last_stage(proposal: &Proposal) -> &str {
    proposal.dockerfile.rsplit_once("FROM ").unwrap().1
}

/// A stop's expected text is a part of its message.
#[track_caller]
pub(crate) fn assert_outcome(result: &Result<Proposal, Stop>, expected: &str) {
    let actual = outcome(result);
    match expected.strip_prefix("stops: ") {
        Some(part) => assert!(result.is_err() && actual.contains(part), "{actual}, not {expected}"),
        None => assert_eq!(actual, expected),
    }
}
