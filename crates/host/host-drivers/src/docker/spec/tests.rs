//! Compares replica specifications with the resulting create requests.

use serde_json::{Value, json};

use super::*;
use crate::docker::FileDirs;

fn options() -> EngineOptions {
    EngineOptions {
        socket: "/run/docker.sock".into(),
        host: "hst_1".parse().unwrap(),
        files: FileDirs { files: "/var/lib/5050/files".into(), secrets: "/run/5050/secrets".into() },
        allow_host_paths: vec!["/usr".into()],
        host_access_file: None,
        program: None,
    }
}

fn state(replica: Value) -> DesiredState {
    let network = |id: &str, name: &str, third: u8| {
        json!({
            "id": id, "name": name, "bridge": "mst0", "project_id": "prj_1", "project": "shop",
            "subnet": format!("10.208.{third}.0/24"), "gateway": format!("10.208.{third}.1"),
        })
    };
    let mut base = json!({
        "replica_id": "rep_1", "service_id": "svc_1", "release_id": "rel_1", "project": "shop",
        "service": "web", "number": 1, "name": "shop-web-1-000001", "spec_hash": "ab",
        "image": {"ref": "nginx:1"},
    });
    base.as_object_mut().unwrap().extend(replica.as_object().unwrap().clone());
    serde_json::from_value(json!({
        "epoch": "e", "generation": 1,
        "networks": [network("net_1", "muster-shop-back-1", 4), network("net_2", "muster-shop-front-2", 5)],
        "volumes": [{"id": "vol_1", "name": "muster-shop-data-1"}],
        "files": [
            {"id": "fil_1", "sha256": "00", "size_bytes": 0},
            {"id": "fil_2", "sha256": "00", "size_bytes": 0, "secret": true},
        ],
        "replicas": [base],
    }))
    .unwrap()
}

fn build_request(replica: Value, minor: u16) -> Result<Request, String> {
    let state = state(replica);
    request(&options(), ApiVersion { major: 1, minor }, &state, &state.replicas[0], "nginx:1".to_owned())
}

fn body(replica: Value) -> Value {
    serde_json::to_value(build_request(replica, 41).unwrap().body).unwrap()
}

#[test]
fn request_includes_every_replica_option() {
    let body = body(json!({
        "command": ["serve"], "entrypoint": ["/app"], "workdir": "/w", "user": "1:2", "hostname": "web",
        "env": {"A": "1", "B": "2"},
        "mounts": [
            {"type": "volume", "volume_id": "vol_1", "target": "/data"},
            {"type": "file", "file_id": "fil_2", "target": "/run/secrets/key"},
            {"type": "tmpfs", "size_bytes": 1024, "target": "/tmp"},
            {"type": "host_path", "path": "/usr/share", "target": "/x", "read_only": true},
        ],
        "networks": [{"network_id": "net_1", "ip": "10.208.4.7"}, {"network_id": "net_2", "ip": "10.208.5.7"}],
        "extra_hosts": ["db:1.2.3.4"],
        "resources": {
            "cpu_millis": 1500, "memory_bytes": 100, "memory_swap_bytes": 200, "memory_reserved_bytes": 50,
            "pids": 9, "shm_bytes": 7, "ulimits": {"nofile": {"soft": 1, "hard": 2}},
        },
        "restart": {"policy": "on_failure", "max_retries": 3},
        "health": {"check": "exec", "command": ["CMD", "true"], "interval_ms": 1000, "timeout_ms": 500,
                   "start_period_ms": 2000, "retries": 4},
        "stop": {"signal": "SIGINT", "grace_ms": 1500},
        "labels": {"team": "a", "muster.host": "hst_other"},
        "logging": {"max_size_bytes": 1000, "max_files": 1},
        "security": {"cap_add": ["NET_ADMIN"], "cap_drop": ["ALL"], "read_only_root": true,
                     "no_new_privileges": true, "sysctls": {"net.core.somaxconn": "1"}},
    }));
    let host = &body["HostConfig"];
    assert_eq!(body["Cmd"], json!(["serve"]));
    assert_eq!(body["Entrypoint"], json!(["/app"]));
    assert_eq!(
        (&body["WorkingDir"], &body["User"], &body["Hostname"]),
        (&json!("/w"), &json!("1:2"), &json!("web"))
    );
    assert_eq!(body["Env"], json!(["A=1", "B=2"]));
    assert_eq!((&body["StopSignal"], &body["StopTimeout"]), (&json!("SIGINT"), &json!(2)));
    assert_eq!(body["Labels"]["team"], "a");
    assert_eq!(body["Labels"][labels::HOST], "hst_1");
    assert_eq!(body["Labels"][labels::SPEC_HASH], "ab");
    let check = json!({"Test": ["CMD", "true"], "Interval": 1_000_000_000, "Timeout": 500_000_000,
                       "StartPeriod": 2_000_000_000_i64, "Retries": 4});
    assert_eq!(body["Healthcheck"], check);
    let endpoints = json!({"muster-shop-back-1": {"IPAMConfig": {"IPv4Address": "10.208.4.7"}}});
    assert_eq!(body["NetworkingConfig"]["EndpointsConfig"], endpoints);
    assert_eq!(host["NetworkMode"], "muster-shop-back-1");
    assert_eq!(host["Dns"], json!(["10.208.4.1", "10.208.5.1"]));
    assert_eq!(
        host["DnsSearch"],
        json!([vec!["shop.internal".to_owned()], crate::dns::host_search_domains()].concat())
    );
    assert_eq!(host["ExtraHosts"], json!(["db:1.2.3.4"]));

    assert_eq!(
        host["Mounts"],
        json!([
            {"Type": "volume", "Source": "muster-shop-data-1", "Target": "/data", "ReadOnly": false},
            {"Type": "bind", "Source": "/run/5050/secrets/fil_2", "Target": "/run/secrets/key", "ReadOnly": true},
            {"Type": "tmpfs", "Target": "/tmp", "ReadOnly": false, "TmpfsOptions": {"SizeBytes": 1024}},
            {"Type": "bind", "Source": "/usr/share", "Target": "/x", "ReadOnly": true},
        ])
    );
    assert_eq!((&host["NanoCpus"], &host["Memory"]), (&json!(1_500_000_000), &json!(100)));
    assert_eq!((&host["MemorySwap"], &host["MemoryReservation"]), (&json!(200), &json!(50)));
    assert_eq!((&host["PidsLimit"], &host["ShmSize"]), (&json!(9), &json!(7)));
    assert_eq!(host["Ulimits"], json!([{"Name": "nofile", "Soft": 1, "Hard": 2}]));
    assert_eq!(host["RestartPolicy"], json!({"Name": "on-failure", "MaximumRetryCount": 3}));
    assert_eq!(host["LogConfig"]["Type"], "local");
    assert_eq!(
        host["LogConfig"]["Config"],
        json!({"max-size": "1000", "max-file": "1", "compress": "false"})
    );
    assert_eq!((&host["CapAdd"], &host["CapDrop"]), (&json!(["NET_ADMIN"]), &json!(["ALL"])));
    assert_eq!((&host["ReadonlyRootfs"], &host["Init"]), (&json!(true), &json!(true)));
    assert_eq!(host["SecurityOpt"], json!(["no-new-privileges"]));
    assert_eq!(host["Sysctls"], json!({"net.core.somaxconn": "1"}));
}

#[test]
fn first_network_has_the_default_route_and_others_attach_later() {
    let networks = json!({"networks": [
        {"network_id": "net_2", "ip": "10.208.5.7"}, {"network_id": "net_1", "ip": "10.208.4.7"},
    ]});
    let request = build_request(networks.clone(), 48).unwrap();
    let first = &request.body.networking_config.unwrap().endpoints_config.unwrap()["muster-shop-front-2"];
    assert_eq!(first.gw_priority, Some(1));
    assert_eq!(request.extra_networks.len(), 1);
    assert_eq!(
        (request.extra_networks[0].0.as_str(), request.extra_networks[0].1.gw_priority),
        ("muster-shop-back-1", None)
    );
    assert!(
        serde_json::to_string(&build_request(networks, 41).unwrap().body)
            .unwrap()
            .find("GwPriority")
            .is_none()
    );
}

#[test]
fn engine_health_check_is_disabled_for_agent_run_checks() {
    let test = |health: Value| body(json!({"health": health}))["Healthcheck"]["Test"].clone();
    assert_eq!(test(json!({"check": "tcp", "port": 80})), json!(["NONE"]));
    assert_eq!(test(json!({"check": "http", "port": 80, "path": "/"})), json!(["NONE"]));
    assert_eq!(test(json!({"check": "disabled"})), json!(["NONE"]));
    assert_eq!(test(json!({"check": "none"})), Value::Null);
}

#[test]
fn a_replica_without_a_network_has_none() {
    let host = body(json!({}))["HostConfig"].clone();
    assert_eq!(host["NetworkMode"], "none");
    assert_eq!((&host["Dns"], &host["RestartPolicy"]["Name"]), (&Value::Null, &json!("unless-stopped")));
}

#[test]
fn missing_volume_file_or_network_is_named_in_the_error() {
    let mount = |mount: Value| build_request(json!({"mounts": [mount]}), 41).unwrap_err();
    assert!(mount(json!({"type": "volume", "volume_id": "vol_9", "target": "/"})).contains("vol_9"));
    assert!(mount(json!({"type": "file", "file_id": "fil_9", "target": "/"})).contains("fil_9"));
    assert!(mount(json!({"type": "host_path", "path": "/etc", "target": "/x"})).contains("/etc"));
    let network = build_request(json!({"networks": [{"network_id": "net_9", "ip": "10.0.0.1"}]}), 41);
    assert!(network.unwrap_err().contains("net_9"));
}

/// These options depend on the kernel, file system or hardware, so they cannot be tested against a lab engine.
#[test]
fn overrides_reach_the_request_only_with_both_permissions() {
    let rate = json!([{"Path": "/dev/sda", "Rate": 1}]);
    let fields = json!({
        "Annotations": {"a": "b"}, "BlkioWeight": 10, "BlkioWeightDevice": [{"Path": "/dev/sda", "Weight": 10}],
        "BlkioDeviceReadBps": rate, "BlkioDeviceReadIOps": rate, "BlkioDeviceWriteBps": rate, "BlkioDeviceWriteIOps": rate,
        "CpuCount": 1, "CpuPercent": 1, "CpuRealtimePeriod": 1, "CpuRealtimeRuntime": 1, "Isolation": "default",
        "DeviceRequests": [{"Count": -1, "Capabilities": [["gpu"]]}], "MemorySwappiness": 1, "OomKillDisable": true,
        "StorageOpt": {"size": "1G"}, "VolumesFrom": ["other"], "MaskedPaths": [], "ReadonlyPaths": [],
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    let build = |deployment: bool, host: bool| {
        let state = state(json!({"engine": {"host_config": fields}, "host_access": deployment}));
        let options = EngineOptions { host_access_file: host.then(|| file.path().to_owned()), ..options() };
        request(&options, ApiVersion::NEWEST, &state, &state.replicas[0], String::new())
    };
    for refused in [build(true, false), build(false, true)] {
        assert!(refused.unwrap_err().contains("needs host access"));
    }
    let body = serde_json::to_value(build(true, true).unwrap().body).unwrap();
    for (field, value) in fields.as_object().unwrap() {
        assert_eq!(body["HostConfig"][field], *value, "{field}");
    }
}

#[test]
fn a_json_file_log_with_other_options_is_rotated_too() {
    let options = |driver: &str, options: Value| {
        let engine = json!({"host_config": {"LogConfig": {"Type": driver, "Config": options}}});
        body(json!({"engine": engine}))["HostConfig"]["LogConfig"]["Config"].clone()
    };
    let rotated = json!({"tag": "a", "max-size": "10485760", "max-file": "3"});
    assert_eq!(options("json-file", json!({"tag": "a"})), rotated);
    assert_eq!(options("json-file", json!({"max-size": "1g"})), json!({"max-size": "1g"}));
    assert_eq!(options("journald", json!({})), json!({}));
}

#[test]
fn an_image_with_its_own_init_system_is_process_one() {
    for (config, init) in [
        (json!({"Entrypoint": ["/init"]}), false),
        (json!({"Entrypoint": ["/lib/systemd/systemd"]}), false),
        (json!({"Entrypoint": ["entrypoint.sh"], "Cmd": ["/init"]}), false),
        (json!({"Entrypoint": ["entrypoint.sh"], "Env": ["S6_KEEP_ENV=1"]}), false),
        (json!({"Entrypoint": ["/app/db-init"]}), true),
        (json!({"Cmd": ["app", "init"]}), true),
    ] {
        let image = serde_json::from_value(config.clone()).unwrap();
        let mut body = build_request(json!({}), 41).unwrap().body;
        crate::docker::Engine::adapt_to_image(&image, &state(json!({})).replicas[0], &mut body);
        assert_eq!(body.host_config.unwrap().init, Some(init), "{config}");
    }
}

#[test]
fn capabilities_that_reach_the_host_need_both_permissions() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let build = |capability: &str, deployment: bool, host: bool| {
        let state = state(json!({"security": {"cap_add": [capability]}, "host_access": deployment}));
        let options = EngineOptions { host_access_file: host.then(|| file.path().to_owned()), ..options() };
        request(&options, ApiVersion::NEWEST, &state, &state.replicas[0], String::new()).map(drop)
    };
    for name in ["ALL", "SYS_MODULE", "cap_sys_admin", "DAC_READ_SEARCH", "SYS_TIME", "NOT_YET_INVENTED"] {
        for refused in [build(name, true, false), build(name, false, true)] {
            assert!(refused.unwrap_err().contains(&format!("cap_add: {name} needs host access")));
        }
        assert_eq!(build(name, true, true), Ok(()));
    }
    for name in ["NET_ADMIN", "cap_net_raw", "IPC_LOCK"] {
        assert_eq!(build(name, false, false), Ok(()));
    }
}

#[test]
fn joining_a_namespace_that_reaches_the_host_needs_host_access() {
    let build = |field: &str, target: Value| {
        let mut state =
            state(json!({"engine": {"host_config": {field: "service:a"}}, "joins": {"a": "rep_2"}}));
        let other = json!({"replica_id": "rep_2", "host_access": true, "engine": {"host_config": target}});
        state.replicas.extend(self::state(other).replicas);
        request(&options(), ApiVersion::NEWEST, &state, &state.replicas[0], String::new()).map(drop)
    };
    for refused in [build("NetworkMode", json!({"NetworkMode": "host"})), build("PidMode", json!({}))] {
        assert!(refused.unwrap_err().contains("a namespace of a needs host access"));
    }
    assert_eq!(build("NetworkMode", json!({"Privileged": true})), Ok(()));
}
