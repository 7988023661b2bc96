//! `build:` and `x-muster.jobs`.

use host_proto::Secret;
use hosting_model::service::Overlap;

use super::*;

#[test]
fn a_build_merges_across_files_and_takes_arguments_from_variables() {
    let base = "services:\n  web:\n    build: ./app\n";
    let over = "services:
  web:
    build: {target: prod, args: [FROM_ENV, UNSET, A=1], secrets: [{source: npm, target: npmrc}]}
secrets:
  npm: {file: ./npmrc}
";
    let last = "services:\n  web:\n    build: {args: {A: 2}, cache_from: ['type=registry,ref=r.example/c', 'type=local,src=/etc']}\n";
    let project = Fixture::env(&[("FROM_ENV", "x")]).parse(&[base, over, last]).unwrap();
    assert_eq!(project.secrets, [], "a build secret is not stored with the project");
    let service = only_service(project);
    let build = service.build.unwrap();
    assert_eq!((build.context.as_str(), build.recipe.target.as_deref()), ("./app", Some("prod")));
    assert_eq!(
        build.recipe.args,
        [("A".into(), Secret::new("2")), ("FROM_ENV".into(), Secret::new("x"))].into()
    );
    assert_eq!(build.recipe.cache_from, ["r.example/c"]);
    assert_eq!(build.secrets, [("npmrc".into(), SecretSource::File("./npmrc".into()))].into());
    assert!(service.spec.container.image.short().contains("-web"));
}

#[test]
fn registry_images_are_pulled_unless_build_is_requested() {
    let built = |keys: &str| {
        let build =
            only_service(project(&[&format!("services: {{web: {{build: ., {keys}}}}}")])).build.unwrap();
        [(false, false), (true, false), (false, true)]
            .map(|(always, never)| build.should_build(always, never))
    };
    assert_eq!(built("init: true"), [true, true, true]);
    assert_eq!(built("image: 'app:dev'"), [true, true, false]);
    assert_eq!(built("image: r.example/app"), [false, true, false]);
    assert_eq!(built("image: r.example/app, pull_policy: build"), [true, true, false]);
    assert_eq!(built("image: r.example/app, pull_policy: never"), [true, true, false]);
    assert_eq!(built("image: app, pull_policy: always"), [false, true, false]);
}

#[test]
fn jobs_have_defaults_and_reject_invalid_options() {
    let jobs = service("x-muster: {jobs: {a: {command: 'x \"y z\"', schedule: '@daily', overlap: queue}, b: {pre_deploy: true}}}").spec.jobs;
    assert_eq!(
        (jobs["a"].command.clone(), jobs["a"].overlap),
        (Some(vec!["x".into(), "y z".into()]), Overlap::Queue)
    );
    assert!(jobs["b"].pre_deploy && jobs["b"].catch_up && jobs["b"].timeout_ms == 3_600_000);
    for (keys, expected) in [
        ("schedule: '61 * * * *'", "invalid cron expression"),
        ("schedule: '@daily', timezone: Berlin", "unknown time zone \"Berlin\""),
        ("overlap: wait", "use one of skip, queue, replace, allow"),
        ("timeout: 0s", "must be longer than 0s"),
        ("schedul: x", "did you mean schedule?"),
    ] {
        let message = errors(&format!("x-muster: {{jobs: {{a: {{{keys}}}}}}}")).join("\n");
        assert!(message.contains(expected), "{message}");
    }
}
