//! `muster configs test`: replays files through a configuration with a local Collector. It needs no server.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_config::expectations::Test;
use agent_config::layers::VARIABLES_FILE;
use agent_config::records::Telemetry;
use agent_config::replay::Input;
use agent_config::{document, yaml};
use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, pluralize, sanitize};
use model::document::tree::Node;
use serde::Serialize;

use super::files::read_all;
use super::preview::read_text;
use crate::args::samples::ConfigsTest;

const MAX_FILE_BYTES: usize = 32 << 20;
const COLLECTORS: [&str; 3] = ["otelcol-contrib", "otelcol", "otelcol-k8s"];

#[derive(Serialize)]
struct Outcome {
    test: String,
    passed: bool,
    failures: Vec<String>,
    /// What the replay cannot show.
    limits: Vec<String>,
}

pub(super) async fn test(args: ConfigsTest) -> Result<(), Failure> {
    let collector = args.collector.clone().or_else(find_collector).ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("none of {} is in PATH", COLLECTORS.join(", ")))
            .hint("Name the Collector with --collector PATH.")
    })?;
    let (config, mut outcomes) = (merged(&args.sources.files)?, Vec::new());
    supervisor::replay::check_keys(&collector, &config)
        .await
        .map_err(|reason| Failure::new(Kind::Failed, sanitize(&reason)))?;
    for path in &args.tests {
        outcomes.push(run(path, &collector, &config, args.update).await?);
    }
    let describe = |it: &Outcome| {
        let mut lines = vec![format!("{}  {}", if it.passed { "ok  " } else { "FAIL" }, sanitize(&it.test))];
        lines.extend(it.failures.iter().map(|failure| format!("      {failure}")));
        lines.extend(it.limits.iter().map(|limit| format!("      Not shown: {limit}")));
        lines.join("\n")
    };
    let failed: Vec<_> = outcomes.iter().filter(|it| !it.passed).map(|it| it.test.clone()).collect();
    let text = || Vec::from_iter(outcomes.iter().map(describe)).join("\n");
    output::value(args.output.format, &outcomes, text, || failed.clone())?;
    match failed.len() {
        0 => Ok(()),
        count => Err(Failure::new(Kind::Failed, format!("{} failed", pluralize(count, "test", "tests")))),
    }
}

fn find_collector() -> Option<PathBuf> {
    let directories: Vec<_> = std::env::split_paths(&std::env::var_os("PATH")?).collect();
    COLLECTORS
        .iter()
        .flat_map(|name| directories.iter().map(move |it| it.join(name)))
        .find(|path| path.is_file())
}

fn invalid(name: impl std::fmt::Display, reason: &str) -> Failure {
    Failure::new(Kind::Content, format!("{name}: {reason}"))
}

/// Merges the files in the order given, as a base and its layers are.
fn merged(paths: &[PathBuf]) -> Result<Arc<Node>, Failure> {
    let mut trees = Vec::new();
    for file in read_all(paths)?.into_request_files(&[], None)?.iter().filter(|it| it.name != VARIABLES_FILE)
    {
        trees.extend(yaml::parse(file.body.as_bytes()).map_err(|reason| invalid(&file.name, &reason))?);
    }
    let root = document::merge(trees).filter(|root| agent_config::collector::is_collector(root));
    root.ok_or_else(|| Failure::new(Kind::Content, "the configuration has no service.pipelines"))
}

fn read_telemetry(path: &Path) -> Result<Telemetry, Failure> {
    Telemetry::from_json(&read_text(path, MAX_FILE_BYTES)?).map_err(|reason| invalid(path.display(), &reason))
}

async fn run(path: &Path, collector: &Path, config: &Node, update: bool) -> Result<Outcome, Failure> {
    let test = Test::parse(read_text(path, MAX_FILE_BYTES)?.as_bytes());
    let test = test.map_err(|reason| invalid(path.display(), &reason))?;
    let beside = |name: &String| path.parent().unwrap_or(path).join(name);
    let telemetry =
        read_telemetry(&beside(&test.input))?.non_empty().map_err(|it| invalid(&test.input, &it))?;
    let inputs = [Input { pipeline: test.pipeline.clone(), receiver: String::new(), telemetry }];
    let name = path.display().to_string();
    let replayed = match supervisor::replay::with_collector(collector, config, &inputs).await {
        Ok(replayed) => replayed,
        Err(reason) => {
            return Ok(Outcome { test: name, passed: false, failures: vec![reason], limits: Vec::new() });
        }
    };
    let mut failures = Vec::new();
    for expected in &test.exporters {
        let Some(exported) = replayed.exporters.get(&expected.exporter) else {
            let reached = Vec::from_iter(replayed.exporters.keys().map(String::as_str));
            failures
                .push(format!("{}: the input reaches no such exporter, only {reached:?}", expected.exporter));
            continue;
        };
        let file = expected.output.as_ref().map(beside);
        if let Some(file) = file.as_ref().filter(|_| update) {
            let written = std::fs::write(file, exported.to_json());
            written.map_err(|error| {
                Failure::new(Kind::Failed, format!("cannot write {}: {error}", file.display()))
            })?;
        }
        if let Some(file) = file.as_ref().filter(|file| !file.exists()) {
            return Err(Failure::new(Kind::NotFound, format!("{} not found", file.display()))
                .hint("Write it with --update."));
        }
        let saved = file.as_deref().map(read_telemetry).transpose()?;
        let unmet = expected.failures(exported, saved.as_ref());
        failures.extend(unmet.iter().map(|failure| format!("{}: {failure}", expected.exporter)));
    }
    Ok(Outcome { test: name, passed: failures.is_empty(), failures, limits: replayed.limits })
}
