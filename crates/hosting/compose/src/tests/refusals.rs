//! Unsupported and unknown keys are reported with their location.

use super::*;

#[test]
fn every_unsupported_service_key_has_a_reason() {
    for (key, policy) in keys::SERVICE {
        let lines = format!("{key}: something");
        match policy {
            keys::KeyPolicy::Reject(reason) => assert_eq!(errors(&lines), [*reason], "{key}"),
            keys::KeyPolicy::Warn(reason) => assert_eq!(warnings(&lines), [*reason], "{key}"),
            keys::KeyPolicy::Ignore => assert_eq!(warnings(&lines), Vec::<String>::new(), "{key}"),
        }
        // A disabled key is accepted even if it is unsupported.
        for off in ["", "false", "[]", "{}"] {
            assert_eq!(errors(&format!("{key}: {off}")), Vec::<String>::new(), "{key}: {off}");
        }
    }
}

#[test]
fn refusals_have_file_line_column_and_path_and_cause_no_further_errors() {
    let text = "services:
  web:
    build: [.]
  db:
    image: postgres:17
    depends_on: [web]
    restrat: always
    networks: {front: {ipv4_address: 10.0.0.5}}
networks:
  front:
    ipam: {config: [{subnet: 10.0.0/24}]}
extra: 1
";
    let expected = [
        "compose.yaml:3:5: error: services.web.build: must be a string, not a list",
        "compose.yaml:7:5: error: services.db.restrat: unknown key \"restrat\"; did you mean restart?",
        "compose.yaml:11:21: error: networks.front.ipam.config[0]: invalid subnet \"10.0.0/24\"; write one like \
         172.20.0.0/24, from /8 to /30",
        "compose.yaml:12:1: error: extra: unknown key \"extra\"",
    ];
    assert_eq!(diagnostics(&[text]).lines().collect::<Vec<_>>(), expected);
}

#[test]
fn ignored_keys_are_warnings() {
    let text = web_file(
        "tty: true
container_name: shop-web
deploy:
  update_config: {parallelism: 2, delay: 10s}
  labels: {a: b}
networks: {back: {priority: 10}}",
    );
    let messages = lines(&project(&[&text]).warnings);
    let expected = [
        "compose.yaml:7:39: warning: services.web.deploy.update_config.delay: each replica is updated as \
         soon as the previous one is ready",
        "compose.yaml:8:7: warning: services.web.deploy.labels: service labels are not stored; use the \
         service's labels: for container labels",
        "compose.yaml:9:23: warning: services.web.networks.back.priority: all networks are attached at once",
    ];
    assert_eq!(messages.lines().collect::<Vec<_>>(), expected);
    assert!(errors("container_name: x\nscale: 2")[0].contains("cannot share a container name"));
}

#[test]
fn rejects_values_of_wrong_type() {
    for (lines, reason) in [
        ("image: [a]", "duplicate key \"image\""),
        ("ports: 80:80", "must be a list, not a single value"),
        ("environment: a", "must be a map of keys and values, not a single value"),
        ("environment: [[a]]", "must be a string, not a list"),
        ("deploy: [a]", "must be a map of keys and values, not a list"),
        ("read_only: maybe", "must be true or false, not \"maybe\""),
        ("scale: -1", "must be a whole number from 0 to 1000, not \"-1\""),
        ("user: 'a b'", "is not a valid user"),
        ("user: 'a:b:c'", "is not a valid user"),
        ("stop_signal: SIG", "is not a valid signal"),
        ("pull_policy: often", "use always, missing or never"),
        ("dns: example.org", "write an IP address"),
        ("pid: mine", "use one of: host"),
        ("devices: [sda]", "invalid device"),
        ("oom_score_adj: 2000", "from -1000 to 1000"),
        ("extra_hosts: [a]", "has no address"),
        ("extra_hosts: ['a=b']", "is not an IP address"),
        ("cap_add: [FLY]", "is not a Linux capability"),
        ("security_opt: ['secomp:unconfined']", "invalid security option"),
        ("sysctls: {vm.swappiness: 1}", "host-wide setting"),
        ("ulimits: {nofiles: 1}", "is not a ulimit name such as nofile"),
        ("ulimits: {nofile: {soft: 2, hard: 1}}", "exceeds the hard limit"),
        ("ulimits: {nofile: {soft: 2}}", "needs both soft and hard"),
        ("logging: {options: {max-size: big}}", "is not a valid size"),
        ("labels: {muster.host: a}", "are reserved"),
        ("environment: ['=a']", "invalid variable name"),
        (
            "volumes: [{type: volume, source: data, target: /a, volume: {subpath: a/../..}}]",
            "inside the volume",
        ),
        ("depends_on: {web: {condition: running}}", "invalid condition"),
        ("volumes: [{type: cluster, source: a, target: /a}]", "use volume, tmpfs or bind"),
        ("volumes: [{source: a, target: /a}]", "missing type"),
        ("secrets: [{source: key, mode: '99'}]", "is not a valid mode"),
        ("cpus: lots", "is not a valid CPU count"),
        ("mem_limit: lots", "is not a valid size"),
        ("stop_grace_period: soon", "is not a valid duration"),
    ] {
        let messages = errors(lines);
        assert!(messages.iter().any(|text| text.contains(reason)), "{lines}: {messages:?}");
    }
}

#[test]
fn rejects_missing_and_invalid_images() {
    assert_eq!(
        diagnostics(&["services:\n  a: {}\n  b: {image: }\n  c: {image: A}\n  d: {image: ''}\n"])
            .lines()
            .collect::<Vec<_>>(),
        [
            "compose.yaml:2:3: error: services.a: has no image",
            "compose.yaml:3:3: error: services.b: has no image",
            "compose.yaml:4:7: error: services.c.image: invalid repository \"A\"; each path component \
             must be lowercase letters and digits, separated by one dot, one or two underscores, or \
             hyphens",
            "compose.yaml:5:7: error: services.d.image: an image must not be empty",
        ]
    );
}

#[test]
fn names_follow_compose_rules() {
    let text =
        "services:\n  initContainer: {image: a}\n  _a.b-: {image: a}\nvolumes: {Data: }\nnetworks: {a.b: }\n";
    assert_eq!(project(&[text]).services.len(), 2);
    let messages =
        diagnostics(&["services:\n  a b: {image: a}\n  ..: {image: a}\nvolumes: {a/b: }\nnetworks: {é: }\n"]);
    assert_eq!(messages.matches("invalid name").count(), 4, "{messages}");
    let files = [SourceFile { name: "c", text: "services:\n  a: {image: a}\n" }];
    let (env, none) = (map(&[]), map(&[]));
    let input = Input { files: &files, env: &env, profiles: &[], project: None, env_files: &none };
    let message_for = |input: &Input<'_>| lines(&parse(input).unwrap_err());
    assert_eq!(message_for(&input), "error: the project has no name; write name: at the top of the file\n");
    assert!(
        message_for(&Input { project: Some("My Shop"), ..input })
            .contains("invalid project name \"My Shop\"")
    );
    assert_eq!(project_name("My Shop!"), Some("myshop".to_owned()));
    assert_eq!(project_name("_-shop-"), Some("shop".to_owned()));
    assert_eq!(project_name("!!"), None);
}
