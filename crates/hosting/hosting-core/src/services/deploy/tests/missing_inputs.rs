//! Deployments from a place that lacks the project's ignored files.

use hosting_api::services::{Deploy, TextFile};
use hosting_api::uploads::Upload;

use super::{Shop, files, push, set_variable, version};

/// The subjects of the risks that `next` has after the `earlier` requests.
fn risks(earlier: &[Deploy], next: &Deploy) -> Vec<String> {
    Shop::after(earlier).deploy(next).destructive.into_iter().flat_map(|risk| risk.subject).collect()
}

fn with_variable(request: Deploy, value: &str) -> Deploy {
    Deploy { variables: [("V".to_owned(), value.to_owned())].into(), ..request }
}

#[test]
fn a_variable_that_falls_back_to_its_default_is_a_risk() {
    let by_hand = [with_variable(version(1), "secret")];
    assert_eq!(risks(&by_hand, &version(1)), ["V"]);
    assert_eq!(risks(&by_hand, &push(1, &["web"])), ["V"]);
    assert!(risks(&by_hand, &with_variable(version(1), "another")).is_empty());

    let mut unused = version(2);
    unused.files[0].text = "services: {web: {image: 'web:2'}}".to_owned();
    assert!(risks(&by_hand, &unused).is_empty());
}

#[test]
fn a_variable_that_is_stored_or_removed_by_a_commit_is_no_risk() {
    assert!(risks(&[with_variable(version(1), "a"), set_variable("a")], &push(2, &["web"])).is_empty());
    assert!(risks(&[with_variable(push(1, &["web"]), "a")], &push(2, &["web"])).is_empty());
    assert!(risks(&[with_variable(version(1), "0")], &version(1)).is_empty());
}

#[test]
fn a_first_commit_that_would_run_with_another_stored_value_is_a_risk() {
    for (stored, expected) in [("pa$word", 0), ("pa$$word", 1)] {
        let mut shop = Shop::after(&[with_variable(version(1), "pa$word")]);
        let variables = [("V".to_owned(), stored.to_owned())].into();
        assert_eq!(shop.deploy_with(&push(1, &["web"]), variables).destructive.len(), expected, "{stored}");
    }
}

#[test]
fn a_missing_env_file_override_file_or_upload_is_a_risk() {
    let bare =
        files("image: web, env_file: [{path: a.env, required: false}], volumes: ['./a.yml:/a.yml:ro']");
    let mut whole = bare.clone();
    whole.env_files.insert("a.env".to_owned(), "A=1".to_owned());
    let text = "services: {web: {user: app}}".to_owned();
    whole.files.push(TextFile { name: "compose.override.yaml".to_owned(), text });
    let upload = Upload { chunks: vec!["a".repeat(64)], files: 1, size_bytes: 1, text_file: true };
    whole.uploads.insert("./a.yml".to_owned(), upload);
    assert_eq!(risks(&[whole], &bare), ["a.env", "compose.override.yaml", "./a.yml"]);
}
