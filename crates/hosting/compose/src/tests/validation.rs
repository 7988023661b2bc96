//! Project-wide validation.

use hosting_model::service::Port;

use super::*;

fn error_lines(text: &str) -> Vec<String> {
    diagnostics(&[text]).lines().map(str::to_owned).collect()
}

#[test]
fn dependency_cycle_is_listed_in_order() {
    let text = "services:
  a: {image: x, depends_on: [b, e]}
  b: {image: x, depends_on: [c]}
  c: {image: x, depends_on: [d]}
  d: {image: x, depends_on: [b]}
  e: {image: x}
";
    let expected = "compose.yaml:3:17: error: services.b.depends_on: dependency cycle: b, c, d, b";
    assert_eq!(error_lines(text), [expected]);
    let self_dependency = "services:\n  a: {image: x, depends_on: [a]}\n";
    assert!(error_lines(self_dependency)[0].ends_with("cycle: a, a"));
}

#[test]
fn host_port_belongs_to_one_service() {
    let text = "services:
  a:
    image: x
    ports: [\"80:80\", \"53:53/udp\"]
  b:
    image: x
    ports: [\"127.0.0.1:80:8080\", \"53:53\"]
";
    let expected = "compose.yaml:7:13: error: services.b.ports[0]: host port 80/tcp is already used by \"a\"";
    assert_eq!(error_lines(text), [expected]);
    let different_hosts = "services:
  a:
    image: x
    ports: [\"80:80\"]
    x-muster: {placement: {host: north}}
  b:
    image: x
    ports: [\"80:80\"]
    x-muster: {placement: {host: south}}
";
    let ports: Vec<Vec<Port>> =
        project(&[different_hosts]).services.into_iter().map(|one| one.spec.ports).collect();
    assert_eq!(ports[0], ports[1]);
}

#[test]
fn service_healthy_dependency_needs_health_check() {
    let text = |check: &str| {
        format!(
            "services:\n  a: {{image: x, depends_on: {{b: {{condition: service_healthy}}}}}}\n  b: {{image: x{check}}}\n"
        )
    };
    assert_eq!(project(&[&text(", healthcheck: {test: a}")]).warnings, []);
    assert!(project(&[&text("")]).warnings[0].text.contains("has no healthcheck; unless"));
    assert!(error_lines(&text(", healthcheck: {disable: true}"))[0].contains("\" is disabled"));
}

#[test]
fn unused_declarations_are_dropped() {
    let text = "services:
  a: {image: x, networks: [n1], volumes: [\"v1:/a\"], secrets: [s1], configs: [c1]}
  b: {image: x, profiles: [off], networks: [n2], volumes: [\"v2:/a\"], secrets: [s2]}
networks: {n1: , n2: , n3: }
volumes: {v1: , v2: , v3: }
secrets: {s1: {file: a}, s2: {file: b}}
configs: {c1: {content: \"x$$y\"}, c2: {content: z}}
";
    let project = project(&[text]);
    let names = |list: Vec<&str>| list.join(" ");
    assert_eq!(names(project.networks.iter().map(|one| one.name.as_str()).collect()), "n1");
    assert_eq!(names(project.volumes.iter().map(|one| one.name.base.as_str()).collect()), "v1");
    assert_eq!(
        project.secrets,
        [Secret { name: "s1".to_owned(), source: SecretSource::File("a".to_owned()) }]
    );
    let content = ConfigSource::Content("x$y".to_owned());
    assert_eq!(project.configs, [Config { name: "c1".to_owned(), source: content }]);
}

#[test]
fn parses_secret_and_config_sources() {
    let text = |section: &str| {
        format!(
            "services:\n  a: {{image: x, secrets: [s], configs: [c]}}\nsecrets:\n  s: {section}\nconfigs:\n  c: {{content: x}}\n"
        )
    };
    let secret = |section: &str| project(&[&text(section)]).secrets[0].source.clone();
    assert_eq!(secret("{file: ./s}"), SecretSource::File("./s".to_owned()));
    assert_eq!(secret("{environment: TOKEN}"), SecretSource::Variable("TOKEN".to_owned()));
    assert_eq!(secret("{external: true}"), SecretSource::Stored("s".to_owned()));
    assert_eq!(secret("{external: true, name: shop.key}"), SecretSource::Stored("shop.key".to_owned()));
    assert!(error_lines(&text(""))[0].contains("missing source"));
    assert!(error_lines(&text("{file: a, environment: B}"))[0].contains("more than one source"));
    assert!(error_lines(&text("{content: x}"))[0].contains("unknown key"));
    let config = |section: &str, env: &[(&str, &str)]| {
        let text = format!("services:\n  a: {{image: x, configs: [c]}}\nconfigs:\n  c: {section}\n");
        Fixture::env(env).parse(&[&text]).map(|project| project.configs[0].source.clone())
    };
    assert_eq!(config("{file: ./c}", &[]).unwrap(), ConfigSource::File("./c".to_owned()));
    assert_eq!(config("{environment: A}", &[("A", "1")]).unwrap(), ConfigSource::Content("1".to_owned()));
    assert!(config("{environment: A}", &[]).unwrap_err()[0].text.contains("the variable \"A\" is not set"));
    assert!(config("{external: true}", &[]).unwrap_err()[0].text.contains("give file: or content:"));
}

#[test]
fn volume_options_with_host_paths_need_host_access() {
    let text = |options: &str| {
        format!(
            "services:\n  a: {{image: x, volumes: [\"v:/v\"]}}\nvolumes:\n  v: {{driver: local, driver_opts: {options}}}\n"
        )
    };
    let nfs = project(&[&text("{type: nfs, o: addr=10.0.0.1, device: ':/export'}")]);
    let options = map(&[("type", "nfs"), ("o", "addr=10.0.0.1"), ("device", ":/export")]);
    assert_eq!(nfs.volumes[0].options, options);
    for options in [
        "{type: none, o: bind, device: /etc}",
        "{type: overlay, device: overlay, o: 'lowerdir=/etc:/usr'}",
        "{type: none, o: bind, device: /srv/../etc}",
    ] {
        assert_eq!(only_service(project(&[&text(options)])).spec.needed_host_access().len(), 1, "{options}");
    }
}
