//! The checks, on the fields of `docker info` and the addresses that such machines have.

use host_proto::message::SubnetUser;
use serde_json::{Value, json};

use super::*;

/// Docker on Debian, with some fields of its `/info` replaced.
fn machine(changes: Value) -> Facts {
    let mut info = json!({
        "ServerVersion": "29.1.3", "DockerRootDir": "/var/lib/docker", "CgroupVersion": "2",
        "MemoryLimit": true, "CpuCfsQuota": true, "PidsLimit": true,
        "SecurityOptions": ["name=apparmor", "name=seccomp,profile=builtin", "name=cgroupns"],
    });
    info.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    Facts {
        engine: Ok(EngineInfo::from_system_info(serde_json::from_value(info).unwrap())),
        has_nft: true,
        mounted_dirs: [Options::default().files(), Options::default().secrets()],
        range: "10.208.0.0/12".parse().unwrap(),
        used_subnets: vec![block("10.128.0.2/32"), block("10.224.0.0/12")],
        firewall: Ok(None),
        used_ports: vec![22, 8080],
        disks: vec![disk("/", 40 << 30)],
    }
}

fn block(block: &str) -> UsedSubnet {
    UsedSubnet { by: SubnetUser::Interface, block: block.to_owned(), name: "ens4".to_owned() }
}

fn disk(mount: &str, free_bytes: u64) -> Disk {
    Disk { mount: mount.to_owned(), total_bytes: 50 << 30, free_bytes, fs: "ext4".to_owned() }
}

fn problems(facts: &Facts) -> Vec<String> {
    let text = |check: Check| {
        let Problem { is_fatal, text, fix } = check.result.err()?;
        Some(format!("{} {}: {text}; {fix}", if is_fatal { "failed" } else { "warning" }, check.name))
    };
    checks::all(facts).into_iter().filter_map(text).collect()
}

#[track_caller]
fn assert_reported(facts: &Facts, start: &str, fix: &str) {
    let found = problems(facts);
    assert!(matches!(&found[..], [only] if only.starts_with(start) && only.contains(fix)), "{found:?}");
}

#[test]
fn an_ordinary_machine_has_no_problem() {
    assert_eq!(problems(&machine(json!({}))), [""; 0]);
}

#[test]
fn unsupported_engine_is_reported_with_a_fix() {
    let snap = machine(json!({"DockerRootDir": "/var/snap/docker/common/var-lib-docker"}));
    assert_reported(&snap, "failed docker: Docker is a snap", "remove the snap");
    let rootless = machine(json!({"SecurityOptions": ["name=seccomp,profile=builtin", "name=rootless"]}));
    assert_reported(&rootless, "failed docker: Docker is rootless", "run Docker as root");
    let raspberry_pi = machine(json!({"MemoryLimit": false}));
    assert_reported(
        &raspberry_pi,
        "warning limits: the kernel has no cgroup controller for memory",
        "cgroup_enable=memory",
    );
    let fedora = machine(json!({"SecurityOptions": ["name=seccomp,profile=builtin", "name=selinux"]}));
    assert_reported(&fedora, "warning selinux:", "container_file_t /var/lib/5050/files /run/5050/secrets");
    let none = Facts { engine: Err("no socket".to_owned()), ..machine(json!({})) };
    assert_reported(&none, "failed docker: no socket", "start Docker");
}

#[test]
fn overlap_with_the_network_range_is_reported_with_the_setting() {
    let with = |blocks: &[&str]| Facts {
        used_subnets: blocks.iter().copied().map(block).collect(),
        ..machine(json!({}))
    };
    let cloud = with(&["10.0.0.0/8", "10.212.0.7/32"]);
    assert_reported(&cloud, "failed addresses: 10.212.0.7/32 on ens4 is inside", "--network-range");
    assert_reported(
        &with(&["10.0.0.0/8"]),
        "warning addresses: 10.0.0.0/8 on ens4 covers",
        "--network-range",
    );
    assert_eq!(problems(&Facts { range: "172.28.0.0/14".parse().unwrap(), ..cloud }), [""; 0]);
}

#[test]
fn reports_used_ports_firewall_low_disk_and_missing_nft() {
    let usual = || machine(json!({}));
    assert_reported(&Facts { used_ports: vec![22, 443], ..usual() }, "warning ports:", "port 443,");
    assert_reported(
        &Facts { firewall: Ok(Some("ufw allow".to_owned())), ..usual() },
        "warning firewall:",
        "ufw allow",
    );
    assert_reported(
        &Facts { firewall: Err("timed out".to_owned()), ..usual() },
        "warning firewall:",
        "could not check: timed out",
    );
    let disks = vec![disk("/", 40 << 30), disk("/var/lib/containerd", 300 << 20)];
    assert_reported(&Facts { disks, ..usual() }, "warning disk: 300 MiB of /var/lib/containerd", "enlarge");
    assert_reported(&Facts { has_nft: false, ..usual() }, "failed nftables:", "install");
}
