//! Tests of what a plan can name without a sample.

use super::*;

const BASE: &str = "
extensions: {file_storage: {directory: /state}}
receivers: {filelog/app: {storage: file_storage}, otlp: {}}
processors: {attributes: {actions: [{key: email, action: hash}]}, batch: {timeout: 1s}}
exporters: {otlp_http: {sending_queue: {storage: file_storage}}}
service: {pipelines: {logs: {receivers: [filelog/app, otlp], processors: [attributes, batch], exporters: [otlp_http]}}}";

fn replacing(from: &str, to: &str) -> Revisions {
    let parse = |text: &str| crate::yaml::parse(text.as_bytes()).unwrap().unwrap();
    Revisions { old: parse(BASE), new: parse(&BASE.replace(from, to)) }
}

#[test]
fn abandoned_state_and_removed_masking_are_effects() {
    let (receiver, exporter) = ("lost state/receivers/filelog/app", "lost state/exporters/otlp_http");
    for (from, to, ids) in [
        ("otlp_http", "otlp_http/vendor", &[exporter][..]),
        ("filelog/app", "file_log/web", &[receiver]),
        ("filelog/app", "file_log/app", &[]),
        ("/state", "/other", &[receiver, exporter]),
        ("[attributes, batch]", "[batch]", &["lost masking/logs"]),
        ("file_storage", "file_storage/main", &[]),
        ("attributes", "attributes/mask", &[]),
        ("1s", "9s", &[]),
    ] {
        assert_eq!(Vec::from_iter(replacing(from, to).effects().into_iter().map(|it| it.id)), ids, "{to}");
    }
}

#[test]
fn a_listener_that_admits_fewer_senders_is_named() {
    let open = "http: {endpoint: '0.0.0.0:4318'}";
    for (before, after, obstacle) in [
        (open, "http: {endpoint: 'localhost:4318'}", Some("stops listening on 0.0.0.0:4318")),
        (open, "http: {endpoint: '0.0.0.0:14318'}", Some("stops listening on 0.0.0.0:4318")),
        (open, "http: {}", Some("stops listening on 0.0.0.0:4318")),
        ("http: {}, grpc: {}", "http: {}", Some("stops listening on localhost:4317")),
        ("http: {}", "http: {tls: {cert_file: a}}", Some("starts to require TLS on localhost:4318")),
        ("http: {tls: {cert_file: a}}", "http: {tls: {cert_file: b}}", None),
        ("http: {}", "http: {endpoint: '127.0.0.1:4318'}, grpc: {}", None),
        ("http: {}", open, None),
    ] {
        let [old, new] = [before, after]
            .map(|protocols| replacing("otlp: {}", &format!("otlp: {{protocols: {{{protocols}}}}}")).new);
        let change = Revisions { old, new };
        let expected = obstacle.map(|text| format!("otlp {text}, which can cut off its senders"));
        assert_eq!(change.effects().pop().map(|effect| effect.detail), expected, "{after}");
        assert_eq!(change.edit().closes_listener, obstacle.is_some());
    }
}

/// The lines for a pipeline whose only component in a list, given as `ID: SETTINGS`, is replaced.
fn swapping(list: &str, components: [&str; 2]) -> String {
    let [old, new] = components.map(|component| {
        let (id, _) = component.split_once(':').unwrap();
        let text = format!("{list}: {{{component}}}\nservice: {{pipelines: {{logs: {{{list}: [{id}]}}}}}}");
        crate::yaml::parse(text.as_bytes()).unwrap().unwrap()
    });
    Revisions { old, new }.effects().into_iter().map(|effect| effect.detail).collect()
}

#[test]
fn a_component_is_compared_across_the_spellings_of_its_type() {
    let exporter = |new| swapping("exporters", ["otlphttp: {endpoint: a}", new]);
    assert_eq!(exporter("otlp_http: {endpoint: a}"), "");
    assert!(exporter("otlp_http: {endpoint: b}").ends_with("its endpoint changes from a to b"));
    let moved = ["tcplog: {listen_address: 'a:1'}", "tcp_log: {listen_address: 'a:2'}"];
    assert!(swapping("receivers", moved).starts_with("tcp_log stops listening on a:1"));
}

#[test]
fn a_server_of_any_type_is_told_from_a_scraper() {
    for (old, is_named) in [
        ("prometheusremotewrite: {endpoint: '0.0.0.0:1'}", true),
        ("webhookevent: {endpoint: 'node:1'}", true),
        ("custom: {webhook: {endpoint: '0.0.0.0:1'}}", true),
        ("redis: {endpoint: 'node:1'}", false),
    ] {
        let new = old.replace("0.0.0.0", "localhost").replace("node", "localhost");
        assert_eq!(swapping("receivers", [old, &new]).contains("stops listening"), is_named, "{old}");
        assert_eq!(swapping("receivers", [old, old]), "");
    }
}

#[test]
fn only_a_query_parameter_that_routes_is_part_of_the_destination() {
    let old = "clickhouse: {endpoint: 'tcp://db:9000?password=one&database=a&dial_timeout=1s'}";
    let change = |from: &str, to: &str| swapping("exporters", [old, &old.replace(from, to)]);
    assert!(change("=a", "=b").ends_with("from tcp://db:9000?database=a to tcp://db:9000?database=b"));
    assert_eq!(change("one", "two"), "");
    assert_eq!(change("1s", "9s"), "");
}

#[test]
fn a_log_receiver_without_storage_is_named_with_the_fix() {
    let change = replacing("app: {storage: file_storage}", "app: {}");
    assert_eq!(change.restart_notes(), [""; 0]);
    assert_eq!(
        Revisions { old: change.new.clone(), new: change.old }.restart_notes(),
        ["filelog/app skips the lines written during the restart, this once."]
    );
    let rereading = Revisions {
        old: change.new.clone(),
        ..replacing("app: {storage: file_storage}", "app: {start_at: beginning}")
    };
    assert_eq!(rereading.effects()[0].id, "lost state/receivers/filelog/app/start_at");
    assert!(rereading.restart_notes()[0].starts_with("filelog/app sends its logs again"));
    assert_eq!(
        Revisions { old: change.new.clone(), new: change.new }.restart_notes(),
        [
            "filelog/app skips the lines written during the restart; set its `storage` to a file_storage extension."
        ]
    );
}

#[test]
fn the_rollback_of_an_exclude_says_that_lines_are_sent_twice() {
    let excluding =
        replacing("app: {storage: file_storage}", "app: {storage: file_storage, exclude: [/var/log/*]}");
    assert_eq!(excluding.restart_notes(), [""; 0]);
    assert_eq!(
        Revisions { old: excluding.new, new: excluding.old }.restart_notes(),
        [
            "filelog/app reads the files that it gains from their start. Lines that an earlier revision has sent from them \
          are sent twice."
        ]
    );
}

#[test]
fn a_removed_receiver_is_retired_and_a_replaced_one_is_not() {
    let mut retired = Edit { keeps_receivers: true, ..Edit::default() };
    retired.retire(Role::Receiver, "otlp", Signal::Logs);
    assert_eq!(replacing(", otlp]", "]").edit(), retired);
    assert_eq!(replacing("filelog/app", "filelog/web").edit(), Edit::default());
}

#[test]
fn an_added_pipeline_keeps_the_old_ones_unless_it_changes_them() {
    let parse = |text: &str| crate::yaml::parse(text.as_bytes()).unwrap().unwrap();
    let added = BASE.replace("processors: {", "processors: {filter: {}, ").replace(
        "pipelines: {",
        "pipelines: {logs/errors: {receivers: [otlp], processors: [filter], exporters: [otlp_http/pager]}, ",
    );
    for (old, new, is_kept) in [
        (BASE, added.clone(), true),
        (BASE, added.replace("[attributes, batch]", "[attributes, filter, batch]"), false),
        (BASE, added.replace("[filelog/app, otlp]", "[filelog/app]"), false),
        (BASE, added.replace("logs: {", "logs/all: {"), false),
        (BASE, added.replace("action: hash", "action: delete"), false),
        ("processors: {batch: {timeout: 1s}}", added.clone(), false),
    ] {
        let change = Revisions { old: parse(old), new: parse(&new) };
        assert_eq!(change.edit().keeps_old_pipelines, is_kept, "{new}");
    }
}

#[test]
fn another_destination_is_named_and_another_key_is_not() {
    let base = "exporters: {out: {endpoint: 'https://app:pass1@eu.example.test/otlp?token=t1', timeout: 1s, logs: {topic: main},
        headers: {X-Scope-OrgID: prod, X-Route: blue1, api-key: key1, x-honeycomb-team: team1}}}";
    let parse = |text: &str| crate::yaml::parse(text.as_bytes()).unwrap().unwrap();
    for (from, to, change) in [
        ("prod", "staging", "header x-scope-orgid changes from prod to staging"),
        ("X-Scope-OrgID: prod,", "", "header x-scope-orgid is removed"),
        ("blue1", "green", "header x-route changes"),
        ("eu.", "us.", "endpoint changes from https://eu.example.test/otlp to https://us.example.test/otlp"),
        ("main", "test", "logs.topic changes from main to test"),
        ("X-Scope-OrgID", "X-Note: new, x-scope-orgid", ""),
        ("pass1", "pass2", ""),
        ("t1", "t2", ""),
        ("key1", "key2", ""),
        ("team1", "team2", ""),
        ("1s", "9s", ""),
    ] {
        let effects = Revisions { old: parse(base), new: parse(&base.replace(from, to)) }.effects();
        let details: String = effects.into_iter().map(|effect| effect.detail).collect();
        assert_eq!(details.trim_start_matches("out sends to another destination; its "), change);
    }
}

#[test]
fn a_scrape_interval_that_grows_beyond_five_minutes_is_named() {
    for (before, after, is_named) in
        [("10s", "10m", true), ("10m", "1h", true), ("10s", "5m", false), ("1h", "1h", false)]
    {
        let [old, new] = [before, after]
            .map(|interval| replacing("otlp: {}", &format!("otlp: {{collection_interval: {interval}}}")).new);
        let effect = Revisions { old, new }.effects().pop().map(|effect| effect.id);
        assert_eq!(effect.as_deref(), is_named.then_some("input fell/metrics/otlp"), "{before} to {after}");
    }
}

fn between(old: &str, new: &str) -> Revisions {
    let [old, new] = [old, new].map(|text| crate::yaml::parse(text.as_bytes()).unwrap().unwrap());
    Revisions { old, new }
}

#[test]
fn a_removed_protection_is_named_and_a_tuned_one_is_not() {
    for (list, old, new, consequence) in [
        ("exporters", "a: {}", "a: {retry_on_failure: {enabled: false}}", "a no longer retries"),
        ("exporters", "a: {}", "a/b: {retry_on_failure: {enabled: false}}", "a/b no longer retries"),
        ("exporters", "a: {}", "a: {sending_queue: {enabled: false}}", "a no longer has a queue"),
        ("exporters", "a: {sending_queue: {block_on_overflow: true}}", "a: {}", "a no longer waits"),
        ("exporters", "a: {}", "a: {retry_on_failure: {max_elapsed_time: 10s}}", "a retries for only 10s"),
        ("exporters", "a: {}", "a: {sending_queue: {queue_size: 10}}", "a queues only 10 requests"),
        (
            "exporters",
            "a: {sending_queue: {sizer: items, queue_size: 1000000}}",
            "a: {sending_queue: {sizer: items, queue_size: 5000}}",
            "a queues only 5000 items",
        ),
        ("exporters", "a: {wal: {directory: /wal}}", "a: {}", "a no longer has a write-ahead log"),
        ("receivers", "a: {retry_on_failure: {enabled: true}}", "a: {}", "a no longer retries"),
        ("processors", "memory_limiter: {}", "batch: {}", "removes the memory limiter of logs"),
        (
            "processors",
            "queue_batch: {}",
            "queue_batch: {block_on_overflow: false}",
            "queue_batch no longer waits",
        ),
        ("processors", "batch: {}", "queue_batch: {}", ""),
        ("processors", "memory_limiter: {}", "memory_limiter/logs: {}", ""),
        (
            "exporters",
            "a: {retry_on_failure: {enabled: false}}",
            "a: {retry_on_failure: {enabled: false}}",
            "",
        ),
        ("exporters", "a: {retry_on_failure: {enabled: true}}", "a: {}", ""),
        ("exporters", "a: {}", "a: {retry_on_failure: {max_elapsed_time: 0}}", ""),
        ("exporters", "a: {retry_on_failure: {max_elapsed_time: 1h}}", "a: {}", ""),
        ("exporters", "a: {sending_queue: {queue_size: 9000}}", "a: {sending_queue: {queue_size: 5000}}", ""),
    ] {
        let found = swapping(list, [old, new]);
        assert!(
            found.starts_with(consequence) && found.is_empty() == consequence.is_empty(),
            "{new}: {found}"
        );
    }
}

#[test]
fn patterns_that_begin_to_take_rotated_files_are_named() {
    for (old, new, copy) in [
        ("[/log/web.log]", "['/log/web.log*']", Some("web.log.1")),
        ("['${env:DIR}/*.log']", "['${env:DIR}/*']", Some("app.log.1")),
        ("['/log/**/*.log']", "['/log/**/*.{log,gz}']", Some("app.log.2.gz")),
        ("[/log/web.log]", "['/log/web*.log']", Some("web.1.log")),
        ("[/log/web.log]", "[/log/web.log, '/db/db.log*']", Some("db.log.1")),
        ("['/log/*'], exclude: ['/log/*.gz']", "['/log/*']", Some("app.2.gz")),
        ("['${env:DIR}/web.log', '${env:DIR}/worker.log']", "['${env:DIR}/*.log']", None),
        ("[/log/web.log]", "[/log/web.log, /log/db.log]", None),
        ("['/log/web.log*']", "['/log/web.log*', /log/db.log]", None),
        ("[/log/web.log]", "['/log/web.log*'], exclude: ['/log/web.log?*']", None),
    ] {
        let named = |setting: &str| {
            let [old, new] = [old, new].map(|include| format!("file_log: {{{setting}, include: {include}}}"));
            swapping("receivers", [&old, &new])
        };
        for setting in ["storage: file_storage", "start_at: beginning"] {
            let found = named(setting);
            let example = found.split_once("such as ").and_then(|(_, rest)| rest.split(',').next());
            assert_eq!(example, copy, "{old} to {new}: {found}");
        }
        assert_eq!(named("start_at: end"), "");
    }
}

const NODE: &str = "
extensions: {file_storage: {directory: /state}}
receivers: {otlp: {}, file_log: {include: [a]}, host_metrics: {}}
processors: {batch: {timeout: 1s}, transform: {}, filter: {}, sampler: {percent: 50}}
connectors: {span_metrics: {dimensions: [route]}}
exporters: {out: {timeout: 5s}}
service:
  telemetry: {logs: {level: info}}
  pipelines:
    logs: {receivers: [otlp, file_log], processors: [transform, batch], exporters: [out]}
    traces: {receivers: [otlp], processors: [sampler], exporters: [out, span_metrics]}
    metrics: {receivers: [host_metrics, span_metrics], processors: [batch], exporters: [out]}";

#[test]
fn an_edit_names_its_components_and_spares_the_signals_that_avoid_them() {
    for (from, to, names, spared) in [
        ("[transform, batch]", "[filter, transform, batch]", "processor filter", "traces metrics"),
        ("[transform, batch]", "[batch, transform]", "pipeline logs", "traces metrics"),
        ("include: [a]", "include: [b]", "receiver file_log", "traces metrics"),
        ("[otlp, file_log]", "[file_log]", "receiver otlp", "traces metrics"),
        ("percent: 50", "percent: 5", "processor sampler", "logs"),
        ("[route]", "[user]", "connector span_metrics", "logs"),
        ("timeout: 1s", "timeout: 2s", "processor batch", "traces"),
        ("timeout: 5s", "timeout: 6s", "exporter out", ""),
        ("/state", "/other", "extension file_storage", ""),
        ("level: info", "level: warn", "", ""),
    ] {
        let changed = between(NODE, &NODE.replace(from, to)).changed_components();
        let suffix = changed.suffix(None);
        assert_eq!(suffix.trim_start_matches(" (changed: ").trim_end_matches(')'), names);
        let signals = [Signal::Traces, Signal::Metrics, Signal::Logs].into_iter();
        let signals = Vec::from_iter(signals.filter(|signal| changed.spares(*signal)).map(Signal::as_str));
        assert_eq!(signals.join(" "), spared, "{to}");
    }
}

#[test]
fn a_finding_names_only_the_changes_that_can_have_caused_it() {
    let new = NODE.replace("percent: 50", "percent: 5").replace("5s", "6s").replace("[a]", "[b]");
    let changed = between(NODE, &new).changed_components();
    for (change, names) in
        [(Change::Dropped, "processor sampler"), (Change::Lost, "processor sampler, exporter out")]
    {
        let mut finding = fleet_model::finding::Finding::new(change, Signal::Traces, "spans".to_owned());
        changed.name_in(&mut finding);
        assert_eq!(finding.detail, format!("spans (changed: {names})"));
    }
}
