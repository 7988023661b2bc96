//! Tests of what a comparison collects.

use super::*;

const BASE: &str = "
receivers: {filelog: {include: [a.log]}, otlp: {}, syslog: {protocol: rfc5424}}
processors: {filter: {drop: debug}, batch: {timeout: 1s}, k8sattributes: {extract: pod}}
connectors: {spanmetrics: {dimensions: [route]}}
exporters: {otlp_http: {endpoint: one}}
service: {pipelines: {
  logs: {receivers: [filelog, syslog], processors: [filter, batch], exporters: [otlp_http]},
  traces: {receivers: [otlp], exporters: [spanmetrics]},
  metrics: {receivers: [spanmetrics], processors: [k8sattributes], exporters: [otlp_http]}}}";

fn replacing(from: &str, to: &str) -> Setup {
    let parse = |text: &str| crate::yaml::parse(text.as_bytes()).unwrap().unwrap();
    Setup::new(&parse(BASE), &parse(&BASE.replace(from, to)))
}

#[test]
fn only_what_a_change_can_affect_is_collected_and_the_rest_is_named() {
    for (from, to, sources, gaps) in [
        ("1s", "9s", &[][..], 0),
        ("batch", "queue_batch", &[], 0),
        ("[filter, batch]", "[filter]", &[], 0),
        ("endpoint: one", "endpoint: two", &[], 0),
        ("filelog", "filelog/app", &[], 0),
        ("a.log", "b.log", &[("filelog", Method::Twins)], 0),
        ("debug", "error", &[("filelog", Method::Copy), ("syslog", Method::Tap)], 0),
        ("route", "user", &[("otlp", Method::Tap)], 1),
        ("pod", "node", &[("otlp", Method::Tap)], 1),
        ("rfc5424", "rfc3164", &[], 1),
    ] {
        let setup = replacing(from, to);
        let found = Vec::from_iter(setup.sources.iter().map(|it| (it.ids[1].as_str(), it.method)));
        assert_eq!((&found[..], setup.not_compared.len()), (sources, gaps), "{to}");
    }
}

#[test]
fn a_tap_can_be_taken_out_of_a_reported_configuration() {
    let setup = replacing("route", "user");
    let tapped = setup.tapped(&Sink { port: 1, token: "t".into(), exporter_type: "otlp_http" }, 77).unwrap();
    assert!(print(&tapped).unwrap().contains("> 77"));
    assert_eq!(print(&without_tap(tapped)), print(&setup.roots[1]));
}

#[test]
fn a_tap_stays_if_a_restart_can_lose_data() {
    for (receiver, processor, removable) in
        [("otlp", "filter", 1), ("syslog", "filter", 0), ("otlp", "tail_sampling", 0)]
    {
        let [old, new] = ["", processor].map(|processors| {
            let pipeline =
                format!("{{receivers: [{receiver}], processors: [{processors}], exporters: [otlp]}}");
            let text = format!("service: {{pipelines: {{traces: {pipeline}}}}}");
            crate::yaml::parse(text.as_bytes()).unwrap().unwrap()
        });
        let setup = Setup::new(&old, &new);
        assert_eq!(
            (setup.sources.len(), setup.removable_taps().len()),
            (1, removable),
            "{receiver} {processor}"
        );
    }
}

#[test]
fn a_busy_service_hides_no_quiet_one_from_a_sample() {
    let stream = Stream { signal: Signal::Logs, component: "otlp".to_owned() };
    let mut sample = Sample::new(Method::Tap, 1 << 20);
    for (service, count) in [("busy", 3000), ("quiet", 5)] {
        let resource = serde_json::json!({ "attributes": [{ "key": "service.name", "value": { "stringValue": service } }] });
        let logs = vec![serde_json::json!({}); count];
        let export = serde_json::json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": logs }] }] });
        sample.add(&stream, crate::records::Telemetry::from_json(&export.to_string()).unwrap());
    }
    assert_eq!((sample.telemetry.count(), sample.sources.len(), sample.is_full()), (1003, 2, false));
}

mod waits {
    use fleet_model::assignment::delivery::CompareRequest;
    use fleet_model::usage::meter::{Meter, Saved};
    use fleet_model::usage::{Kind, Source, unclassified};
    use model::WallTime;

    use super::*;
    use crate::comparison::waiting::{RECENT, Waiting};

    const HALF_MINUTE: Duration = Duration::from_secs(30);

    fn logs(name: &str) -> Source {
        Source::new(Signal::Logs, Kind::Service, name)
    }

    /// Feeds a meter from `syslog`. Each source sends 100 records every so many seconds.
    fn feed(meter: &mut Meter, seconds: std::ops::Range<i64>, sources: &[(&str, i64)]) {
        for second in seconds {
            meter.tick(WallTime(second * 1000), true);
            for (name, _) in sources.iter().filter(|(_, every)| second % every == 0) {
                meter.add(logs(name), &unclassified(100), &["syslog"], WallTime(second * 1000));
            }
        }
    }

    #[test]
    fn a_comparison_waits_only_for_affected_sources_that_are_slow_and_due_and_new() {
        let mut meter = Meter::new(Saved::new(0), WallTime(0));
        feed(&mut meter, 0..200, &[("ended", 20)]);
        feed(&mut meter, 200..590, &[("busy", 1), ("minutely", 60), ("rare", 290), ("once", 500)]);
        let carried = meter.carried(RECENT, WallTime(590_000));
        let deadlines = |setup: &Setup, request: &CompareRequest| {
            let waiting = Waiting::new(setup, &carried, request, (HALF_MINUTE, Duration::ZERO));
            Vec::from_iter(waiting.expected.into_iter().map(|it| (it.source.name, it.deadline.as_secs())))
        };
        let (setup, mut request) = (replacing("debug", "error"), CompareRequest::default());
        let expected = [("busy", 30), ("minutely", 75), ("once", 0), ("rare", 0)]
            .map(|(name, wait)| (name.to_owned(), wait));
        assert_eq!(deadlines(&setup, &request), expected);
        assert_eq!(deadlines(&replacing("route", "user"), &request), []);
        request.compared.push(source_hash(&setup.sources[1].streams[1], Some(&logs("minutely"))));
        assert!(deadlines(&setup, &request).iter().all(|(name, _)| name != "minutely"));
    }

    #[test]
    fn counts_judge_a_receiver_that_cannot_run_twice() {
        for (after, expected) in [
            (&[("a", 1), ("b", 60)][..], &[][..]),
            (&[("a", 1)], &["logs of service b fell from 1.4 a second to 0"]),
            (&[("a", 1), ("renamed", 60)], &[]),
        ] {
            let mut meter = Meter::new(Saved::new(0), WallTime(0));
            feed(&mut meter, 0..300, &[("a", 1), ("b", 60)]);
            let (carried, since) =
                (meter.carried(RECENT, WallTime(300_000)), meter.uptime(WallTime(300_000)));
            let waiting = Waiting::new(
                &replacing("rfc5424", "rfc3164"),
                &carried,
                &CompareRequest::default(),
                (HALF_MINUTE, Duration::ZERO),
            );
            let end =
                300 + waiting.watched.iter().map(|it| it.deadline.as_secs().cast_signed()).max().unwrap();
            feed(&mut meter, 300..end, after);
            let found = waiting.shrunk(
                &Vec::from_iter(&waiting.watched),
                &meter.carried(RECENT, WallTime(end * 1000)),
                since,
            );
            assert_eq!(Vec::from_iter(found.iter().map(|finding| &finding.detail)), expected);
        }
    }

    #[test]
    fn counts_judge_a_slow_file_that_the_copy_of_a_changed_receiver_has_not_had() {
        let mut meter = Meter::new(Saved::new(0), WallTime(0));
        for now in (0..300).step_by(10).map(|second| WallTime(second * 1000)) {
            meter.tick(now, true);
            meter.add(logs("audit"), &unclassified(1), &["filelog"], now);
        }
        let (setup, carried) = (replacing("a.log", "b.log"), meter.carried(RECENT, WallTime(300_000)));
        let waiting =
            Waiting::new(&setup, &carried, &CompareRequest::default(), (HALF_MINUTE, Duration::ZERO));
        assert_eq!(waiting.watched[0].twin.as_ref(), Some(&setup.sources[0].streams[1]));
        let found = waiting.shrunk(&[&waiting.watched[0]], &carried, meter.uptime(WallTime(300_000)));
        assert_eq!(found[0].detail, "logs of service audit fell from 6 a minute to 0");
    }

    #[test]
    fn metrics_that_were_exported_only_once_are_awaited_and_named_without_a_finding() {
        let mut meter = Meter::new(Saved::new(0), WallTime(0));
        meter.tick(WallTime(1000), true);
        meter.add(
            Source::new(Signal::Metrics, Kind::Service, "billing"),
            &unclassified(40),
            &["otlp"],
            WallTime(1000),
        );
        let (carried, since) = (meter.carried(RECENT, WallTime(20_000)), Duration::from_secs(20));
        let mut setup = replacing("1s", "9s");
        setup.counted.insert((Signal::Metrics, "otlp".to_owned()));
        let waiting =
            Waiting::new(&setup, &carried, &CompareRequest::default(), (HALF_MINUTE, Duration::ZERO));
        assert!(waiting.watched[0].is_unseen(&carried, since));
        assert_eq!(waiting.shrunk(&[&waiting.watched[0]], &carried, since), []);
    }

    #[test]
    fn a_full_sample_still_takes_a_source_that_sends_late() {
        let stream = Stream { signal: Signal::Logs, component: "otlp".to_owned() };
        let export = |name: &str| {
            let resource = serde_json::json!({ "attributes": [{ "key": "service.name", "value": { "stringValue": name } }] });
            let records = vec![serde_json::json!({ "observedTimeUnixNano": 5 }); 1000];
            let logs = serde_json::json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": records }] }] });
            crate::records::Telemetry::from_json(&logs.to_string()).unwrap()
        };
        let (mut sample, busy) = (Sample::new(Method::Tap, 1 << 20), export("busy"));
        while !sample.is_full() {
            sample.add(&stream, busy.clone());
        }
        let kept = sample.telemetry.count();
        sample.add(&stream, busy);
        sample.add(&stream, export("late"));
        assert!(sample.has(&stream, &logs("late")) && sample.telemetry.count() == kept + 3);
    }
}
