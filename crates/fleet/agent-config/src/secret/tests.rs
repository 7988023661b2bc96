//! Tests that any secret value is rendered intact and then scrubbed from reports.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn files(name: &str, body: &str) -> ConfigFiles {
    ConfigFiles::try_new([ConfigFile::new(name, None, body)]).unwrap()
}

fn rendered(name: &str, body: &str, value: &str) -> Result<String, Problem> {
    let files = render(&files(name, body), |name| (name == "S").then_some(value))?;
    Ok(files.into_vec().remove(0).body)
}

/// File name, body, and the string at `k` with `@` for the value.
const STYLES: &[(&str, &str, &str)] = &[
    ("a.yaml", "# é ü\né: ü\nk: ${secret:S} # note\nz: 1\n", "@"),
    ("a.yaml", "\u{feff}empty:\r\nk: 'it''s ${secret:S}' # é\r\nz: 1", "it's @"),
    ("a.yaml", "{k: \"${secret:S}/${secret:S}\", z: 1}", "@/@"),
    ("a.yaml", "b: |\n  é ü\nk: | # a > b\n\n  é\n  ${secret:S}\n\nz: 1\n", "\né\n@\n"),
    ("a.yaml", "z: 1\nk: >-\n  one\n  ${secret:S}", "one @"),
    ("a.yaml", "a:\n- &x !!str one\n  ${secret:S}\nk: *x\nz: 1\n", "one @"),
    ("a.yaml", "a:\n  b: &x # note\n    |-\n    !${secret:S}\n  # end\nk: *x\nz: 1\n", "!@"),
    ("a.json", r#"{"k":"Bearer ${secret:S}","z":1}"#, "Bearer @"),
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_value_arrives_intact_in_every_scalar_style_and_is_scrubbed_again(
        value in "([ -/:-@\\[-`{-~\n\r\t\0é😀\u{85}\u{2028}]|: | #|\\$\\{env:X\\}){0,8}Xq7Zk9[ -/\n\\\\]{0,4}"
    ) {
        let scrubber = Scrubber::new([("S", value.as_str())]);
        for (name, body, expected) in STYLES {
            let (text, format) = (rendered(name, body, &value).unwrap(), Format::of(name, ""));
            let read = |text: &str| document::read(format, text, 0, &mut Default::default()).unwrap().root.unwrap();
            let root = read(&text);
            prop_assert_eq!(root.get("k").unwrap().text().unwrap(), expected.replace('@', &value));
            prop_assert_eq!(root.get("z").unwrap().text(), Some("1"));
            let scrubbed = scrubber.scrub_file(format, &text);
            prop_assert!(!scrubbed.contains("Xq7Zk9") && read(&scrubbed).get("z").is_some(), "{}", scrubbed);
        }
    }
}

#[test]
fn dollar_signs_are_escaped_only_for_a_collector() {
    for (name, head, expected) in [
        ("a.yaml", "exporters:\n  x:", "a$$$$b$${env:X}"),
        ("a.yaml", "exporters::otlp::endpoint:", "a$$$$b$${env:X}"),
        ("untyped", "service:\n  telemetry:", "a$$$$b$${env:X}"),
        ("a.yaml", "service:\n  flush:", "a$$b${env:X}"),
        ("a.yaml", "processors:\n-", "a$$b${env:X}"),
    ] {
        let text = rendered(name, &format!("{head} ${{secret:S}}\n"), "a$$b${env:X}").unwrap();
        assert_eq!(text, format!("{head} \"{expected}\"\n"));
    }
}

#[test]
fn comments_escaped_references_and_inserted_values_are_not_expanded() {
    let body = "# ${secret:GONE}\na: $${secret:GONE}\nb: ${env:X}\nc: ${secret:S}\n";
    assert_eq!(references(&files("", body)), ["S".to_owned()].into());
    assert_eq!(rendered("", body, "${secret:T}").unwrap(), body.replace("${secret:S}", "\"${secret:T}\""));
}

#[test]
fn a_bad_reference_is_reported_with_its_position_and_fix() {
    for (name, body, position, message) in [
        ("", "a: |\n  ${secret:S}\n  x ${secret:T}\n", (3, 5), "muster configs secrets set T"),
        ("a.json", "{\n\"a\": \"${secret:T}\"}", (2, 7), "not found"),
        ("", "a: ${secret:S:-default}", (1, 4), "write ${secret:NAME}"),
        ("", "a: ${env:X:-${secret:S}}", (1, 13), "nested"),
        ("", "a:\n  ${secret:S}: b", (2, 3), "part of a key"),
        ("a.conf", "pass ${secret:S}\n", (1, 6), "line breaks"),
    ] {
        let problem = rendered(name, body, "two\nlines").unwrap_err();
        assert!(
            (problem.line, problem.column) == position && problem.message.contains(message),
            "{problem:?}"
        );
    }
    assert_eq!(rendered("key.pem", "${secret:S}\n", "two\nlines").unwrap(), "two\nlines\n");
    let large = rendered("a.conf", &"${secret:S}".repeat(50_000), &"x".repeat(MAX_VALUE_BYTES));
    assert!(large.unwrap_err().message.contains("exceeds"));
}

#[test]
fn quoted_encoded_folded_and_overlapping_values_are_scrubbed() {
    let scrubber =
        Scrubber::new([("S", "p@ss \"w$rd\""), ("T", "first-line\nsecond-line"), ("U", "line-three")]);
    for (text, expected) in [
        (r#"bad "p@ss \"w$$rd\"""#, r#"bad "${secret:S}""#),
        ("?p=p%40ss+%22w%24rd%22", "?p=<redacted>"),
        ("cEBzcyAidyRyZCI=", "<redacted>"),
        ("near second-line-three.", "near <redacted>."),
    ] {
        assert_eq!(scrubber.scrub_text(text), expected);
    }
    let yaml = "a: p@ss\n  \"w$rd\"\nb: |-\n  first-line\n  second-line\nc: [line-three]\n";
    let expected = "a: \"${secret:S}\"\nb: \"${secret:T}\"\nc: [\"${secret:U}\"]\n";
    assert_eq!(scrubber.scrub_file(Format::Yaml, yaml), expected);
}

#[test]
fn an_ordinary_word_is_scrubbed_only_as_a_whole_word() {
    let scrubber = Scrubber::new([("S", "postgres"), ("T", "secret")]);
    let once = scrubber.scrub_text("postgresql://u:postgres@db");
    assert_eq!(once, "postgresql://u:${secret:S}@db");
    assert_eq!(scrubber.scrub_text(&once), once);
    assert_eq!(scrubber.scrub_attribute("postgres-1"), "postgres-1");
}
