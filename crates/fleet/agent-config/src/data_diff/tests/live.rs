//! Tests of a supervisor's comparison, from OTLP to the text of its findings.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::comparison::{Method, Sample, align_twins};
use crate::data_diff::{Comparison, LiveInput, compare_live, confirm, diff};
use crate::records::generate::{Generated as _, Generator};
use crate::records::{Signal, Telemetry};
use crate::replay::Replayed;
use crate::sampling::Stream;

const NONE: [&str; 0] = [];

fn exported(telemetry: &Telemetry) -> Replayed {
    Replayed { exporters: [("otlp".to_owned(), telemetry.clone())].into(), limits: Vec::new() }
}

fn parse(text: &str) -> Telemetry {
    Telemetry::from_json(text).unwrap()
}

/// Both configurations get `input`.
fn run(input: &str, before: &str, after: &str) -> Comparison {
    let input = LiveInput { shared: parse(input), ..LiveInput::default() };
    compare_live(&input, &exported(&parse(before)), &exported(&parse(after)))
}

fn twins(before: &str, after: &str, cut: &[Signal]) -> Comparison {
    let input =
        LiveInput { twins: parse(&format!("{before}{after}")), cut: cut.to_vec(), ..LiveInput::default() };
    compare_live(&input, &exported(&parse(before)), &exported(&parse(after)))
}

fn open(comparison: &Comparison) -> Vec<String> {
    let open = comparison.findings.iter().filter(|finding| !finding.is_accepted);
    open.map(|finding| finding.detail.replace(" for otlp", "")).collect()
}

fn replacing(before: &str, from: &str, to: &str) -> Vec<String> {
    assert!(before.contains(from), "{before}");
    open(&run(before, before, &before.replace(from, to)))
}

fn attribute(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

fn resource(service: &str) -> Value {
    json!({ "attributes": [attribute("service.name", service), attribute("deployment.environment.name", "production")] })
}

/// Twenty spans of each name in each of three services.
fn spans(keeps: impl Fn(&str, &str, usize) -> bool) -> String {
    let span = |number: usize| {
        let service = ["cart", "health-records", "web"][number % 3];
        let name = ["GET /health", "GET /orders"][number % 2];
        let span = json!({ "spanId": format!("{:016x}", number + 1), "name": name, "attributes": [attribute("code", "200")] });
        let all = json!({ "resourceSpans": [{ "resource": resource(service), "scopeSpans": [{ "spans": [span] }] }] });
        keeps(service, name, number / 6).then(|| all.to_string())
    };
    (0..120).filter_map(span).collect()
}

fn log(millis: u64, body: &str, attributes: &[Value]) -> String {
    let log = json!({ "observedTimeUnixNano": millis * 1_000_000, "body": { "stringValue": body }, "attributes": attributes });
    json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": [log] }] }] }).to_string()
}

fn sums(time: u64, values: [u64; 2]) -> String {
    let metric = |name: &str, unit: &str, value: u64| {
        let points = [json!({ "timeUnixNano": time, "asInt": value })];
        json!({ "name": name, "unit": unit, "sum": { "aggregationTemporality": 2, "dataPoints": points } })
    };
    let metrics = [metric("cpu.time", "s", values[0]), metric("requests", "1", values[1])];
    json!({ "resourceMetrics": [{ "resource": resource("web"), "scopeMetrics": [{ "metrics": metrics }] }] })
        .to_string()
}

#[test]
fn a_changed_attribute_is_named_and_only_descriptive_values_are_quoted() {
    let all = spans(|_, _, _| true);
    for (from, to, detail) in [
        (
            "production",
            "staging",
            "changes the resource attribute deployment.environment.name of spans from production to staging",
        ),
        (
            "cart",
            "node",
            "changes the resource attribute service.name of spans of service cart from cart to node",
        ),
        (r#""200""#, r#""private""#, "changes the attribute code of spans in 120 records"),
        (
            r#""stringValue":"200""#,
            r#""intValue":"200""#,
            "converts the attribute code of spans from string to int",
        ),
        ("code", "status", "replaces the attribute code of spans with the attribute status"),
    ] {
        assert_eq!(replacing(&all, from, to), [detail]);
    }
}

#[test]
fn another_temporality_scale_unit_or_name_of_a_metric_is_named() {
    let before = sums(1, [3, 7]);
    assert_eq!(
        replacing(&before, r#"Temporality":2"#, r#"Temporality":1"#),
        [
            "changes the field sum.aggregation_temporality of metric cpu.time, metric requests from cumulative to delta"
        ]
    );
    assert_eq!(
        open(&run(&before, &before, &sums(1, [3000, 7000]))),
        ["multiplies the field value of metric cpu.time, metric requests by 1000"]
    );
    assert_eq!(
        replacing(&before, r#""s""#, r#""ms""#),
        ["changes the field unit of metric cpu.time from s to ms"]
    );
    assert_eq!(replacing(&before, "requests", "calls"), ["the metric requests is gone, and calls is new"]);
}

#[test]
fn another_description_of_a_metric_stops_nothing() {
    let before =
        sums(1, [3, 7]).replace(r#""name":"requests""#, r#""name":"requests","description":"Calls""#);
    assert!(before.contains("Calls"));
    assert_eq!(replacing(&before, "Calls", "Answered requests"), [""; 0]);
}

#[test]
fn a_filter_that_is_too_wide_reads_differently_from_the_correct_one() {
    let all = spans(|_, _, _| true);
    let dropping = |drops: fn(&str, &str, usize) -> bool| {
        open(&run(&all, &all, &spans(|service, name, round| !drops(service, name, round))))
    };
    let correct = "drops all spans with the name GET /health";
    assert_eq!(dropping(|_, name, _| name.contains("health")), [correct]);
    assert_eq!(
        dropping(|service, name, _| name.contains("health") || service.contains("health")),
        [correct, "drops all spans of service health-records"]
    );
    assert_eq!(
        dropping(|service, name, _| service == "web" && name == "GET /orders"),
        ["drops 50 % of spans of service web (name GET /orders)"]
    );
    assert_eq!(
        dropping(|_, _, round| round >= 5),
        ["drops 75 % of spans of service cart, service health-records, service web"]
    );
}

#[test]
fn a_removed_filter_is_only_reported_unless_the_volume_grows_fivefold() {
    let all = spans(|_, _, _| true);
    let half = spans(|_, name, _| name != "GET /health");
    let restored = run(&all, &half, &all);
    assert_eq!(open(&restored), NONE);
    assert_eq!(restored.reports, ["passes more spans on"]);
    assert_eq!(open(&run(&all, &spans(|_, _, round| round < 2), &all)), ["multiplies spans by 10"]);
    assert_eq!(open(&run(&all, &all, &all.repeat(2))), ["multiplies spans by 2"]);
    assert!(open(&run(&all, &half, &half.repeat(2)))[0].ends_with("twice"));
}

#[test]
fn a_parsed_timestamp_must_be_near_the_time_of_reading() {
    let now = 1_800_000_000;
    let dated = |seconds: u64| {
        replacing(
            &log(now * 1000, "a", &[]),
            r#""body""#,
            &format!(r#""timeUnixNano":"{seconds}000000000","body""#),
        )
    };
    assert_eq!(dated(now - 5), NONE);
    for wrong in [1094, now + 3600] {
        assert_eq!(dated(wrong), ["sets the field time of logs far from when they were read"]);
    }
}

#[test]
fn a_mask_passes_only_if_it_takes_nothing_but_private_values() {
    let before = log(1, "paid order 17 by ann@example.com from 10.0.0.1 with password=hunter2", &[]);
    for private in ["ann@example.com", "10.0.0.1", "hunter2", "password=hunter2"] {
        assert_eq!(replacing(&before, private, "***"), NONE, "{private}");
    }
    for greedy in ["order 17 by ann@example.com", "17"] {
        assert_eq!(replacing(&before, greedy, "***"), ["changes the field body of logs in 1 record"]);
    }
    let [sample, masked] = [before, log(1, "***", &[])].map(|text| parse(&text));
    assert_eq!(diff(&sample, &exported(&sample), &exported(&masked)).effects[0].kind, "changed values");
    for (key, findings) in [("user.id", 0), ("http.route", 1)] {
        assert_eq!(
            replacing(&log(1, "a", &[attribute(key, "plain")]), "plain", &"f".repeat(64)).len(),
            findings
        );
    }
}

#[test]
fn parsing_a_body_is_only_reported_unless_text_is_lost() {
    let before = log(1, r#"{"level":"warn","message":"disk full"}"#, &[]);
    let parsed = run(&before, &before, &log(1, "disk full", &[attribute("level", "warn")]));
    assert_eq!(open(&parsed), NONE);
    assert_eq!(parsed.reports, ["adds the attribute level of logs", "moves the field body of logs"]);
    assert_eq!(run(&before, &before, &log(1, "disk", &[attribute("level", "warn")])).findings.len(), 1);
}

#[test]
fn joined_stack_traces_pass_and_dropped_ones_do_not() {
    let traces = |records: fn(u64, [String; 3]) -> String| -> String {
        let lines =
            |number| [format!("request {number} failed"), "  at pay()".to_owned(), "  at main()".to_owned()];
        (1..20).map(|number| records(number * 1000, lines(number))).collect()
    };
    let split = traces(|at, lines| lines.map(|line| log(at, line.trim(), &[])).concat());
    let joined = twins(&split, &traces(|at, lines| log(at + 7, &lines.join("\n"), &[])), &[]);
    assert_eq!(open(&joined), NONE);
    assert!(matches!(joined.findings[0].volume_percent, Some(28..=34)), "what the counters will show");
    let dropped = twins(&split, &traces(|at, lines| log(at + 7, &lines[0], &[])), &[]);
    assert_eq!(dropped.findings[0].id(), "dropped/logs/some");
}

#[test]
fn a_multiline_pattern_that_never_matches_is_a_finding() {
    let formats: [fn(u64) -> String; 3] = [
        |number| format!("2027-01-05 10:00:{number:02} INFO request {number}"),
        |number| format!("{}.{number}.0.1 - - \"GET / HTTP/1.1\" 200", number * 8),
        |number| format!(r#"{{"level":"info","request":{number}}}"#),
    ];
    let file = [attribute("log.file.name", "web.log")];
    for entry in formats {
        let split: String = (0..30).map(|number| log(number * 1000, &entry(number), &file)).collect();
        let ten = |first: u64| {
            log(first * 1000 + 7, &Vec::from_iter((first..first + 10).map(entry)).join("\n"), &file)
        };
        let joined = twins(&split, &[0, 10, 20].map(ten).concat(), &[]);
        assert_eq!(
            open(&joined),
            ["joins 27 separate logs of file web.log to others, as if a multiline pattern missed them"]
        );
    }
}

#[test]
fn twins_that_fill_up_still_show_a_lost_file_and_take_a_new_one_for_no_loss() {
    let stream = Stream { signal: Signal::Logs, component: "filelog".to_owned() };
    // Each file gets 100 lines a second.
    let read = |files: &[&str], delay: u64| {
        let mut sample = Sample::new(Method::Twins, 1 << 20);
        for number in 1..1100 {
            for file in files {
                let name = attribute("log.file.name", file);
                sample.add(&stream, parse(&log(number * 10 + delay, &format!("{file}{number}"), &[name])));
            }
        }
        assert!(sample.is_complete(&stream));
        sample
    };
    for (files, findings) in
        [(&["a", "b"][..], &["drops all logs of file c"][..]), (&["a", "b", "c", "d"], &[])]
    {
        let mut samples = [read(&["a", "b", "c"], 0), read(files, 3)];
        align_twins(samples.iter_mut());
        assert!(!samples.iter().any(Sample::is_cut));
        let [before, after] = samples.map(|sample| sample.telemetry.to_json());
        assert_eq!(open(&twins(&before, &after, &[])), findings);
    }
}

#[test]
fn what_differs_between_two_runs_of_one_configuration_is_no_finding() {
    let lines = |numbers: std::ops::Range<u64>, delay: u64| -> String {
        numbers.map(|number| log(number * 100 + delay, &format!("line {number};"), &[])).collect()
    };
    assert_eq!(open(&twins(&lines(1..90, 0), &lines(8..93, 3), &[])), NONE, "other edges");
    assert_eq!(open(&twins(&lines(1..90, 0), &lines(90..180, 3), &[Signal::Logs])), NONE, "other lines");
    assert_eq!(open(&twins(&sums(1, [3, 7]), &sums(2, [4, 9]), &[])), NONE, "two scrapes");
    assert_eq!(open(&run("", &(sums(1, [0, 0]) + &sums(2, [3, 7])), &sums(3, [3, 7]))), NONE, "two flushes");
    let stamped = |value: &str| log(1, "a", &[attribute("seen", value)]);
    assert_eq!(
        open(&run(&log(1, "a", &[]), &stamped("1800000000123"), &stamped("1800000002456"))),
        NONE,
        "Now()"
    );

    let drawn = |old, new| run("", &stamped(old), &stamped(new));
    for (second_old, findings) in [("x", 1), ("z", 0)] {
        let mut comparison = drawn("x", "y");
        confirm(&mut comparison, &drawn(second_old, "y"), &drawn("x", second_old));
        assert_eq!((comparison.findings.len(), comparison.not_compared.len()), (findings, 1 - findings));
    }
}

/// What a finding calls the field at this path.
fn field_name(path: &[&'static str]) -> String {
    match path {
        [.., "attributes" | "filtered_attributes", _] => "attribute".to_owned(),
        [.., "metadata", _] => "metadata".to_owned(),
        [.., "metrics", "name"] => "is gone".to_owned(),
        [.., "scope", "name"] => "field scope of".to_owned(),
        [.., "status", field] => format!("status_{field}"),
        [.., "spans", "start_time_unix_nano"] | [.., "log_records" | "data_points", "time_unix_nano"] => {
            "field time of".to_owned()
        }
        [.., "end_time_unix_nano"] => "duration_ns".to_owned(),
        [.., "observed_time_unix_nano"] => "observed_time".to_owned(),
        [.., "data_points", "as_int" | "as_double"] => "field value of".to_owned(),
        _ => format!("{} of", path[path.len() - 1].trim_start_matches("r#")),
    }
}

/// Changes one value of generated telemetry. Returns the number of values.
fn assert_change_is_named(seed: usize, pick: usize) -> usize {
    let mut generator = Generator::new(seed, None);
    let before = Telemetry::generate(&mut generator);
    let index = pick % generator.paths.len();
    let after = Telemetry::generate(&mut Generator::new(seed, Some(index)));
    let input = LiveInput { shared: before.clone(), ..LiveInput::default() };
    let comparison = compare_live(&input, &exported(&before), &exported(&after));
    let path = &generator.paths[index];
    // A description is only reported.
    let found =
        if path.last() == Some(&"description") { comparison.reports.clone() } else { open(&comparison) };
    assert!(found.iter().any(|detail| detail.contains(&field_name(path))), "{path:?}: {found:?}");
    generator.paths.len()
}

/// The generator fills whatever a message declares, so a new field fails here until a finding names it.
#[test]
fn every_field_of_every_message_is_compared() {
    for seed in 0..10 {
        for index in 1..assert_change_is_named(seed, 0) {
            assert_change_is_named(seed, index);
        }
    }
}

proptest! {
    #[test]
    fn a_change_to_one_random_field_gives_a_finding_that_names_it(seed: usize, pick: usize) {
        assert_change_is_named(seed, pick);
    }
}

#[test]
fn a_rule_for_card_numbers_may_not_take_the_numbers_of_orders() {
    for private in
        ["4111111111111111", "4111 1111 1111 1111", "4111-1111-1111-1111", "+49 30 1234567", "078-05-1120"]
    {
        assert_eq!(
            replacing(&log(1, &format!("paid with {private}, thanks"), &[]), private, "****"),
            NONE,
            "{private}"
        );
    }
    assert_eq!(replacing(&log(1, "shipped 2027010412345678", &[]), "2027010412345678", "****").len(), 1);
    for id in ["2027010412345678", "4111111111111111", "0b9c1c7e-52f4-4b6e-9d3e-0123456789ab"] {
        assert_eq!(replacing(&log(1, "shipped", &[attribute("order.id", id)]), id, "****").len(), 1, "{id}");
    }
}

#[test]
fn one_lost_series_is_a_finding_if_both_twins_scraped_together() {
    let scrape = |millis: u64, codes: &[&str]| {
        let point = |code: &&str| json!({ "timeUnixNano": millis * 1_000_000, "asInt": 1, "attributes": [attribute("code", code)] });
        let metric =
            json!({ "name": "requests", "gauge": { "dataPoints": Vec::from_iter(codes.iter().map(point)) } });
        let target = json!({ "attributes": [attribute("service.instance.id", "web:9100")] });
        json!({ "resourceMetrics": [{ "resource": target, "scopeMetrics": [{ "metrics": [metric] }] }] })
            .to_string()
    };
    let before = scrape(10_000, &["200", "404", "500"]);
    for (millis, codes, count) in [
        (10_003, &["200", "404"][..], 1),
        (9_997, &["xx"], 1),
        (10_003, &["200", "404", "500"], 0),
        (14_000, &["200", "404"], 0),
    ] {
        let findings = open(&twins(&before, &scrape(millis, codes), &[]));
        assert_eq!(findings.len(), count, "{codes:?} at {millis}: {findings:?}");
        assert!(findings.iter().all(|it| it.starts_with("drops") && it.contains("requests")), "{findings:?}");
    }
}
