//! Differential tests of the Compose loader against `docker-compose config`, which `tools/bootstrap e2e` installs.
//! `COMPOSE_BIN` names another binary, and `COMPOSE_SEEDS` sets the number of generated projects.

mod generate;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Stdio};

use compose::{Input, Problem, Project, SourceFile};
use hosting_model::service::ServiceSpec;
use serde_json::{Value, json};

type Files = BTreeMap<String, String>;

const SHELL_ENV: [(&str, &str); 3] = [("SET", "value"), ("EMPTY", ""), ("HOME", "/nonexistent")];
const COMPOSE_FILES: [&str; 2] = ["compose.yaml", "override.yaml"];

fn directory(files: &Files) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = directory.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    directory
}

/// The canonical project according to Docker Compose, or its error.
fn config(directory: &Path, args: &[&str], env: &[(&str, &str)]) -> Result<Value, String> {
    let installed = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../interop/.cache/tools/bin/docker-compose");
    let mut command = Command::new(std::env::var_os("COMPOSE_BIN").unwrap_or_else(|| installed.into()));
    command.current_dir(directory).env_clear().envs(env.iter().copied()).stdin(Stdio::null());
    let output = command.args(args).args(["config", "--format", "json"]).output();
    let output = output.expect("cannot run Docker Compose; run `tools/bootstrap e2e` or set COMPOSE_BIN");
    let text = String::from_utf8_lossy(&output.stdout)
        .replace(directory.canonicalize().unwrap().to_str().unwrap(), ".");
    serde_json::from_str(&text).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
}

fn load_with_docker_compose(files: &Files) -> Result<Value, String> {
    let names = COMPOSE_FILES.into_iter().filter(|name| files.contains_key(*name));
    config(directory(files).path(), &names.flat_map(|name| ["-f", name]).collect::<Vec<_>>(), &SHELL_ENV)
}

fn load_with_muster(files: &Files) -> Result<Project, Vec<Problem>> {
    let loaded: Vec<_> =
        COMPOSE_FILES.iter().filter_map(|name| Some(SourceFile { name, text: files.get(*name)? })).collect();
    let env = Files::from(SHELL_ENV.map(|(name, value)| (name.to_owned(), value.to_owned())));
    compose::parse(&Input { files: &loaded, env: &env, profiles: &[], project: None, env_files: files })
}

fn single_file(text: String) -> Files {
    Files::from([(COMPOSE_FILES[0].to_owned(), text)])
}

fn service(line: &str) -> Files {
    single_file(format!("name: shop\nservices:\n  web:\n    image: app\n    {line}\n"))
}

/// Compares a service with Docker Compose's output directly, without parsing that output with Muster's loader.
fn assert_same_values(spec: &ServiceSpec, canonical: &Value, context: &str) {
    let canonical: Value = serde_json::from_str(&canonical.to_string().replace("$$", "$")).unwrap();
    let container = &spec.container;
    for (key, actual) in [("environment", &container.env), ("labels", &container.labels)] {
        let pairs = canonical[key].as_object().into_iter().flatten();
        let expected: Files =
            pairs.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect();
        assert_eq!(*actual, expected, "{key} of {context}");
    }
    for (key, actual) in [
        ("command", json!(container.command)),
        ("entrypoint", json!(container.entrypoint)),
        ("user", json!(container.user)),
        ("mem_limit", json!(container.resources.memory_bytes.map(|bytes| bytes.to_string()))),
        ("shm_size", json!(container.resources.shm_bytes.map(|bytes| bytes.to_string()))),
    ] {
        assert_eq!(actual, canonical[key], "{key} of {context}");
    }
    let ports = canonical["ports"].as_array().into_iter().flatten();
    let expected: BTreeSet<_> = ports
        .map(|it| {
            format!(
                "{}:{}/{}",
                it["published"].as_str().unwrap_or("0"),
                it["target"],
                it["protocol"].as_str().unwrap()
            )
        })
        .collect();
    let actual: BTreeSet<_> =
        spec.ports.iter().map(|it| format!("{}:{}/{}", it.host, it.container, it.protocol)).collect();
    assert_eq!(actual, expected, "ports of {context}");
}

#[test]
#[ignore = "needs Docker Compose"]
fn generated_projects_load_as_in_docker_compose() {
    for seed in 0..std::env::var("COMPOSE_SEEDS").map_or(30, |count| count.parse().unwrap()) {
        let files = generate::project(seed);
        let listing: String = files.iter().flat_map(|(path, text)| ["==> ", path, "\n", text]).collect();
        let context = format!("seed {seed}\n{listing}");
        let mut canonical =
            load_with_docker_compose(&files).unwrap_or_else(|error| panic!("{error}{context}"));
        let project = load_with_muster(&files).unwrap_or_else(|problems| panic!("{problems:?}\n{context}"));
        assert_eq!(project.name, canonical["name"], "{context}");
        // Compose adds the names that it would use on the engine, and still lists the label files that it has read.
        for (section, key) in [("networks", "name"), ("volumes", "name"), ("services", "label_file")] {
            for resource in canonical[section].as_object_mut().into_iter().flat_map(|it| it.values_mut()) {
                resource.as_object_mut().unwrap().remove(key);
            }
        }
        // The canonical form has no variables, merges or short syntax left, and must load as the same services.
        let expected = load_with_muster(&single_file(canonical.to_string()))
            .unwrap_or_else(|problems| panic!("{problems:?}\n{context}"));
        assert_eq!(project.services.len(), expected.services.len(), "{context}");
        for (service, expected) in project.services.iter().zip(&expected.services) {
            let context = format!("{}, {context}", service.name);
            assert_same_values(&service.spec, &canonical["services"][&service.name], &context);
            assert_eq!(service.spec.to_json().unwrap(), expected.spec.to_json().unwrap(), "{context}");
        }
    }
}

#[test]
#[ignore = "needs Docker Compose"]
fn a_scalar_is_kept_as_typed_and_warned_about_exactly_when_docker_compose_rewrites_it() {
    let scalars = "1.10 1.1 1.0 010 09 10 -5 +1 0x1f 0o7 1_000 1e3 .5 0.00001 1000000.5 12345678901234567890123 \
                   true True FALSE yes off 22:22 1.2.3 2024-01-01 2024-01-01T10:00:00Z 2024-13-01";
    let entries: Vec<_> =
        scalars.split(' ').enumerate().map(|(index, text)| format!("V{index}: {text}")).collect();
    let files = service(&format!("environment: {{{}}}", entries.join(", ")));
    let (project, canonical) = (load_with_muster(&files).unwrap(), load_with_docker_compose(&files).unwrap());
    for (index, text) in scalars.split(' ').enumerate() {
        let name = format!("V{index}");
        assert_eq!(project.services[0].spec.container.env[&name], text);
        let is_warned = project.warnings.iter().any(|warning| warning.path.ends_with(&name));
        assert_eq!(is_warned, canonical["services"]["web"]["environment"][&name] != text, "{text}");
    }
}

#[test]
#[ignore = "needs Docker Compose"]
fn files_that_docker_compose_rejects_get_one_error_with_file_and_line() {
    for line in [
        "command: [a, b",
        "command: 'a",
        "command: a 'b",
        "\tuser: a",
        "user: ${UNSET:?}",
        "user: ${a b}",
        "user: ${}",
        "environment: ['A =b']",
        "env_file: gone.env",
        "label_file: gone",
        "extends: {file: gone.yaml, service: a}",
        "ports: ['80:80-81']",
        "ports: ['127.0.0.1:80']",
        "ports: ['70000:80']",
        "mem_limit: 1x",
        "stop_grace_period: 10",
        "healthcheck: {test: [a]}",
        "volumes: [':/a']",
        "volumes: ['gone:/a']",
        "depends_on: [gone]",
        "network_mode: service:gone",
        "network_mode: host\n    networks: [default]",
        "cpu_shares: many",
        "imgae: a",
    ] {
        let files = service(line);
        assert!(load_with_docker_compose(&files).is_err(), "{line}");
        let mut problems = load_with_muster(&files).expect_err(line);
        problems.retain(|problem| problem.severity == compose::Severity::Error);
        assert!(
            matches!(&problems[..], [one] if one.file == COMPOSE_FILES[0] && one.line >= 4),
            "{line}: {problems:?}"
        );
    }
}
