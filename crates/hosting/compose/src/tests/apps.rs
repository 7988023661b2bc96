//! Dockerfiles, and the Compose files that are generated for them.

use hosting_model::database::AppDatabase;

use super::*;
use crate::app::{Generated, Proposed, Purpose, Settings};
use crate::dockerfile::Dockerfile;

fn with_input<T>(texts: &[&str], callback: impl FnOnce(&Input<'_>) -> T) -> T {
    let files: Vec<_> = texts.iter().map(|text| SourceFile { name: "compose.yaml", text }).collect();
    let env: BTreeMap<_, _> =
        AppDatabase::all().map(|it| (it.password_variable(), "pw".to_owned())).collect();
    callback(&Input { files: &files, env: &env, profiles: &[], project: Some("shop"), env_files: &env })
}

fn load(texts: &[&str]) -> BTreeMap<String, Service> {
    let project = with_input(texts, parse).unwrap_or_else(|it| panic!("{it:?} in {}", texts.concat()));
    assert_eq!(project.warnings, [], "{}", texts.concat());
    project.services.into_iter().map(|it| (it.name.clone(), it)).collect()
}

fn override_of(settings: &Settings, text: &str) -> Result<Generated, String> {
    with_input(&[text], |input| settings.override_file(input, |_| Some(4000)))
}

fn from_dockerfile(text: &str) -> Proposed {
    let Dockerfile { port, has_health_check, volumes, .. } = Dockerfile::parse(text);
    Proposed { port, has_health_check, image_volumes: volumes, ..Proposed::default() }
}

fn file_to_keep(settings: &Settings, proposed: &Proposed) -> Generated {
    let none = std::collections::BTreeSet::new();
    settings
        .proposed_file(proposed, Purpose::Keep { is_deployed: false, local: &none, stored: &none })
        .unwrap()
}

fn with_postgres() -> Settings {
    Settings {
        domain: Some("shop.test".to_owned()),
        databases: vec![AppDatabase::named("postgres").unwrap()],
        ..Settings::default()
    }
}

#[test]
fn a_domain_without_a_port_gets_the_one_that_its_service_names() {
    for (keys, port) in [
        ("environment: {PORT: 3000}", 3000),
        ("healthcheck: {test: 'curl -f http://localhost:8000/up'}", 8000),
        ("expose: [22, 3000], environment: {PORT: 3000}", 3000),
        ("expose: [80], environment: {PORT: 3000}", 80),
        ("environment: {PORT: none}", 80),
    ] {
        let domain = "{name: shop.test, probe: /login}";
        let services = load(&[&format!(
            "services: {{web: {{image: 'web:1', {keys}, x-muster: {{domains: {domain}}}}}}}"
        )]);
        let domain = &services["web"].spec.domains[0];
        assert_eq!((domain.port, domain.probe.as_deref()), (port, Some("/login")), "{keys}");
    }
}

#[test]
fn the_port_is_the_one_that_the_last_stage_serves() {
    for (text, port) in [
        ("FROM python\nCMD [\"gunicorn\", \"--bind\", \"0.0.0.0:8001\", \"app\"]", Some(8001)),
        ("FROM python\nCMD uvicorn app --host 0.0.0.0 --port=${PORT:-8002}", Some(8002)),
        ("FROM node\nEXPOSE 3000 4001\nHEALTHCHECK CMD curl -f http://localhost:4001/up", Some(4001)),
        ("FROM node\nEXPOSE 3000\nCMD node --inspect=0.0.0.0:9229 app.js", Some(3000)),
        ("FROM python\nCMD celery --broker redis://cache:6380 worker", None),
        ("FROM node\nEXPOSE 3000", Some(3000)),
        ("\u{feff}from node\r\nexpose\t3000/TCP\r\n", Some(3000)),
        ("FROM node AS build\nEXPOSE 3000\nFROM alpine\nCOPY --from=build /a /a", None),
        ("FROM --platform=$BUILDPLATFORM node AS Base\nEXPOSE 81\nFROM go\nEXPOSE 82\nFROM base", Some(81)),
        ("FROM a\nEXPOSE 22 9229 53/udp \\\r\n# comment\n\n  7000 8080", Some(8080)),
        ("FROM a\nEXPOSE 7001-7003 7000", Some(7001)),
        ("FROM postgres\nEXPOSE 5432", None),
        ("ARG P=81\nFROM a\nEXPOSE $P", None),
        ("ARG P=81\nFROM a\nARG P\nEXPOSE ${P}/tcp", Some(81)),
        ("FROM a\nEXPOSE ${P:-82}", Some(82)),
        ("FROM a\nENV A=\"x y\" \\\n  P='83'\nARG P=1\nEXPOSE \"$P\"", Some(83)),
        ("FROM a\nENV PORT 84", Some(84)),
        ("FROM a\nENV PORT=85\nEXPOSE 80 85", Some(85)),
        ("# escape=`\nFROM a\nWORKDIR C:\\\nEXPOSE `\n 86", Some(86)),
        ("FROM a\nRUN echo \\\nEXPOSE 80", None),
        ("FROM a\nCOPY <<-'EOF' /f\nEXPOSE 80\nFROM b\n\tEOF\nEXPOSE 87", Some(87)),
        ("FROM a\nRUN echo 'a <<EOF' $((1 <<2))\nEXPOSE 88", Some(88)),
        ("ARG BASE=nginx\nFROM ${BASE}:1-alpine\nCOPY . /usr/share/nginx/html", Some(80)),
        ("FROM a\nEXPOSE 0 70000 x ${", None),
        ("", None),
    ] {
        assert_eq!(Dockerfile::parse(text).port, port, "{text}");
    }
}

#[test]
fn a_port_is_published_only_without_a_domain_and_checked_only_without_a_healthcheck() {
    let web = |settings: &Settings, dockerfile| {
        let file = file_to_keep(settings, &from_dockerfile(dockerfile));
        (load(&[&file.text]).remove("web").unwrap().spec, file.warnings.len())
    };
    let (open, _) = web(&Settings::default(), "FROM a\nEXPOSE 3000 9229");
    assert_eq!(open.ports.iter().map(|it| (it.host, it.container)).collect::<Vec<_>>(), [(0, 3000)]);
    assert!(open.container.health.is_some());
    let (served, _) = web(&with_postgres(), "FROM a\nEXPOSE 3000\nHEALTHCHECK CMD true");
    assert_eq!((served.ports.len(), served.domains[0].port, served.container.health), (0, 3000, None));
    let (worker, warnings) = web(&Settings::default(), "FROM a");
    assert_eq!((worker.ports.len(), warnings), (0, 1));
    let (assumed, warnings) = web(&with_postgres(), "FROM a");
    assert_eq!((assumed.container.env["PORT"].as_str(), warnings), ("80", 1));
}

#[test]
fn each_database_has_a_secret_a_check_a_volume_a_backup_and_a_connection_variable() {
    for (database, variable, url, directory) in [
        (
            AppDatabase::named("postgres").unwrap(),
            "DATABASE_URL",
            "postgresql://app:pw@postgres:5432/app",
            "/var/lib/postgresql",
        ),
        (
            AppDatabase::named("mariadb").unwrap(),
            "DATABASE_URL",
            "mysql://app:pw@mariadb:3306/app",
            "/var/lib/mysql",
        ),
        (AppDatabase::named("valkey").unwrap(), "REDIS_URL", "redis://default:pw@valkey:6379", "/data"),
    ] {
        let settings = Settings {
            databases: vec![database],
            backup_target: Some("s3".to_owned()),
            ..Settings::default()
        };
        let services = load(&[&settings.image_file(&"nginx".parse().unwrap()).text]);
        assert_eq!(services["web"].spec.container.env[variable], url);
        let spec = &services[database.name()].spec;
        assert!(spec.container.mounts.iter().any(|it| it.target == directory));
        assert!(spec.container.health.is_some() && spec.ports.is_empty());
        assert_eq!(spec.backup_schedule().unwrap().target.as_deref(), Some("s3"));
        assert!(!spec.to_json().unwrap().contains("\"pw\""));
    }
}

#[test]
fn an_override_file_keeps_the_domains_of_the_app_and_joins_its_networks() {
    let own = "{networks: {back: }, services: {cache: {image: c}, api: {build: ., networks: [back], \
               environment: [A=1], depends_on: [cache], x-muster: {domains: {name: a.test/x, port: 81, timeout: 5s}}}}}";
    let services = load(&[own, &override_of(&with_postgres(), own).unwrap().text]);
    let api = &services["api"].spec;
    assert_eq!(api.domains[0], load(&[own])["api"].spec.domains[0]);
    assert_eq!((api.domains[1].port, api.container.env.len(), api.depends_on.len()), (81, 2, 2));
    assert_eq!(services["postgres"].spec.shared.networks[0].name, "back");

    let own = "services: {app: {build: .}, postgres: {image: 'postgres:16'}}";
    let file = override_of(&with_postgres(), own).unwrap();
    let services = load(&[own, &file.text]);
    assert_eq!(services["postgres"].spec, load(&[own])["postgres"].spec);
    assert_eq!((services["app"].spec.domains[0].port, file.warnings.len()), (4000, 1));

    let error = override_of(&with_postgres(), "services: {a: {image: a}, b: {image: b}}").unwrap_err();
    assert!(error.ends_with("a, b"), "{error}");
}

#[test]
fn another_service_gets_an_added_database_on_a_network_that_it_is_on() {
    let own = "{networks: {back: }, services: {web: {build: .}, worker: {build: ., networks: [back]}, cache: {image: c}}}";
    let with_client =
        Settings { database_clients: vec!["worker".to_owned(), "seed".to_owned()], ..with_postgres() };
    let at_once = override_of(&with_client, own).unwrap().text;
    let first = override_of(&with_postgres(), own).unwrap().text;
    let worker = Settings { service: Some("worker".to_owned()), ..Settings::default() };
    let later =
        with_input(&[own, &first], |input| worker.client_file(input, &with_client.databases)).unwrap().text;
    for services in [load(&[own, &at_once]), load(&[own, &first, &later])] {
        let has_url = |name: &str| services[name].spec.container.env.contains_key("DATABASE_URL");
        assert!(has_url("web") && has_url("worker") && !has_url("cache"));
        assert_eq!(
            (services["worker"].spec.depends_on.len(), services["postgres"].spec.shared.networks.len()),
            (1, 2)
        );
    }
}

#[test]
fn a_repositorys_text_stays_text_and_only_public_variables_reach_the_build() {
    let variable =
        |name: &str, value| detect::Variable { name: name.to_owned(), value, reason: detect::Reason::Option };
    let texts = ["$HOME: \"a\" #b", "${A}}\nb: c"];
    let command = detect::Command(texts.map(str::to_owned).to_vec());
    let mut proposed = from_dockerfile("FROM a\nEXPOSE 3000");
    proposed
        .app
        .workers
        .insert("true".to_owned(), detect::Process { command, reason: detect::Reason::Option });
    proposed.app.variables = vec![
        variable("FIRST", detect::Value::Fixed(texts[0].to_owned())),
        variable("SECOND", detect::Value::Fixed(texts[1].to_owned())),
        variable("VITE_URL", detect::Value::OwnUrl),
    ];
    proposed.build_arguments = vec!["VITE_URL".to_owned()];
    let services = load(&[&file_to_keep(&with_postgres(), &proposed).text]);
    let worker = &services["true"];
    let container = &worker.spec.container;
    assert_eq!(container.command.as_deref().unwrap(), texts);
    assert_eq!(container.stop.grace_ms, 30_000);
    assert_eq!([container.env["FIRST"].as_str(), container.env["SECOND"].as_str()], texts);
    let arguments = &worker.build.as_ref().unwrap().recipe.args;
    assert_eq!((arguments.len(), arguments["VITE_URL"].expose()), (1, "https://shop.test"));
}

#[test]
fn init_skips_mail_ports_and_names_volumes_but_a_generated_service_keeps_its_own() {
    let text = "FROM a\nVOLUME /build\nFROM b\nENV D=/data\nEXPOSE 1025 1110 8025\nVOLUME [\"$D/\", \"/a b\"]\nVOLUME /a/b";
    let proposed = from_dockerfile(text);
    let spec = &load(&[&file_to_keep(&with_postgres(), &proposed).text])["web"].spec;
    assert_eq!(spec.domains[0].port, 8025);
    assert_eq!(Vec::from_iter(spec.volumes()), ["web-a-b", "web-a-b_1", "web-data"]);
    let generated = Settings::default().proposed_file(&proposed, Purpose::Deployment).unwrap();
    assert!(load(&[&generated.text])["web"].spec.volumes().is_empty());
}

#[test]
fn a_backup_setting_that_has_no_effect_is_named() {
    for (lines, expected) in [
        ("x-muster.backup: daily", "a dot does not nest keys"),
        ("x-Muster: {backup: daily}", "did you mean x-muster"),
    ] {
        assert!(warnings(lines).concat().contains(expected), "{lines}");
    }
}
