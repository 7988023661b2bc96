//! Tests of the data diff, on flat records.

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
    assert_eq!(details(&diff), ["drops 50 % of error logs for otlp"]);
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
    assert_eq!(details(&diff), ["drops 80 % of logs for otlp"]);
    let ExporterDiff { attributes, pairs, .. } = &diff.exporters[0];
    assert_eq!(
        *attributes,
        [AttributeDiff { place: "field".into(), key: "body".into(), changed: 4, ..Default::default() }]
    );
    assert_eq!(pairs[1], RecordPair { before: Some(before[5].clone()), after: Some(after[1].clone()) });
}

#[test]
fn a_removed_attribute_or_field_is_an_effect_and_an_added_or_changed_one_is_not() {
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
            "removes the resource attribute service.name from logs for otlp"
        ]
    );
}

#[test]
fn a_new_timestamp_or_order_drops_nothing() {
    let before = logs(10);
    let after: Vec<_> = before.iter().rev().map(|it| Record { time: "2".into(), ..it.clone() }).collect();
    assert_eq!(details(&run(&before, &before, &after)), [""; 0]);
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
    let cases: [(Edit, Edit, &[&str]); 6] = [
        (
            |it| it.attributes = map(&[("level", &it.severity)]),
            |it| it.attributes = map(&[("level", "info")]),
            &["overwrites the attribute level of logs for otlp"],
        ),
        (mask, |_| {}, &["exposes e-mail addresses in 100 % of logs for otlp"]),
        (|_| {}, mask, &[]),
        (
            |_| {},
            |it| it.resource = map(&[("service.name", "shop")]),
            &["overwrites the resource attribute service.name of logs for otlp"],
        ),
        (|_| {}, |it| it.body.truncate(9), &["overwrites the field body of logs for otlp"]),
        (|_| {}, |it| it.severity = "info".into(), &["drops 100 % of error logs for otlp"]),
    ];
    for (before, after, effects) in cases {
        assert_eq!(details(&run(&[], &edited(before), &edited(after))), effects);
    }
}

#[test]
fn only_a_drop_of_debug_logs_alone_needs_no_acceptance() {
    let mut before = logs(5);
    before[4].severity = "debug".into();
    let accepted = [4, 3].map(|kept| run(&[], &before, &before[..kept]).findings[0].is_accepted);
    assert_eq!(accepted, [true, false]);
}

#[test]
fn more_series_are_an_effect() {
    let users = |name: fn(usize) -> String| Vec::from_iter((0..24).map(|at| point("calls", "1", &name(at))));
    let (few, many) = (users(|at| (at % 2).to_string()), users(|at| at.to_string()));
    assert_eq!(details(&run(&many, &few, &many)), ["multiplies series by 12 for otlp"]);
    assert_eq!(details(&run(&many, &many, &few)), [""; 0]);
}

#[test]
fn points_of_a_connector_are_lost_only_with_their_metric() {
    let before = [point("calls", "1", "a"), point("calls", "2", "a"), point("duration", "1", "a")];
    let diff = run(&[], &before, &[point("calls", "7", "a"), point("duration", "7", "a")]);
    assert_eq!((details(&diff).len(), &diff.exporters[0].attributes[..]), (0, &[][..]));
    assert_eq!(
        details(&run(&[], &before, &[point("calls", "7", "a")])),
        ["drops 50 % of metric points for otlp"]
    );
}

#[test]
fn renaming_an_exporter_hides_no_drop_and_removing_one_adds_no_line() {
    let before = logs(10);
    let current = Exports::from([("old".to_owned(), before.clone())]);
    let diff = compare(&before, &current, &Exports::from([("new".to_owned(), Vec::new())]));
    assert_eq!(details(&diff), ["drops 100 % of error logs for new", "drops 100 % of logs for new"]);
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
