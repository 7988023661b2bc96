//! Generated values, and project variables that refer to things.

use std::collections::BTreeMap;

use hosting_api::builds::{BuildFiles, BuildInputs};
use hosting_api::services::Deploy;

use super::{RequestInputs, files, validate_deployment};
use crate::services::deploy::{DeployError, ValidatedDeployment};

const TAKES_ALL: &str = "build: ., expose: [80], x-muster: {project_variables: true}";
const KEY: &str = "MUSTER_GENERATED_KEY";

fn validate(
    options: &str,
    variables: &[(&str, &str)],
    domains: &str,
) -> Result<ValidatedDeployment, DeployError> {
    let web = BuildFiles { dockerfile: "FROM nginx\nARG APP_URL\n".to_owned(), ..BuildFiles::default() };
    let build = Some(BuildInputs { services: [("web".to_owned(), web)].into(), ..BuildInputs::default() });
    let inputs = RequestInputs {
        variables: variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        manual_domains: domains.to_owned(),
        random: Some(|| Ok([0xab; 32])),
        ..RequestInputs::default()
    };
    validate_deployment("shop", &Deploy { build, ..files(options) }, inputs)
}

fn variable<'a>(request: &'a ValidatedDeployment, name: &str) -> &'a str {
    &request.compose.services[0].spec.container.env[name]
}

#[test]
fn a_detected_app_gets_no_sqlite_file_outside_a_volume() {
    let mut record = compose::app::Record::default();
    record.proposed.is_generated = true;
    let refusal = |value: &str, proposal: Option<String>| {
        let mut request =
            files("image: web, volumes: ['a:/data', 'b:/app/instance'], x-muster: {project_variables: true}");
        request.files[0].text += "volumes: {a: {}, b: {}}\n";
        request.proposal = proposal;
        let variables = [("DATABASE_URL".to_owned(), value.to_owned())].into();
        let inputs = RequestInputs { variables, ..RequestInputs::default() };
        validate_deployment("shop", &request, inputs).err().map(|error| error.to_string())
    };
    for (lost, kept) in [("sqlite:///./a.db", "sqlite:////data/a.db"), ("file:./dev.db", "file:/data/dev.db")]
    {
        assert!(refusal(lost, Some(record.text())).unwrap().ends_with(&format!("set it to {kept}")));
        assert_eq!((refusal(kept, Some(record.text())), refusal(lost, None)), (None, None));
    }
    for value in
        ["sqlite:///instance/a.db", "sqlite:///:memory:", "file:zip.db?mode=ro", "postgres://db/a.db"]
    {
        assert_eq!(refusal(value, Some(record.text())), None, "{value}");
    }
}

#[test]
fn a_value_is_generated_once_and_only_if_it_is_used() {
    let options = "image: web, hostname: web, labels: {key: '${KEY:-${MUSTER_GENERATED_KEY:?}}'}";
    let first = validate(options, &[], "").unwrap();
    assert_eq!(
        first.intent.to_store().unwrap().variables,
        BTreeMap::from([(KEY.to_owned(), Some("ab".repeat(32)))])
    );
    for kept in [(KEY, "earlier"), ("KEY", "chosen")] {
        assert!(validate(options, &[kept], "").unwrap().intent.to_store().unwrap().variables.is_empty());
    }
}

#[test]
fn a_project_variable_can_be_generated() {
    let reference = ("V", "${MUSTER_GENERATED_KEY}");
    let first = validate("image: web", &[reference], "").unwrap();
    assert_eq!(variable(&first, "V"), "ab".repeat(32));
    assert!(first.warnings.is_empty());
    assert_eq!(
        variable(&validate("image: web", &[reference, (KEY, "earlier")], "").unwrap(), "V"),
        "earlier"
    );
}

#[test]
fn references_are_resolved_for_the_environment_and_the_build_and_stored_as_written() {
    let variables = [
        ("APP_URL", "${MUSTER_WEB_URL}"),
        ("DB", "${MUSTER_POSTGRES_URL}?sslmode=disable"),
        ("MUSTER_POSTGRES_PASSWORD", "pw"),
    ];
    let request = validate(TAKES_ALL, &variables, "web=https://shop.test").unwrap();
    assert_eq!(variable(&request, "APP_URL"), "https://shop.test");
    assert_eq!(variable(&request, "DB"), "postgresql://app:pw@postgres:5432/app?sslmode=disable");
    let build = request.compose.services[0].build.as_ref().unwrap();
    assert_eq!(build.recipe.args["APP_URL"].expose(), "https://shop.test");
    assert_eq!(request.intent.project_variables["APP_URL"], "${MUSTER_WEB_URL}");
}

#[test]
fn a_reference_to_nothing_is_refused() {
    let error = validate(TAKES_ALL, &[("APP_URL", "${MUSTER_WEB_URL}")], "").err().unwrap().to_string();
    assert!(error.starts_with("APP_URL refers to MUSTER_WEB_URL, which has no value"), "{error}");
}

#[test]
fn a_new_domain_outdates_only_services_whose_variables_change() {
    let is_outdated = |value: &str| {
        let intent = validate(TAKES_ALL, &[("V", value)], "web=https://a.test").unwrap().intent;
        intent.depends_on_domains("shop", "web=https://a.test web=https://www.a.test".to_owned())
    };
    assert!(is_outdated("${MUSTER_WEB_HOSTS}"));
    assert!(!is_outdated("${MUSTER_WEB_URL}"));
    assert!(!is_outdated("plain"));
}
