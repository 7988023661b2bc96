//! `x-muster.canary`, `image_updates`, `backup` and `telemetry`.

use hosting_model::service::backup::{BackupPolicy, Retention};
use hosting_model::service::canary::CanarySpec;
use hosting_model::service::image_update::Action;

use super::{errors, project, service};

#[test]
fn canary_has_defaults_and_accepts_percentage_forms() {
    let canary = |text: &str| service(&format!("x-muster: {{canary: {text}}}")).spec.canary;
    assert_eq!((canary("true"), canary("false")), (Some(CanarySpec::default()), None));
    for stages in ["[10, 50]", "[10%, 50%, 100%]", "'10, 50'"] {
        assert_eq!(canary(&format!("{{stages: {stages}}}")).unwrap().stages, [10, 50]);
    }
    let spec = canary("{soak: 5m, max_error_increase: 0.5%, max_latency_increase: 20 %}").unwrap();
    assert_eq!((spec.soak_ms, spec.max_error_increase, spec.max_latency_increase), (300_000, 50, 2_000));
}

#[test]
fn invalid_options_are_errors_and_never_disable_a_gate() {
    for (text, expected) in [
        ("canary: [5, 25]", "list"),
        ("canary: {stages: [50, 5]}", "increasing"),
        ("canary: {stages: [100]}", "increasing"),
        ("canary: {stages: [0.5]}", "increasing"),
        ("canary: {soak: 0s}", "between 1s"),
        ("canary: {max_error_increase: 0.05}", "such as 0.5%"),
        ("canary: {aproval: first}", "did you mean approval"),
        ("backup: nightly", "hourly, daily, weekly, monthly or a cron"),
        ("backup: continous", "use continuous, hourly"),
        ("backup: {schedule: continous}", "use continuous, hourly"),
        ("backup: {schedule: continuous, base_schedule: often}", "use hourly"),
        ("backup: {restore_test: {schedule: continuous}}", "use hourly"),
        ("backup: {retention: 0}", "at least one"),
        ("backup: {timezone: Mars/Olympus}", "unknown time zone"),
        ("backup: {dump_command: pg_dump}", "together"),
        ("backup: {shedule: daily}", "did you mean schedule"),
        ("backup: {restore_test: {schedule: often}}", "invalid schedule"),
        ("image_updates: true", "off, notify, deploy"),
        ("image_updates: {interval: 1h}", "action"),
        ("image_updates: {action: deploy, interval: 1s}", "between 10s"),
    ] {
        let found = errors(&format!("x-muster: {{{text}}}")).join("; ");
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn backup_is_a_schedule_a_boolean_or_a_map() {
    let spec = |text: &str| service(&format!("x-muster: {{backup: {text}}}")).spec;
    let cron = |text| spec(text).backup_schedule().map(|it| it.cron.clone()).unwrap_or_default();
    assert_eq!(
        ["daily", "true", "{}", "'@weekly'", "null"].map(cron),
        ["0 3 * * *", "0 3 * * *", "0 3 * * *", "@weekly", ""]
    );
    assert_eq!(spec("false").backup, Some(BackupPolicy::Off));
    let full =
        spec("{retention: {daily: 3}, restore_test: {check: 'true'}}").backup_schedule().cloned().unwrap();
    assert_eq!(full.retention, Retention { last: 0, daily: 3, weekly: 0, monthly: 0 });
    assert_eq!(full.restore_test.cron.as_deref(), Some("0 4 * * 0"));
}

#[test]
fn image_updates_are_off_unless_asked_for() {
    let action = |text| service(&format!("x-muster: {{image_updates: {text}}}")).spec.image_updates.action;
    assert_eq!(
        ["null", "off", "notify", "{action: deploy}"].map(action),
        [Action::Off, Action::Off, Action::Notify, Action::Deploy]
    );
}

#[test]
fn service_can_opt_out_of_project_telemetry() {
    let text =
        "x-muster: {telemetry: true}\nservices: {a: {image: a}, b: {image: b, x-muster: {telemetry: false}}}";
    let roles: Vec<_> =
        project(&[text]).services.iter().map(|it| it.spec.container.telemetry.is_some()).collect();
    assert_eq!(roles, [true, false]);
}
