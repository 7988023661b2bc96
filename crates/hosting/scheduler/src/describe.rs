//! Describes the differences between two service specs. Environment values are never included, because they can be
//! secret.

use std::collections::BTreeSet;
use std::fmt::Display;

use host_proto::desired::Domain;
use hosting_model::service::{ContainerSpec, Port, ServiceSpec, SharedResources, VolumeSpec};

/// Returns one line per difference; empty if there are none.
pub fn changes(before: &ServiceSpec, after: &ServiceSpec) -> Vec<String> {
    let mut lines = Vec::new();
    diff_container(&before.container, &after.container, &mut lines);
    let (old, new) = (before.scale.count(), after.scale.count());
    if old != new {
        lines.push(format!("replicas {old} → {new}"));
    } else if before.scale != after.scale {
        let global = [before.scale, after.scale].contains(&hosting_model::service::Scale::Global);
        lines.push(if global { "deploy mode" } else { "singleton" }.to_owned());
    }
    diff_sets("port", before.ports.iter().map(port), after.ports.iter().map(port), &mut lines);
    diff_sets("domain", before.domains.iter().map(domain), after.domains.iter().map(domain), &mut lines);
    let reconfigured =
        |new: &&Domain| before.domains.iter().any(|old| old != *new && domain(old) == domain(new));
    lines.extend(after.domains.iter().filter(reconfigured).map(|it| format!("options of domain {it}")));
    if before.placement != after.placement {
        lines.push("placement".to_owned());
    }
    if before.update.deadline_ms != after.update.deadline_ms {
        lines.push("update deadline".to_owned());
    }
    let [old, new] =
        [before, after].map(|it| (it.update.monitor_ms, it.update.keeps_failed, it.update.parallelism));
    lines.extend((old != new).then(|| "update_config".to_owned()));
    lines.extend((before.update.backup != after.update.backup).then(|| "backup_before_deploy".to_owned()));
    lines.extend((before.update.reload != after.update.reload).then(|| "major_upgrade".to_owned()));
    if before.update.order != after.update.order {
        lines.push(format!("update {} → {}", before.update.order.as_str(), after.update.order.as_str()));
    }
    lines.extend((before.canary != after.canary).then(|| "canary options".to_owned()));
    let [old, new] = [before, after].map(|it| (it.image_updates.action, it.image_updates.interval_ms));
    lines.extend((old != new).then(|| format!("image updates: {}", new.0.as_str())));
    lines.extend(
        (before.rehearse != after.rehearse).then(|| format!("rehearse: {}", after.rehearse.as_str())),
    );
    lines.extend((before.backup != after.backup).then(|| {
        let name = |it: &hosting_model::service::backup::BackupSpec| match it.max_log_mib {
            Some(_) => format!("continuous (bases {})", it.cron),
            None => it.cron.clone(),
        };
        match (before.backup_schedule().map(name), after.backup_schedule().map(name)) {
            (None, Some(new)) => format!("backup schedule {new} added"),
            (Some(old), None) => format!("backup schedule {old} removed"),
            (Some(old), Some(new)) if old != new => format!("backup schedule {old} → {new}"),
            _ => "backup options".to_owned(),
        }
    }));
    if before.depends_on != after.depends_on {
        lines.push("depends_on".to_owned());
    }
    diff_sets("job", before.jobs.keys(), after.jobs.keys(), &mut lines);
    let changed =
        after.jobs.iter().filter(|(name, job)| before.jobs.get(*name).is_some_and(|old| old != *job));
    lines.extend(changed.map(|(name, _)| format!("options of job {name}")));
    diff_shared(&before.shared, &after.shared, &mut lines);
    lines
}

/// Describes changes to existing networks and volumes. Additions and removals are reported with the container.
fn diff_shared(before: &SharedResources, after: &SharedResources, lines: &mut Vec<String>) {
    for network in &after.networks {
        let name = &network.name;
        match (before.network(name).map(|it| it.internal), network.internal) {
            (Some(false), true) => {
                lines.push(format!("network {name} becomes internal: outbound traffic is blocked"));
            }
            (Some(true), false) => {
                lines.push(format!("network {name} is no longer internal: outbound traffic is allowed"));
            }
            (Some(_) | None, _) => {}
        }
    }
    let changed = |volume: &&VolumeSpec| before.volume(&volume.name).is_some_and(|old| old != *volume);
    lines.extend(after.volumes.iter().filter(changed).map(|it| format!("options of the volume {}", it.name)));
}

/// Formats a domain with its container port: `https://shop.example.com → 3000`.
pub fn domain(domain: &Domain) -> String {
    format!("{}://{domain} → {}", if domain.https { "https" } else { "http" }, domain.port)
}

/// Formats a published port: `8080/tcp → 80`.
pub fn port(port: &Port) -> String {
    let ip = port.host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
    format!("{ip}{}/{} → {}", port.host, port.protocol, port.container)
}

fn diff_container(before: &ContainerSpec, after: &ContainerSpec, lines: &mut Vec<String>) {
    if before.image != after.image {
        lines.push(format!("image {} → {}", before.image.short(), after.image.short()));
    }
    diff_sets("platform", before.platform_images.keys(), after.platform_images.keys(), lines);
    for (platform, new) in after.platform_images.iter().filter(|(_, it)| **it != after.image) {
        let old = before.platform_images.get(platform).filter(|old| *old != new);
        lines.extend(old.map(|old| format!("image for {platform} {} → {}", old.short(), new.short())));
    }
    diff_environment(before, after, lines);
    let changed =
        after.uploads.iter().filter(|(path, new)| before.uploads.get(*path).is_some_and(|old| old != *new));
    lines.extend(changed.map(|(path, new)| {
    let display_path = hosting_model::service::bind::relative_path(path);
    match before.uploads.get(path).map(|old| old.files).filter(|old| (1..*old).contains(&new.files)) {
        Some(old) => format!("content of {display_path}: {old} → {} files; removed files are deleted on the host unless a container changed them", new.files),
        None => format!("content of {display_path}"),
    }
}));
    let parts = [
        ("command", before.command != after.command || before.entrypoint != after.entrypoint),
        ("health check", before.health != after.health),
        ("mounts", before.mounts != after.mounts),
        ("networks", before.networks != after.networks),
        ("limits", before.resources != after.resources || before.ulimits != after.ulimits),
        ("container options", before.engine != after.engine),
        ("pull policy", before.pull != after.pull),
        ("labels", before.labels != after.labels),
        ("restart policy", before.restart != after.restart),
        ("wait_for_server", before.wait_for_server != after.wait_for_server),
        ("telemetry", before.telemetry != after.telemetry),
        ("stop", before.stop != after.stop),
        ("security", before.security != after.security),
        ("logging", before.logging != after.logging),
        (
            "user, working directory or hostname",
            (&before.user, &before.working_dir, &before.hostname, &before.extra_hosts, before.init)
                != (&after.user, &after.working_dir, &after.hostname, &after.extra_hosts, after.init),
        ),
    ];
    lines.extend(parts.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned()));
}

fn diff_environment(before: &ContainerSpec, after: &ContainerSpec, lines: &mut Vec<String>) {
    diff_sets("variable", before.env.keys(), after.env.keys(), lines);
    let changed =
        before.env.iter().filter(|(name, value)| after.env.get(*name).is_some_and(|new| new != *value));
    let names: Vec<&str> = changed.map(|(name, _)| name.as_str()).collect();
    if !names.is_empty() {
        lines.push(format!("new value for {}", names.join(", ")));
    }
}

fn diff_sets<T: Display>(
    kind: &str,
    before: impl Iterator<Item = T>,
    after: impl Iterator<Item = T>,
    lines: &mut Vec<String>,
) {
    let before: BTreeSet<String> = before.map(|it| it.to_string()).collect();
    let after: BTreeSet<String> = after.map(|it| it.to_string()).collect();
    lines.extend(before.difference(&after).map(|removed| format!("{kind} {removed} removed")));
    lines.extend(after.difference(&before).map(|new| format!("{kind} {new} added")));
}
