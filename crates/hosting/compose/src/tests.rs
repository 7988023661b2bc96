//! Shared helpers for the Compose parser tests in `tests/`.

use std::collections::BTreeMap;

use hosting_model::service::ContainerSpec;

use super::*;

mod apps;
mod building;
mod defined_variables;
mod examples;
mod features;
mod hostile;
mod loading;
mod merging;
mod mounting;
mod options;
mod refusals;
mod releases;
mod validation;

/// The variables, env files and profiles to parse a project with.
#[derive(Default)]
struct Fixture {
    env: BTreeMap<String, String>,
    env_files: BTreeMap<String, String>,
    profiles: Vec<String>,
}

impl Fixture {
    fn env(pairs: &[(&str, &str)]) -> Self {
        Self { env: map(pairs), ..Self::default() }
    }

    fn parse(&self, texts: &[&str]) -> Result<Project, Vec<Problem>> {
        self.with_input(texts, parse)
    }

    fn references(&self, text: &str) -> Vec<Reference> {
        self.with_input(&[text], references).unwrap_or_else(|problems| panic!("{}", lines(&problems)))
    }

    fn with_input<T>(&self, texts: &[&str], read: impl Fn(&Input<'_>) -> T) -> T {
        const NAMES: [&str; 4] = ["compose.yaml", "override.yaml", "third.yaml", "fourth.yaml"];
        let files: Vec<SourceFile<'_>> =
            NAMES.iter().zip(texts).map(|(name, text)| SourceFile { name, text }).collect();
        read(&Input {
            files: &files,
            env: &self.env,
            profiles: &self.profiles,
            project: Some("demo"),
            env_files: &self.env_files,
        })
    }
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn lines(problems: &[Problem]) -> String {
    problems.iter().map(|problem| format!("{problem}\n")).collect()
}

/// Parses a project, panicking on errors. Warnings are ignored.
fn project(texts: &[&str]) -> Project {
    Fixture::default().parse(texts).unwrap_or_else(|problems| panic!("{}", lines(&problems)))
}

/// Parses the body of a single service and returns its container.
fn container(lines: &str) -> ContainerSpec {
    service(lines).spec.container
}

fn service(lines: &str) -> Service {
    only_service(project(&[&web_file(lines)]))
}

fn only_service(project: Project) -> Service {
    assert_eq!(project.services.len(), 1);
    project.services.into_iter().next().unwrap()
}

/// Wraps a service body in a file that declares one volume, network, secret and config.
fn web_file(lines: &str) -> String {
    let body: String = lines.lines().map(|line| format!("    {line}\n")).collect();
    format!(
        "services:\n  web:\n    image: nginx\n{body}volumes:\n  data:\nnetworks:\n  back:\nsecrets:\n  key:\n    file: ./key\nconfigs:\n  conf:\n    content: x\n"
    )
}

/// Returns the diagnostics of an invalid project, one per line.
fn diagnostics(texts: &[&str]) -> String {
    match Fixture::default().parse(texts) {
        Ok(project) => panic!("accepted: {project:?}"),
        Err(problems) => lines(&problems),
    }
}

/// Returns the error messages for a service body, without file and path.
fn errors(lines: &str) -> Vec<String> {
    match Fixture::default().parse(&[&web_file(lines)]) {
        Ok(_) => Vec::new(),
        Err(problems) => {
            let errors = problems.into_iter().filter(|problem| problem.severity == Severity::Error);
            errors.map(|problem| problem.text).collect()
        }
    }
}

/// Returns the warning messages for a service body.
fn warnings(lines: &str) -> Vec<String> {
    project(&[&web_file(lines)]).warnings.into_iter().map(|problem| problem.text).collect()
}
