//! YAML forms, env files, and projects that span several files.

use hosting_model::service::{Mount, bind};

use super::*;

fn with_files(files: &[(&str, &str)]) -> Fixture {
    Fixture { env_files: map(files), ..Fixture::default() }
}

fn binds(service: &Service) -> Vec<String> {
    service.spec.container.mounts.iter().filter_map(Mount::bind_subpath).map(bind::relative_path).collect()
}

#[test]
fn yaml_that_go_yaml_accepts_is_accepted_with_its_line_numbers() {
    for form in [
        "[\n      a, '-'\n    ]",
        "[\na,\n'-'\n]",
        "[\n\ta,\n\t'-']",
        "[a\n\t, -]#note",
        "\"a\n-\"",
        "'a\n\t-'",
        "\"a \\'-\\'\"",
    ] {
        let text = format!("services:\n  web:\n    image:\tapp\n    command: {form}\n");
        assert_eq!(only_service(project(&[&text])).spec.container.command.unwrap(), ["a", "-"], "{form}");
        assert_eq!(project(&[&text.replace('\n', "\r")]), project(&[&text]));
        let message = diagnostics(&[&format!("{text}    typo: 1\n")]);
        assert!(message.starts_with(&format!("compose.yaml:{}:5: ", text.lines().count() + 1)), "{message}");
    }
    assert!(diagnostics(&["services:\n  web:\n\timage: a\n"]).contains("indent line 3 with spaces"));
    assert!(
        diagnostics(&["services:\n  web:\n    image:\u{a0}a\n    user: b\n"])
            .contains("no-break space in line 3")
    );
}

#[test]
fn a_no_break_space_that_turns_a_map_into_a_string_is_named() {
    let message = diagnostics(&["services:\n  web:\n    image: a\n    environment:\n      A:\u{a0}b\n"]);
    assert!(message.starts_with("compose.yaml:5:7: ") && message.contains("no-break space"), "{message}");
}

#[test]
fn documents_of_a_file_merge_like_files() {
    let text = "---\nservices: {a: {image: a, user: one}}\n---\nservices: {a: {user: two}}\n";
    let service = only_service(project(&[text]));
    assert_eq!((service.spec.container.user.as_deref(), service.line), (Some("two"), 4));
}

#[test]
fn env_files_keep_a_leading_hash_and_see_the_services_environment() {
    let fixture = with_files(&[("a.env", "PASS=#abc123\nU=pg://${H}/x\n")]);
    let project = fixture.parse(&[&web_file("env_file: a.env\nenvironment: {H: db, PRICE: '5$'}")]).unwrap();
    assert_eq!(
        only_service(project).spec.container.env,
        map(&[("H", "db"), ("PASS", "#abc123"), ("PRICE", "5$"), ("U", "pg://db/x")])
    );
}

#[test]
fn included_and_extended_files_keep_their_own_directories_and_variables() {
    let fixture = with_files(&[
        (
            "db/compose.yaml",
            "services: {db: {extends: {file: ../lib/base.yaml, service: base}, volumes: [./data:/d]}}",
        ),
        ("db/.env", "WHO=postgres"),
        (
            "lib/base.yaml",
            "services: {base: {image: a, user: $WHO, label_file: labels, volumes: [./conf:/c]}}",
        ),
        ("lib/labels", "team=data"),
    ]);
    let db = only_service(fixture.parse(&["include: [db/compose.yaml]"]).unwrap());
    assert_eq!(binds(&db), ["./lib/conf", "./db/data"]);
    assert_eq!(db.spec.container.user.as_deref(), Some("postgres"));
    assert_eq!(db.spec.container.labels, map(&[("team", "data")]));
}

#[test]
fn problems_in_other_files_name_those_files() {
    let fixture = with_files(&[
        ("a.yaml", "include: [./a.yaml]"),
        ("b.yaml", "services:\n  b: {extends: {file: b.yaml, service: b}}"),
    ]);
    for (file, start) in [
        ("a.yaml", "a.yaml:1:11: error: include[0]: include cycle"),
        ("b.yaml", "b.yaml:2:7: error: services.b.extends: extends cycle"),
        ("c.yaml", "compose.yaml:1:11: error: include[0]: the file \"c.yaml\" was not given"),
    ] {
        let message = lines(&fixture.parse(&[&format!("include: [{file}]")]).unwrap_err());
        assert!(message.starts_with(start) && message.lines().count() == 1, "{message}");
    }
    let many = format!("include: [{}]", "a.yaml,".repeat(600));
    assert!(
        lines(&with_files(&[("a.yaml", "{}")]).parse(&[&many]).unwrap_err()).contains("more than 512 files")
    );
}

#[test]
fn paths_from_the_project_directory_or_pwd_are_relative_bind_mounts() {
    let text = "services: {a: {image: a, volumes: [./a:/a, '${PWD}/b:/b', bound:/c, ../d:/d, /shop/e:/e]}}
volumes: {bound: {driver_opts: {type: none, o: bind, device: ./c}}}";
    let project = Fixture::env(&[("PWD", "/shop")]).parse(&[text]).unwrap();
    assert_eq!(project.volumes.iter().map(|it| &it.name.base).collect::<Vec<_>>(), [bind::DATA_VOLUME]);
    assert_eq!(binds(&only_service(project)), ["./a", "./b", "./c", "../d"]);
    assert_eq!(origin::relative("/shop/b", "/shop", "deploy/compose.yaml"), "./../b");
}

#[test]
fn hundreds_of_warnings_do_not_hide_an_error() {
    let names: Vec<_> = (0..300).map(|number| format!("V{number}")).collect();
    let message = errors(&format!("environment: [{}]\ndepends_on: [gone]", names.join(",")));
    assert_eq!(message[0], "undefined service \"gone\"");
}
