//! Parses a project: its top-level sections, its name and its enabled services.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use hosting_model::service::{Rehearse, TelemetryRole, is_name};

use super::environment::EnvFiles;
use super::problem::Problems;
use super::service::{Context, ParsedService, check_name, service, unsupported};
use super::variables::Resolver;
use super::walk::{Cursor, quoted};
use super::{Build, Input, MAX_SERVICES, Project, build, check, files, keys, networks, read};

/// The top-level sections of a file.
#[derive(Default)]
struct Sections {
    name: Option<Cursor>,
    services: Option<Cursor>,
    networks: Option<Cursor>,
    volumes: Option<Cursor>,
    secrets: Option<Cursor>,
    configs: Option<Cursor>,
}

/// Parses a project. Problems may have been reported even if it returns `Some`.
pub(super) fn project(
    input: &Input<'_>,
    env_files: &EnvFiles<'_>,
    problems: &mut Problems<'_>,
) -> Option<Project> {
    let resolver = match env_files {
        EnvFiles::Provided(_) => Resolver::new(input),
        EnvFiles::Recording(_) => Resolver::provisional(input),
    };
    resolved(&Input { env: &resolver, ..*input }, env_files, problems)
}

/// Like [`project`], for an input whose variables include those that Muster defines.
pub(super) fn resolved(
    input: &Input<'_>,
    env_files: &EnvFiles<'_>,
    problems: &mut Problems<'_>,
) -> Option<Project> {
    let root = read::tree(input, problems)?;
    let extension = root.get("x-muster");
    let allow_host_paths = crate::muster::allows_host_paths(extension.as_ref(), problems);
    let env_bytes = Cell::new(0);
    let predefined = read::predefined(input);
    let env = super::Fallback(&predefined, input.env);
    let context = Context { env: &env, env_files, allow_host_paths, env_bytes: &env_bytes };
    let sections = sections(&root, problems);
    let name = project_name(input, sections.name.as_ref(), problems);
    let mut services = services(input, sections.services.as_ref(), &context, problems);
    let entries_of = |cursor: Option<&Cursor>, problems: &mut Problems<'_>| {
        cursor.map(|cursor| cursor.entries(problems)).unwrap_or_default()
    };
    let mut declarations = check::Declarations::default();
    for (name, cursor) in entries_of(sections.networks.as_ref(), problems) {
        declarations.networks.insert(name.clone(), networks::network(&name, &cursor, problems));
    }
    for (name, cursor) in entries_of(sections.volumes.as_ref(), problems) {
        declarations.volumes.insert(name.clone(), files::volume(&name, &cursor, &context, problems));
    }
    for (name, cursor) in entries_of(sections.secrets.as_ref(), problems) {
        declarations.secrets.insert(name.clone(), files::secret(&name, &cursor, problems));
    }
    for (name, cursor) in entries_of(sections.configs.as_ref(), problems) {
        declarations.configs.insert(name.clone(), files::config(&name, &cursor, &context, problems));
    }
    super::link::services(name.as_deref().unwrap_or_default(), &mut services, &mut declarations, problems);
    let mut project = check::project(name?, services, declarations, problems)?;
    project.builder = build::builder(extension.and_then(|extension| extension.get("build")), problems);
    let telemetry = crate::muster::flag(&root, "telemetry", problems).unwrap_or(false);
    let rehearse = crate::muster::rehearse(&root, Rehearse::Required, problems).unwrap_or_default();
    for service in &mut project.services {
        let cursor = sections.services.as_ref()?.get(&service.name)?;
        service.spec.rehearse =
            crate::muster::rehearse(&cursor, Rehearse::Skip, problems).unwrap_or(rehearse);
        service.spec.container.telemetry = crate::muster::flag(&cursor, "telemetry", problems)
            .unwrap_or(telemetry)
            .then_some(TelemetryRole::Source);
        let reads_stand_in = service.spec.container.env.remove(crate::app::STAND_IN_MARKER).is_some();
        service.project_variables =
            crate::muster::flag(&cursor, "project_variables", problems).unwrap_or(reads_stand_in);
        service.build = build::read(&cursor, sections.secrets.as_ref(), &context, problems);
        let default_name = format!("{}-{}", project.name, service.name).to_ascii_lowercase().parse();
        if let (Some(Build { has_image: false, .. }), Ok(image)) = (&service.build, default_name) {
            service.spec.container.image = image;
        }
    }
    Some(project)
}

fn sections(root: &Cursor, problems: &mut Problems<'_>) -> Sections {
    const KNOWN_KEYS: [&str; 7] =
        ["name", "services", "networks", "volumes", "secrets", "configs", "x-muster"];
    let mut sections = Sections::default();
    for (key, cursor) in root.entries(problems) {
        match key.as_str() {
            "name" => sections.name = Some(cursor),
            "services" => sections.services = Some(cursor),
            "networks" => sections.networks = Some(cursor),
            "volumes" => sections.volumes = Some(cursor),
            "secrets" => sections.secrets = Some(cursor),
            "configs" => sections.configs = Some(cursor),
            "x-muster" => crate::muster::check_top_level(&cursor, problems),
            _ => unsupported(&cursor, &key, keys::TOP, &KNOWN_KEYS, problems),
        }
    }
    sections
}

fn project_name(input: &Input<'_>, cursor: Option<&Cursor>, problems: &mut Problems<'_>) -> Option<String> {
    if let Some(name) = input.project {
        if !is_name(name) {
            problems.project_error(invalid_name_message(name));
        }
        return Some(name.to_owned());
    }
    let Some(cursor) = cursor.filter(|cursor| !cursor.is_null()) else {
        problems.project_error("the project has no name; write name: at the top of the file");
        return None;
    };
    let raw_name = cursor.text(problems)?;
    let name = super::declared_name(input).filter(|name| is_name(name));
    if name.is_none() {
        problems.error(cursor, invalid_name_message(&raw_name));
    }
    name
}

/// Parses the services. Those disabled by their profiles are `None`.
fn services(
    input: &Input<'_>,
    cursor: Option<&Cursor>,
    context: &Context<'_>,
    problems: &mut Problems<'_>,
) -> BTreeMap<String, Option<ParsedService>> {
    let entries = cursor.map(|cursor| cursor.entries(problems)).unwrap_or_default();
    if entries.is_empty() && !problems.has_errors() {
        problems.project_error("the files have no services");
    }
    let mut services = BTreeMap::new();
    if entries.len() > MAX_SERVICES {
        problems
            .project_error(format!("a project has at most {MAX_SERVICES} services, not {}", entries.len()));
        return services;
    }
    let mut profiles = BTreeSet::new();
    for (name, cursor) in entries {
        check_name(&name, &cursor, problems);
        let declared = service_profiles(&cursor, problems);
        let parsed =
            is_enabled(&declared, input.profiles).then(|| service(&name, &cursor, context, problems));
        services.insert(name, parsed.flatten());
        profiles.extend(declared);
    }
    check_profiles_exist(input.profiles, &profiles, problems);
    let all_disabled = !services.is_empty() && services.values().all(Option::is_none);
    if let Some(cursor) = cursor.filter(|_| all_disabled && !problems.has_errors()) {
        let names: Vec<_> = profiles.iter().map(|name| quoted(name)).collect();
        let text = format!("every service has a profile; enable one with --profile: {}", names.join(", "));
        problems.error(cursor, text);
    }
    services
}

/// Returns the profiles that the services declare, ignoring errors.
pub(super) fn profiles(input: &Input<'_>) -> BTreeSet<String> {
    let mut problems = Problems::new(input.files);
    let resolver = Resolver::provisional(input);
    let root = read::tree(&Input { env: &resolver, ..*input }, &mut problems);
    let services = root.and_then(|root| root.get("services"));
    let entries = services.map(|cursor| cursor.entries(&mut problems)).unwrap_or_default();
    entries.iter().flat_map(|(_, cursor)| service_profiles(cursor, &mut problems)).collect()
}

fn service_profiles(cursor: &Cursor, problems: &mut Problems<'_>) -> Vec<String> {
    let declared = cursor.get("profiles").map(|cursor| cursor.one_or_many(problems)).unwrap_or_default();
    declared.iter().filter_map(|item| item.text(problems)).collect()
}

fn is_enabled(declared: &[String], active: &[String]) -> bool {
    // In Compose, selecting no profile selects the empty profile.
    declared.is_empty()
        || (active.is_empty() && declared.iter().any(String::is_empty))
        || declared.iter().any(|profile| active.iter().any(|enabled| enabled == profile || enabled == "*"))
}

/// Rejects profiles that no service declares, which would otherwise silently enable nothing.
fn check_profiles_exist(active: &[String], known: &BTreeSet<String>, problems: &mut Problems<'_>) {
    let is_optional = |profile: &str| ["*", crate::PREVIEW_PROFILE].contains(&profile);
    for profile in active.iter().filter(|profile| !is_optional(profile) && !known.contains(*profile)) {
        let available = match known.is_empty() {
            true => "no profiles are defined".to_owned(),
            false => {
                let names: Vec<_> = known.iter().map(|name| quoted(name)).collect();
                format!("available: {}", names.join(", "))
            }
        };
        problems.project_error(format!("no service has the profile {}; {available}", quoted(profile)));
    }
}

fn invalid_name_message(name: &str) -> String {
    let rule = "lowercase letters, digits, - and _, starting with a letter or digit";
    format!("invalid project name {}; use up to {} {rule}", quoted(name), hosting_model::service::MAX_NAME)
}
