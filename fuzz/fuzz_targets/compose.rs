//! Compose files: any two texts parse to a project or to diagnostics, and a project's service specs round-trip through
//! JSON.

#![no_main]

use std::collections::BTreeMap;

use compose::{Input, Severity, SourceFile};
use hosting_model::service::ServiceSpec;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|texts: (&str, &str)| {
    let (first, second) = texts;
    if let Ok(ignore) = compose::dockerignore::Ignore::parse(first) {
        let _ = (ignore.excludes(second.as_ref()), ignore.may_keep_below(second.as_ref()));
    }
    assert_ne!(compose::dockerfile::Dockerfile::parse(first).port, Some(0));
    let _ = compose::dockerfile::declared_arguments(first);
    let _ = compose::dotenv::parse_variables(second);
    let _ = compose::variables::has_only_references(second);
    let _ = compose::variables::unresolved_reference(second);
    let env =
        [("A", "a$b"), ("EMPTY", ""), ("B", second), (compose::variables::MANUAL_DOMAINS_VARIABLE, second)];
    let env = BTreeMap::from(env.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let env_files = BTreeMap::from([("a.env".to_owned(), second.to_owned())]);
    let files = [SourceFile { name: "a", text: first }, SourceFile { name: "b", text: second }];
    let used = if second.is_empty() { &files[..1] } else { &files[..] };
    let profiles = ["*".to_owned()];
    let input =
        Input { files: used, env: &env, profiles: &profiles, project: Some("p"), env_files: &env_files };
    let listed = compose::references(&input);
    match compose::parse(&input) {
        Ok(project) => {
            assert!(listed.is_ok());
            for service in &project.services {
                let text = service.spec.to_json().expect("is JSON");
                assert_eq!(ServiceSpec::from_json(&text).expect("reads back"), service.spec);
                let _ = hosting_model::database::Database::of(&service.spec.container);
            }
        }
        Err(problems) => assert!(problems.iter().any(|problem| problem.severity == Severity::Error)),
    }
});
