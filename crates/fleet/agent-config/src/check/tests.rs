//! Tests for configuration validation. Most compare the full list of problems.

use super::*;

fn check_all(files: &[(&str, &str)]) -> Vec<String> {
    let files = files.iter().map(|(name, body)| ConfigFile::new(*name, None, *body));
    let problems = check(&ConfigFiles::try_new(files).unwrap());
    problems
        .into_iter()
        .map(|Problem { file, line, column, severity, message }| {
            format!("{file}:{line}:{column} {severity}: {message}")
        })
        .collect()
}

const VALID_CONFIG: &str = "\
receivers: {otlp: {protocols: {grpc: null}}}
processors: {batch: null}
connectors: {spanmetrics: null}
exporters: {debug: null}
extensions: {health_check: null}
service:
  extensions: [health_check]
  pipelines:
    traces: {receivers: [otlp], processors: [batch], exporters: [spanmetrics, debug]}
    metrics: {receivers: [spanmetrics], exporters: [debug]}
";

#[test]
fn a_good_configuration_has_no_problem() {
    assert_eq!(check_all(&[("", VALID_CONFIG)]), [""; 0]);
    assert_eq!(check_all(&[("a.txt", "[{"), ("b.json", "{\"a\": 1}")]), [""; 0]);
}

#[test]
fn a_structured_file_without_sections_is_a_warning() {
    let empty = "the file is empty";
    for body in ["", "\n", "# only a comment\n", "---\n", "null\n"] {
        assert_eq!(check_all(&[("", body)]), [format!(":0:0 warning: {empty}")], "{body:?}");
    }
    let value = "this is a single value; a Collector reads a map with sections such as receivers";
    let list = "this is a list; a Collector reads a map with sections such as receivers";
    assert_eq!(check_all(&[("", "hello\n")]), [format!(":1:1 warning: {value}")]);
    assert_eq!(check_all(&[("", "- a\n")]), [format!(":1:1 warning: {list}")]);
    let several = check_all(&[("a.yaml", "hello"), ("b.json", "[1]"), ("c.txt", "hello"), ("d.txt", "")]);
    assert_eq!(several.len(), 2, "{several:?}");
    assert!(several[0].starts_with("a.yaml:") && several[1].starts_with("b.json:"), "{several:?}");
    assert_eq!(check_all(&[("", "{}")]), [""; 0], "a map, if an empty one");
}

#[test]
fn a_pipeline_that_cannot_work_is_an_error() {
    let text = "\
receivers: {otlp: null}
exporters: {debug: null}
service:
  pipelines:
    traces:
      receivers: [otlp, jaeger]
      processors: [batch]
      exporters: [debug]
    logs: {receivers: [otlp], exporters: null}
    metrics: {receivers: [], exporters: [debug]}
";
    assert_eq!(
        check_all(&[("c.yaml", text)]),
        [
            "c.yaml:6:25 warning: the pipeline traces uses the receiver jaeger, which is not defined",
            "c.yaml:7:20 warning: the pipeline traces uses the processor batch, which is not defined",
            "c.yaml:9:5 error: the pipeline logs has no exporters",
            "c.yaml:10:5 error: the pipeline metrics has no receivers",
        ]
    );
}

#[test]
fn suspicious_settings_are_warnings() {
    let text = "\
receivers: {otlp: null, otlp/b: null}
connectors: {c1: null, c2: null}
exporters: {debug: null}
extensions: {zpages: null}
templates: {}
service:
  extensions: [opamp]
  pipelines:
    traces: {receivers: [otlp, otlp], exporters: [debug, c2]}
    spans: {receivers: [otlp], exporters: [debug]}
";
    assert_eq!(
        check_all(&[("c.yaml", text)]),
        [
            "c.yaml:1:25 warning: no pipeline uses the receiver otlp/b",
            "c.yaml:2:14 warning: no pipeline uses the connector c1",
            "c.yaml:2:24 warning: no pipeline receives from the connector c2",
            "c.yaml:4:14 warning: the extension zpages is not listed in service.extensions",
            "c.yaml:5:1 warning: unknown Collector section templates",
            "c.yaml:7:16 warning: the extension opamp is not defined",
            "c.yaml:9:32 warning: the pipeline traces lists otlp twice",
            "c.yaml:10:5 warning: the pipeline spans has an unknown signal; use traces, metrics, logs or \
             profiles",
        ]
    );
}

#[test]
fn files_are_read_together_as_agents_merge_them() {
    let parts = "exporters: {debug: null}\nservice: {pipelines: {traces: {exporters: [debug]}}}\n";
    let rest = "receivers: {otlp: null}\nservice: {pipelines: {traces: {receivers: [otlp]}}}\n";
    assert_eq!(check_all(&[("a.yaml", parts), ("b.yaml", rest)]), [""; 0]);
    assert_eq!(
        check_all(&[("a.yaml", parts), ("b.yaml", &rest.replace("[otlp]", "[x]"))]),
        [
            "b.yaml:1:13 warning: no pipeline uses the receiver otlp",
            "b.yaml:2:44 warning: the pipeline traces uses the receiver x, which is not defined",
        ]
    );
}

#[test]
fn provider_references_are_not_validated() {
    let text = "\
receivers: ${file:receivers.yaml}
exporters: {debug: null}
service: {pipelines: {traces: {receivers: [otlp], exporters: [\"${env:EXPORTER}\", debug]}, logs: \"${env:LOGS}\"}}
";
    assert_eq!(check_all(&[("", text)]), [""; 0]);
}

#[test]
fn syntax_errors_in_any_file_suppress_other_checks() {
    let broken = "a: 1\na: 2\n";
    assert_eq!(
        check_all(&[("a.yaml", broken), ("b.json", "{\"a\": }"), ("c.yaml", "a: 1\n---\nb: 2\n")]),
        [
            "a.yaml:2:1 error: duplicate key \"a\"",
            "b.json:1:7 error: expected value",
            "c.yaml:2:1 warning: a second YAML document starts here; agents read only the first",
        ]
    );
    let half = "service: {pipelines: {traces: {receivers: [otlp]}}}";
    assert_eq!(check_all(&[("a.yaml", broken), ("b.yaml", half)]).len(), 1);
}

#[test]
fn problems_are_capped() {
    let keys: String = (0..1000).map(|number| format!("k{number}: 1\n")).collect();
    assert_eq!(check_all(&[("", &(keys + "service: {pipelines: {}}"))]).len(), MAX_PROBLEMS);
}

#[test]
fn invalid_files_error_becomes_a_problem_naming_the_file() {
    let error = ConfigFiles::try_new([ConfigFile::new("../a", None, "")]).unwrap_err();
    let Problem { file, line, severity, message, .. } = Problem::from(&error);
    assert_eq!((file.as_str(), line, severity), ("../a", 0, Severity::Error));
    assert_eq!(message, "invalid file name \"../a\": it has a \"..\" component");
}

#[test]
fn an_overlay_with_a_partial_pipeline_is_accepted_with_a_warning() {
    for overlay in [
        "service: {pipelines: {logs: {exporters: [nop]}}}",
        "service:\n  pipelines:\n    logs::exporters: [nop]",
        "service::pipelines::logs::exporters: [nop]",
    ] {
        let problems = check_all(&[("", &format!("exporters::nop:\n{overlay}"))]);
        let expected =
            "warning: the pipeline logs has no receivers; the agent's local files must supply them";
        assert!(matches!(&problems[..], [only] if only.ends_with(expected)), "{problems:?}");
    }
}

#[test]
fn an_overwritten_value_is_a_warning_that_names_the_merge_order_and_the_winner() {
    let overlay = "service::pipelines::metrics::exporters: [debug, spanmetrics]";
    assert_eq!(
        check_all(&[("base.yaml", VALID_CONFIG), ("a.yaml", overlay)]),
        [
            "base.yaml:10:52 warning: service.pipelines.metrics.exporters is also set in a.yaml, and base.yaml wins: \
          files merge in name order (a.yaml, base.yaml); rename them to change the order"
        ]
    );
    assert_eq!(check_all(&[("a.yaml", VALID_CONFIG), ("b.yaml", VALID_CONFIG)]), [""; 0], "equal values");
    assert_eq!(check_all(&[("a.yaml", "level: 1"), ("b.yaml", "level: 2")]), [""; 0], "not a Collector");
}

#[test]
fn an_unnamed_file_beside_named_ones_is_accepted_and_merged_last() {
    let problems = check_all(&[("", "exporters::debug::x: 1"), ("z.yaml", "exporters::debug::x: 2")]);
    assert!(matches!(&problems[..], [only] if only.contains("the unnamed file wins")), "{problems:?}");
}

#[test]
fn extension_lists_of_several_files_are_concatenated() {
    let overlay = "extensions: {pprof: }\nservice: {extensions: [pprof]}";
    assert_eq!(check_all(&[("a.yaml", VALID_CONFIG), ("b.yaml", overlay)]), [""; 0]);
}

#[test]
fn secret_references_are_accepted() {
    let text = VALID_CONFIG.replace("{debug: null}", "\n  debug:\n    key: ${secret:KEY}");
    assert_eq!(check_all(&[("", &text)]), [""; 0]);
}

#[test]
fn a_path_key_of_any_length_is_bounded() {
    assert_eq!(check_all(&[("", &format!("? exporters{}\n: 1", "::a".repeat(100_000)))]), [""; 0]);
}

#[test]
fn many_warnings_do_not_hide_an_error() {
    let keys: String = (0..1000).map(|number| format!("k{number}: 1\n")).collect();
    let problems = check_all(&[("", &(keys + "service: {pipelines: {logs: }}"))]);
    assert!(problems.last().unwrap().contains("error: the pipeline logs has no"));
}

#[test]
fn common_syntax_errors_name_their_cause() {
    for (name, body, cause) in [
        ("a.yaml", "```yaml\na: 1\n```", "Markdown code fence"),
        ("a.json", "{\n // note\n}", "does not allow comments"),
        ("a.json", "\u{feff}{}", "byte order mark"),
        ("a.json", "", "error: the file is empty"),
    ] {
        assert!(check_all(&[(name, body)])[0].contains(cause), "{body}");
    }
}

#[test]
fn a_flow_sequence_may_close_at_the_indentation_of_its_key() {
    let text = VALID_CONFIG.replace("[health_check]", "[\n    \"health_check\"\n  ]");
    assert_eq!(check_all(&[("", &text)]), [""; 0]);
}

#[test]
fn pipelines_where_a_collector_does_not_look_get_a_warning() {
    for (text, expected) in [
        ("receivers: {otlp: }\nservice:\npipelines: {logs: }\n", "belong under service"),
        ("mode: daemonset\nconfig: {service: {pipelines: {logs: }}}\n", "Helm values"),
        ("apiVersion: v1\nkind: ConfigMap\ndata: {relay: text}\n", "ConfigMap"),
    ] {
        let found = check_all(&[("c.yaml", text)]).concat();
        assert!(found.contains(expected), "{text}: {found}");
    }
}
