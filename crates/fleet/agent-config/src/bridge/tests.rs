//! Tests for Bridge detection, revision compatibility and offers.

use opamp_proto::wire::{AgentDescription, AnyValue, KeyValue, any_value::Value};

use super::*;
use crate::ConfigFile;

const RESOURCE: &str = "kind: OpenTelemetryCollector\nspec: {replicas: 1}\n";

fn files(all: &[(&str, &str)]) -> ConfigFiles {
    ConfigFiles::try_new(all.iter().map(|(name, body)| ConfigFile::new(*name, None, *body))).unwrap()
}

fn wire(all: &[(&str, &str)]) -> Files {
    files(all).to_wire().config_map
}

#[test]
fn bridge_is_detected_by_mode_or_service_name() {
    for (pairs, expected) in [
        (&[(MODE_ATTRIBUTE, "operator")][..], true),
        (&[("service.name", SERVICE_NAME)], true),
        (&[("service.name", SERVICE_NAME), (MODE_ATTRIBUTE, "standalone")], false),
        (&[("service.name", "otelcol")], false),
    ] {
        let attribute = |(key, value): &(&str, &str)| KeyValue {
            key: (*key).to_owned(),
            value: Some(AnyValue { value: Some(Value::StringValue((*value).to_owned())) }),
        };
        let identifying_attributes = pairs.iter().map(attribute).collect();
        let attributes = fleet_model::attribute::from_description(AgentDescription {
            identifying_attributes,
            ..Default::default()
        });
        assert_eq!(is_bridge(&attributes), expected, "{pairs:?}");
        assert_eq!(selectors().iter().any(|one| one.matches(&attributes)), expected, "{pairs:?}");
    }
}

#[test]
fn plain_files_and_resources_each_go_only_to_their_kind_of_agent() {
    for (all, for_bridge, for_others) in [
        (&[("collector.yaml", "receivers: {}")][..], false, true),
        (&[("conf.d/a.yaml", "service::pipelines: {logs: {}}")], false, true),
        (&[("conf.d/a.conf", "listen 80")], true, true),
        (&[("ns/a", RESOURCE)], true, false),
        (&[("ns/a", "$patch: delete")], true, false),
        (&[("a.yaml", RESOURCE)], false, false),
        (&[("ns/a", RESOURCE), ("", "exporters: {}")], false, false),
    ] {
        let contents = Contents::of(&files(all));
        assert_eq!(
            [true, false].map(|is| contents.rejection_reason(is).is_none()),
            [for_bridge, for_others],
            "{all:?}"
        );
    }
}

#[test]
fn an_offer_carries_every_managed_resource_that_is_not_deleted() {
    let reporting = format!("metadata: {{labels: {{{REPORTING_LABEL}: 'true'}}}}");
    let reported = wire(&[
        ("ns/changed", "old: 1"),
        ("ns/deleted", RESOURCE),
        ("ns/other", RESOURCE),
        ("ns/unreadable", "{"),
        ("ns/watched", &reporting),
        ("0198c2f3-proxied-collector", "receivers: {}"),
    ]);
    let set = wire(&[("ns/changed", "new: 1"), ("ns/deleted", "$patch: delete")]);
    let change = Change { set, delete: ["ns/deleted".to_owned()].into() };
    let expected = wire(&[("ns/changed", "new: 1"), ("ns/other", RESOURCE), ("ns/unreadable", "{")]);
    assert_eq!(change.offer(&reported, &["ns/watched".to_owned()].into()), Ok(expected));
    assert!(change.offer(&reported, &["ns/newer".to_owned()].into()).unwrap_err().contains("ns/newer"));
}

#[test]
fn a_replaced_resource_is_kept_without_what_the_api_server_set() {
    let body = "metadata: {name: a, resourceVersion: '7', uid: u}\nspec: {replicas: 2}\nstatus: {version: x}";
    let change = Change { delete: ["ns/a".to_owned()].into(), ..Change::default() };
    let replaced = change.replaced(&wire(&[("ns/a", body), ("ns/b", body)]));
    assert_eq!(replaced, wire(&[("ns/a", "metadata:\n  name: a\nspec:\n  replicas: 2\n")]));
}

#[test]
fn a_standalone_workload_gets_exactly_the_file_names_that_it_has() {
    let offer = |desired: &[(&str, &str)], reported: &[(&str, &str)]| {
        let line = |(name, file): (String, AgentConfigFile)| {
            format!("{name}={}", String::from_utf8_lossy(&file.body))
        };
        standalone::offer(wire(desired), &wire(reported))
            .map(|files| Some(files?.into_iter().map(line).collect::<Vec<_>>().join(" ")))
    };
    let (one, two) = ([("relay", "a: 0")], [("a", "a: 0"), ("b", "b: 0")]);
    assert_eq!(offer(&[("x.yaml", "a: 1 # kept")], &one), Ok(Some("relay=a: 1 # kept".into())));
    assert_eq!(offer(&[("", "a: 2"), ("x.yaml", "a: 1\nb: 1")], &one), Ok(Some("relay=a: 2\nb: 1\n".into())));
    assert_eq!(offer(&[("b", "b: 1")], &two), Ok(Some("a=a: 0 b=b: 1".into())));
    assert!(offer(&[("b", "b: 1"), ("c", "c: 1")], &two).unwrap_err().contains("no file \"c\""));
    assert_eq!(offer(&[("", "{}")], &one), Ok(None));
}

#[test]
fn a_secret_in_a_resource_is_not_expanded_by_its_collector() {
    let body = "kind: OpenTelemetryCollector\nspec: {config: {exporters: {a: {key: '${secret:key}'}}}}\n";
    let resource = ConfigFiles::try_new([resource::normalize(ConfigFile::new("ns/a", None, body))]).unwrap();
    let rendered = crate::secret::render(&resource, |_| Some("pa${env:X}")).unwrap();
    assert!(rendered.as_slice()[0].body.contains("pa$${env:X}"), "{rendered:?}");
}
