//! Keys that reach the Engine API, and keys that tie services, networks and volumes together.

use hosting_model::service::*;
use serde_json::json;

use super::*;

#[test]
fn container_options_become_engine_api_fields() {
    for (lines, expected) in [
        ("mem_limit: 64m\nmemswap_limit: -1", json!({"MemorySwap": -1})),
        ("group_add: [audio, 44]\ncpu_shares: 512", json!({"GroupAdd": ["audio", "44"], "CpuShares": 512})),
        ("cpuset: '0'\nprivileged: false\ndns_search: []", json!({"CpusetCpus": "0"})),
        ("dns: 10.0.0.1\npid: host", json!({"Dns": ["10.0.0.1"], "PidMode": "host"})),
        ("tmpfs: ['/run:uid=1000', '/a:exec']", json!({"Tmpfs": {"/run": "uid=1000", "/a": "exec"}})),
        ("logging: {driver: none}", json!({"LogConfig": {"Type": "none", "Config": {}}})),
        ("logging: {options: {tag: a}}", json!({"LogConfig": {"Type": "json-file", "Config": {"tag": "a"}}})),
        ("security_opt: ['label:user:a']", json!({"SecurityOpt": ["label=user:a"]})),
        ("gpus: all", json!({"DeviceRequests": [{"Count": -1, "Capabilities": [["gpu"]]}]})),
        (
            "deploy: {resources: {reservations: {devices: [{device_ids: ['0'], capabilities: [gpu]}]}}}",
            json!({"DeviceRequests": [{"DeviceIDs": ["0"], "Capabilities": [["gpu"]]}]}),
        ),
        (
            "devices: ['/dev/a:r']",
            json!({"Devices": [{"PathOnHost": "/dev/a", "PathInContainer": "/dev/a", "CgroupPermissions": "r"}]}),
        ),
        (
            "blkio_config: {weight: 300, device_read_bps: [{path: /dev/a, rate: 1k}]}",
            json!({"BlkioWeight": 300, "BlkioDeviceReadBps": [{"Path": "/dev/a", "Rate": 1024}]}),
        ),
    ] {
        assert_eq!(json!(container(lines).engine.host_config), expected, "{lines}");
    }
    for (lines, expected) in [
        ("tty: true\nexpose: [80]", json!({"Tty": true, "ExposedPorts": {"80/tcp": {}}})),
        ("volumes: [/cache/]", json!({"Volumes": {"/cache": {}}})),
        ("healthcheck: {interval: 5s}", json!({"Healthcheck": {"Interval": 5_000_000_000_u64}})),
    ] {
        assert_eq!(json!(container(lines).engine.config), expected, "{lines}");
    }
    let parsed = container("platform: linux/arm64\npull_policy: never");
    assert_eq!((parsed.engine.platform.as_deref(), parsed.pull), (Some("linux/arm64"), Pull::Never));
}

#[test]
fn a_seccomp_profile_is_sent_as_its_content() {
    let fixture = Fixture { env_files: map(&[("p.json", "{ \"a\": 1 }")]), ..Fixture::default() };
    let spec = only_service(fixture.parse(&[&web_file("security_opt: [seccomp=p.json]")]).unwrap()).spec;
    assert_eq!(spec.container.engine.host_config["SecurityOpt"], json!(["seccomp={\"a\":1}"]));
}

fn service_pair(first: &str, second: &str) -> [ServiceSpec; 2] {
    let project =
        project(&[&format!("services:\n  a: {{image: a, {first}}}\n  b: {{image: b, {second}}}\n")]);
    [0, 1].map(|index| project.services[index].spec.clone())
}

#[test]
fn joining_a_network_namespace_depends_on_its_owner() {
    for mode in ["service:b", "container:vpn"] {
        let [a, b] = service_pair(&format!("network_mode: '{mode}'"), "container_name: vpn");
        assert_eq!((a.container.engine.network_mode(), a.container.networks.len()), (Some("service:b"), 0));
        assert_eq!((a.depends_on[0].service.as_str(), b.update.order), ("b", Order::StopFirst));
    }
    assert_eq!(container("network_mode: bridge"), container(""));
    assert_eq!(service("network_mode: host\nports: ['80:80']").spec.ports, []);
}

#[test]
fn container_names_hostnames_and_link_aliases_resolve() {
    let [_, b] = service_pair("links: ['b:sql']", "container_name: Shop-DB, hostname: db.local");
    assert_eq!(b.container.networks[0].aliases, ["db.local", "shop-db", "sql"]);
}

#[test]
fn a_service_whose_completion_is_awaited_is_a_one_shot() {
    let [a, b] = service_pair("depends_on: {b: {condition: service_completed_successfully}}", "");
    assert_eq!((a.one_shot, b.one_shot, b.container.restart), (false, true, Restart::Never));
}

#[test]
fn volumes_from_shares_mounts_including_anonymous_ones() {
    let [a, b] = service_pair("volumes_from: ['b:ro']", "volumes: [./a:/a, /var/www]");
    assert_eq!(a.volumes(), [bind::DATA_VOLUME, "shared.b.var.www"].into());
    assert_eq!(a.shared.volumes, b.shared.volumes);
    assert!(a.container.mounts.iter().all(|mount| mount.read_only));
}

#[test]
fn placement_constraints_choose_hosts() {
    let lines = "deploy: {placement: {constraints: [node.hostname == n1, node.labels.disk==ssd, node.role == manager]}}";
    let Placement { host, selector, .. } = service(lines).spec.placement;
    assert_eq!((host.as_deref(), selector.as_deref()), (Some("n1"), Some("disk=ssd")));
    assert_eq!(warnings(lines).len(), 1);
}

#[test]
fn networks_and_volumes_can_be_external_and_have_fixed_addresses() {
    let text =
        "services: {a: {image: a, volumes: [old:/a], networks: {proxy: , own: {ipv4_address: 172.20.0.5}}}}
networks: {proxy: {external: true}, own: {ipam: {config: [{subnet: 172.20.0.9/24}]}}}
volumes: {old: {external: {name: legacy}}}";
    let Project { networks, volumes, services, .. } = project(&[text]);
    assert_eq!(networks[0].subnet.as_deref(), Some("172.20.0.0/24"));
    assert_eq!((networks[1].external, networks[1].shared_name.as_deref()), (true, Some("proxy")));
    assert_eq!(volumes[0].engine_name, Some((VolumeOrigin::External, "legacy".to_owned())));
    assert_eq!(services[0].spec.container.networks[0].ipv4_address, Some([172, 20, 0, 5].into()));
    for address in ["172.20.1.5", "172.20.0.1", "172.20.0.255"] {
        assert!(diagnostics(&[&text.replace("172.20.0.5", address)]).contains("is not available"));
    }
}

#[test]
fn a_service_that_must_become_healthy_cannot_complete() {
    let [a, b] = service_pair("depends_on: {b: {condition: service_healthy}}", "");
    assert_eq!((a.can_complete(), b.can_complete()), (true, false));
}

#[test]
fn a_container_of_the_project_is_joined_by_the_name_that_compose_gives_it() {
    let [a, _] = service_pair("network_mode: 'container:demo-b-1'", "");
    assert_eq!(a.container.engine.network_mode(), Some("service:b"));
}

#[test]
fn serious_warnings_come_first_however_many_others_there_are() {
    let unset: Vec<_> = (0..120).map(|n| format!("'V{n}=${{U{n}}}'")).collect();
    let relabelled: Vec<_> = (0..120).map(|n| format!("'data:/d{n}:z'")).collect();
    let (unset, relabelled) = (unset.join(", "), relabelled.join(", "));
    let messages =
        warnings(&format!("environment: [{unset}]\nvolumes: [{relabelled}, '/run/docker.sock:/s']"));
    assert!(messages[0].contains("full access to the host"), "{messages:?}");
    assert!(messages[1].contains("SELinux") && messages[101].contains("U0 is not set"), "{messages:?}");
    assert_eq!(messages[201..], ["40 more problems are not shown"]);
}

#[test]
fn update_config_sets_the_minimum_uptime_and_the_failure_action() {
    let rollback = "deploy: {update_config: {monitor: 30s, failure_action: rollback}}";
    let expected = Update { monitor_ms: Some(30_000), ..Update::new(Order::StartFirst) };
    assert_eq!(service(rollback).spec.update, expected);
    assert_eq!(warnings(rollback), Vec::<String>::new());
    let pause = "deploy: {update_config: {failure_action: pause}}";
    assert!(service(pause).spec.update.keeps_failed);
    assert_eq!(warnings(pause), Vec::<String>::new());
    assert!(
        errors("deploy: {update_config: {failure_action: undo}}")[0].contains("rollback, pause or continue")
    );
}
