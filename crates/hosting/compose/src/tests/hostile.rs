//! Hostile input must quickly yield a project or errors, and never panic.

use proptest::prelude::*;

use super::*;

/// Parses the files and returns the messages. The test runner's timeout catches hangs.
fn messages(texts: &[&str]) -> Vec<String> {
    match Fixture::env(&[("BIG", &"x".repeat(10_000))]).parse(texts) {
        Ok(project) => vec![format!("{} services", project.services.len())],
        Err(problems) => problems.into_iter().map(|problem| problem.text).collect(),
    }
}

#[test]
fn errors_name_the_exceeded_limit() {
    assert_eq!(messages(&[&" ".repeat(MAX_TEXT + 1)]), ["the file exceeds 1 MiB"]);
    let many: String = (0..=MAX_SERVICES).map(|n| format!("  s{n}: {{image: a}}\n")).collect();
    assert_eq!(messages(&[&format!("services:\n{many}")]), ["a project has at most 200 services, not 201"]);
    let ports: String = (1..4200).map(|n| format!("      - \"{n}:{n}\"\n")).collect();
    let ports = format!("services:\n  a:\n    image: a\n    ports:\n{ports}");
    assert_eq!(
        messages(&[&ports]),
        ["a service publishes at most 4096 ports; use network_mode: host for more"]
    );
    assert_eq!(
        messages(&["services:\n  a: {image: a, ports: [\"1-65535:1-65535\"]}\n"]),
        ["a service publishes at most 4096 ports; use network_mode: host for more"]
    );
    let texts = vec!["{}"; MAX_FILES + 1];
    let files: Vec<SourceFile<'_>> = texts.iter().map(|text| SourceFile { name: "c", text }).collect();
    let (env, none) = (map(&[]), map(&[]));
    let input = Input { files: &files, env: &env, profiles: &[], project: None, env_files: &none };
    assert_eq!(parse(&input).unwrap_err()[0].text, "a project has 1 to 16 files");
    assert_eq!(parse(&Input { files: &[], ..input }).unwrap_err()[0].text, "a project has 1 to 16 files");
}

#[test]
fn many_repeats_of_a_port_range_are_refused() {
    for (key, range) in [("ports", "1000-2999:1000-2999"), ("ports", "1000-2999"), ("expose", "1000-2999")] {
        let repeated = |count| {
            let entries = format!("      - \"{range}\"\n").repeat(count);
            messages(&[&format!("services:\n  a:\n    image: a\n    {key}:\n{entries}")])
        };
        assert_eq!(repeated(3), ["1 services"], "{key}");
        assert_eq!(repeated(20_000), ["the same ports are repeated too often; list each port once"], "{key}");
    }
}

#[test]
fn rejects_non_compose_files() {
    assert_eq!(messages(&[""]), ["must be a map with services:"]);
    assert_eq!(messages(&["- a"]), ["must be a map with services:"]);
    assert_eq!(messages(&["{}"]), ["the files have no services"]);
    assert_eq!(messages(&["services: []"]), ["must be a map of keys and values, not a list"]);
    assert!(messages(&["a: [\n"])[0].starts_with("invalid YAML: "));
    assert!(messages(&["services: {a: {image: x}, a: {image: y}}"])[0].contains("duplicate key"));
    let two = "services: {a: {image: x}}\n---\nservices: {}\n";
    assert_eq!(messages(&[two]), ["1 services"]);
}

#[test]
fn anchor_extends_and_variable_expansion_is_bounded() {
    let mut bomb = "a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n".to_owned();
    for level in 1..12 {
        let items = vec![format!("*a{}", level - 1); 10].join(",");
        bomb += &format!("a{level}: &a{level} [{items}]\n");
    }
    assert!(messages(&[&bomb])[0].contains("more than 200000 values"));
    let long = "y".repeat(500_000);
    let with_copies = |count| {
        let copies = "      - *t\n".repeat(count);
        messages(&[&format!("x-t: &t {long}\nservices:\n  a:\n    image: a\n    command:\n{copies}")])
    };
    assert_eq!(with_copies(20), ["the files are too large after resolving anchors and extends"]);
    assert!(with_copies(1_000)[0].contains("more than 16 MiB of text after expanding aliases"));
    let text = format!("services:\n  a:\n    image: a\n    command: [{}]\n", "$BIG,".repeat(1_000));
    assert!(messages(&[&text])[0].contains("bytes of text"));
    let items: String = (0..5_000).map(|n| format!("{n},")).collect();
    let mut chain = format!("services:\n  s0: {{image: a, command: x, cap_add: [{items}]}}\n");
    for n in 1..100 {
        chain += &format!("  s{n}: {{extends: s0}}\n");
    }
    assert_eq!(messages(&[&chain]), ["the services are too large after resolving extends"]);
    let mut deep = "services:\n  s0: {image: a}\n".to_owned();
    for n in 1..150 {
        deep += &format!("  s{n}: {{extends: s{}}}\n", n - 1);
    }
    assert_eq!(messages(&[&deep]), ["150 services"]);
    let reversed: String = (0..150).map(|n| format!("  s{n}: {{extends: s{}}}\n", n + 1)).collect();
    let reversed = format!("services:\n{reversed}  s150: {{image: a}}\n");
    assert!(messages(&[&reversed])[0].contains("a chain of extends has at most 32 services"));
    let file = format!("A={}\n", "x".repeat(1 << 19));
    let fixture = Fixture { env_files: map(&[("a.env", &file)]), ..Fixture::default() };
    let services: String = (0..40).map(|n| format!("  s{n}: {{image: a, env_file: a.env}}\n")).collect();
    let problems = fixture.parse(&[&format!("services:\n{services}")]).unwrap_err();
    assert_eq!(problems[0].text, "the variables of all services exceed 8 MiB");
    let nested = format!("services: {}", "[".repeat(10_000));
    assert!(!messages(&[&nested]).is_empty());
}

#[test]
fn reports_at_most_200_problems() {
    let lines: String = (0..500).map(|n| format!("    k{n}: 1\n")).collect();
    let reported = messages(&[&format!("services:\n  a:\n    image: a\n{lines}")]);
    assert_eq!((reported.len(), reported[200].as_str()), (201, "300 more problems are not shown"));
}

/// Compose and YAML tokens, so that random input gets past the first line.
fn word() -> impl Strategy<Value = String> {
    let words = [
        "services",
        "web",
        "image",
        "nginx",
        "ports",
        "80:80",
        "volumes",
        "data:/d",
        "environment",
        "A=1",
        "deploy",
        "replicas",
        "3",
        "extends",
        "depends_on",
        "healthcheck",
        "test",
        "NONE",
        "networks",
        "secrets",
        "x-muster",
        "placement",
        "${A:-b}",
        "${",
        "$$",
        "!reset",
        "&a",
        "*a",
        "<<",
        "null",
        "true",
        "10s",
        "512m",
        "[",
        "]",
        "{",
        "}",
        ",",
        ": ",
        ":\n  ",
        ":\n    ",
        ":\n      ",
        "\n",
        "\n  ",
        "\n    ",
        "- ",
        "'",
        "\"",
        "#",
        "|",
        "\u{e9}",
        "\t",
        "\0",
    ];
    prop_oneof![4 => proptest::sample::select(words.to_vec()).prop_map(str::to_owned), 1 => ".{0,6}"]
}

proptest! {
    #[test]
    fn arbitrary_input_yields_project_or_errors(words in proptest::collection::vec(word(), 0..60), more in proptest::collection::vec(word(), 0..20)) {
        let (text, more) = (words.concat(), more.concat());
        for texts in [vec![text.as_str()], vec![text.as_str(), more.as_str()]] {
            if let Err(problems) = Fixture::default().parse(&texts) {
                prop_assert!(problems.iter().any(|problem| problem.severity == Severity::Error));
            }
        }

        let _ = dotenv::parse(&text, dotenv::Format::Standard, &map(&[]));
    }

    #[test]
    fn arbitrary_values_never_panic(key in proptest::sample::select(service_keys()), value in "[ -~]{0,24}") {
        let text = web_file(&format!("{key}: {value}"));
        let _ = Fixture::default().parse(&[&text]);
        let quoted = web_file(&format!("{key}: ['{}']", value.replace('\'', "")));
        let _ = Fixture::default().parse(&[&quoted]);
    }
}

fn service_keys() -> Vec<&'static str> {
    keys::SERVICE.iter().map(|(key, _)| *key).chain(keys::KNOWN_SERVICE_KEYS).chain(engine::keys()).collect()
}
