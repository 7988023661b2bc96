//! `x-muster.canary`, `image_updates` and `telemetry`.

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
        ("image_updates: true", "off, notify, deploy"),
        ("image_updates: {interval: 1h}", "action"),
        ("image_updates: {action: deploy, interval: 1s}", "between 10s"),
    ] {
        let found = errors(&format!("x-muster: {{{text}}}")).join("; ");
        assert!(found.contains(expected), "{text}: {found}");
    }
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
