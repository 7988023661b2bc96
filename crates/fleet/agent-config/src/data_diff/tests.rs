//! Tests of the data diff, on flat records.

mod live;

use proptest::prelude::*;

use super::*;

fn map(entries: &[(&str, &str)]) -> BTreeMap<String, String> {
    entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Every fifth is an error. All have the same time, as the lines of one read from a file may.
fn logs(count: usize) -> Vec<Record> {
    let log = |number: usize| Record {
        signal: "logs".into(),
        time: "1".into(),
        severity: if number.is_multiple_of(5) { "error" } else { "info" }.into(),
        body: format!("request {number} by user{number}@example.com took {number} ms"),
        fields: map(&[("trace_id", "ab")]),
        attributes: map(&[("route", "/")]),
        resource: map(&[("service.name", if number < 7 { "shop" } else { "cart" })]),
        bytes: 10,
        types: BTreeMap::new(),
    };
    (0..count).map(log).collect()
}

fn point(name: &str, time: &str, user: &str) -> Record {
    let mut point = Record { signal: "metrics".into(), severity: "none".into(), ..Record::default() };
    point.attributes = map(&[("user", user)]);
    Record { body: name.into(), time: time.into(), fields: map(&[("value", time)]), ..point }
}

fn run(input: &[Record], before: &[Record], after: &[Record]) -> DataDiff {
    let exports = |records: &[Record]| Exports::from([("otlp".to_owned(), records.to_vec())]);
    compare(input, &exports(before), &exports(after))
}

fn details(diff: &DataDiff) -> Vec<&str> {
    diff.effects.iter().map(|it| &*it.detail).collect()
}

#[test]
fn dropping_only_errors_is_named_although_the_volume_barely_changes() {
    let before = logs(100);
    let after: Vec<_> =
        before.iter().enumerate().filter(|(at, _)| at % 10 != 0).map(|it| it.1.clone()).collect();
    let diff = run(&before, &before, &after);
    assert_eq!(details(&diff), ["drops 50 % of error logs of service cart, service shop for otlp"]);
    assert_eq!(volume_drop(&diff).to_string(), "logs=10%");
    assert_eq!(
        diff.lines()[2..4],
        ["otlp: 100 -> 90 logs, 1000 -> 900 bytes", "  error  20 -> 10, 200 -> 100 bytes"]
    );
}

#[test]
fn a_redacted_record_is_paired_with_its_original_among_dropped_ones() {
    let before = logs(20);
    let mut after: Vec<_> = before.iter().filter(|it| it.severity == "error").cloned().collect();
    for (record, number) in after.iter_mut().zip([0, 5, 10, 15]) {
        record.body = format!("request {number} by *** took {number} ms");
    }
    let diff = run(&before, &before, &after);
    assert_eq!(details(&diff), ["drops all logs with the severity info for otlp"]);
    let ExporterDiff { attributes, pairs, .. } = &diff.exporters[0];
    assert_eq!(
        *attributes,
        [AttributeDiff { place: "field".into(), key: "body".into(), changed: 4, ..Default::default() }]
    );
    assert_eq!(pairs[1], RecordPair { before: Some(before[5].clone()), after: Some(after[1].clone()) });
}

#[test]
fn a_removed_or_changed_attribute_or_field_is_an_effect_and_an_added_one_is_not() {
    let before = logs(10);
    let mut after = before.clone();
    for record in &mut after {
        record.resource.clear();
        record.fields.clear();
        record.attributes = map(&[("route", "*"), ("env", "prod")]);
    }
    assert_eq!(
        details(&run(&before, &before, &after)),
        [
            "removes the field trace_id from logs for otlp",
            "removes the resource attribute service.name from logs for otlp",
            "changes the attribute route of logs in 10 records for otlp"
        ]
    );
}

#[test]
fn a_new_timestamp_or_order_drops_nothing() {
    let before = logs(10);
    let after: Vec<_> = before.iter().rev().map(|it| Record { time: "later".into(), ..it.clone() }).collect();
    assert_eq!(
        details(&run(&before, &before, &after)),
        ["changes the field time of logs in 10 records for otlp"]
    );
}

#[test]
fn changed_values_that_lose_or_expose_something_are_effects() {
    type Edit = fn(&mut Record);
    let edited = |edit: Edit| {
        Vec::from_iter(logs(10).into_iter().map(|mut it| {
            edit(&mut it);
            it
        }))
    };
    let mask: Edit = |it| it.body = it.body.replace("@example.com", "***");
    let cases: [(Edit, Edit, &[&str]); 8] = [
        (
            |it| it.attributes = map(&[("level", &it.severity)]),
            |it| it.attributes = map(&[("level", "info")]),
            &["changes the attribute level of logs of service shop in 2 records for otlp"],
        ),
        (mask, |_| {}, &["no longer masks the field body of logs for otlp"]),
        (|_| {}, mask, &[]),
        (
            |_| {},
            |it| it.resource = map(&[("service.name", "shop")]),
            &[
                "changes the resource attribute service.name of logs of service cart from cart to shop for otlp",
            ],
        ),
        (|_| {}, |it| it.body.truncate(9), &["truncates the field body of logs in 10 records for otlp"]),
        (
            |it| it.fields = map(&[("severity_number", if it.severity == "error" { "17" } else { "9" })]),
            |it| it.fields = map(&[("severity_number", "9")]),
            &["changes the field severity_number of logs of service shop from 17 to 9 for otlp"],
        ),
        (|_| {}, |it| it.attributes = map(&[("route", "/"), ("copy", &it.body)]), &[]),
        (
            mask,
            |it| it.body = "ann@example.com".into(),
            &[
                "exposes e-mail addresses in 100 % of logs for otlp",
                "overwrites the field body of logs with one value for otlp",
            ],
        ),
    ];
    for (before, after, effects) in cases {
        assert_eq!(details(&run(&[], &edited(before), &edited(after))), effects);
    }
}

#[test]
fn only_a_drop_of_debug_logs_alone_needs_no_acceptance() {
    let mut before = logs(5);
    before[4].severity = "debug".into();
    let accepted =
        [4, 3].map(|kept| run(&[], &before, &before[..kept]).findings.iter().all(|it| it.is_accepted));
    assert_eq!(accepted, [true, false]);
}

#[test]
fn more_series_are_an_effect() {
    let users = |name: fn(usize) -> String| Vec::from_iter((0..24).map(|at| point("calls", "1", &name(at))));
    let (few, many) = (users(|at| (at % 2).to_string()), users(|at| at.to_string()));
    let changed = "changes the attribute user of metric calls in 22 records for otlp";
    assert_eq!(details(&run(&many, &few, &many)), [changed, "multiplies the series of calls by 12 for otlp"]);
    assert_eq!(details(&run(&many, &many, &few)), [changed]);
}

#[test]
fn the_number_of_a_connectors_flushes_is_no_effect() {
    let before = [point("calls", "1", "a"), point("calls", "2", "a"), point("duration", "1", "a")];
    let diff = run(&[], &before, &[point("calls", "7", "a"), point("duration", "7", "a")]);
    assert_eq!((details(&diff).len(), &diff.exporters[0].attributes[..]), (0, &[][..]));
    assert_eq!(
        details(&run(&[], &before, &[point("calls", "7", "a")])),
        ["the metric duration is gone for otlp"]
    );
}

#[test]
fn renaming_an_exporter_hides_no_drop_and_removing_one_adds_no_line() {
    let before = logs(10);
    let current = Exports::from([("old".to_owned(), before.clone())]);
    let diff = compare(&before, &current, &Exports::from([("new".to_owned(), Vec::new())]));
    assert_eq!(
        details(&diff),
        ["drops all logs of service cart for new", "drops all logs of service shop for new"]
    );
    let diff = compare(&before, &current, &Exports::new());
    assert_eq!((details(&diff).len(), diff.exporters[0].records.after), (0, 0));
}

#[test]
fn a_key_from_the_data_cannot_add_lines_to_a_plan() {
    let after = logs(1);
    let before = [Record { attributes: map(&[("route", "/"), ("a\n! b", "secret")]), ..after[0].clone() }];
    assert_eq!(details(&run(&before, &before, &after)), ["removes the attribute a???b from logs for otlp"]);
}

#[test]
fn sources_are_listed_by_size() {
    let lines = sources(&logs(10)).into_iter().map(|it| format!("{}={} {}", it.key, it.value, it.bytes));
    let expected = ["service.name=shop 70", "service.name=cart 30", "severity=info 80", "severity=error 20"];
    assert_eq!(lines.collect::<Vec<_>>(), expected);
}

proptest! {
    #[test]
    fn exactly_the_missing_records_are_dropped(fates in proptest::collection::vec(0..3u8, 0..40)) {
        let before = logs(fates.len());
        let mut after = Vec::new();
        for (record, fate) in before.iter().zip(&fates).filter(|(_, fate)| **fate > 0) {
            let attributes = if *fate == 1 { record.attributes.clone() } else { map(&[("route", "*")]) };
            after.push(Record { attributes, ..record.clone() });
        }
        let diff = run(&before, &before, &after);
        let pairs = diff.exporters.iter().flat_map(|it| &it.pairs);
        let dropped: Vec<_> = pairs.filter(|it| it.after.is_none()).filter_map(|it| it.before.as_ref()).collect();
        let expected: Vec<_> = before.iter().zip(&fates).filter(|(_, fate)| **fate == 0).map(|it| it.0).collect();
        prop_assert_eq!(dropped, expected);
    }
}

#[test]
fn a_new_exporter_or_pipeline_that_bypasses_masking_is_named() {
    let clear = logs(10);
    let mask =
        |record: &Record| Record { body: record.body.replace("@example.com", "***"), ..record.clone() };
    let masked: Vec<_> = clear.iter().map(mask).collect();
    let exposed = |before: &[Record], exporter: &str, added: &[Record]| {
        let current = Exports::from([("otlp".to_owned(), before.to_vec())]);
        let mut draft = current.clone();
        draft.entry(exporter.to_owned()).or_default().extend_from_slice(added);
        compare(&clear, &current, &draft)
            .findings
            .iter()
            .any(|finding| finding.id().starts_with("unmasked/logs/"))
    };
    assert!(exposed(&masked, "otlp/audit", &clear));
    assert!(exposed(&masked, "otlp", &clear));
    assert!(!exposed(&masked, "otlp/audit", &masked));
    assert!(!exposed(&clear, "otlp/audit", &clear));
}
