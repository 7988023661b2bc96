//! Describes the differences between two service specs. Environment values are never included, because they can be
//! secret.

use std::collections::BTreeSet;
use std::fmt::Display;

use host_proto::desired::Domain;
use hosting_model::service::backup::BackupSpec;
use hosting_model::service::{ContainerSpec, Port, Scale, ServiceSpec, SharedResources, Update, bind};

/// Returns one line per difference; empty if there are none.
pub fn changes(before: &ServiceSpec, after: &ServiceSpec) -> Vec<String> {
    let mut lines = Vec::new();
    diff_container(&before.container, &after.container, &mut lines);
    diff_scale(before.scale, after.scale, &mut lines);
    diff_sets("port", before.ports.iter().map(port), after.ports.iter().map(port), &mut lines);
    diff_domains(&before.domains, &after.domains, &mut lines);
    if before.placement != after.placement {
        lines.push("placement".to_owned());
    }
    diff_update(&before.update, &after.update, &mut lines);
    if before.canary != after.canary {
        lines.push("canary options".to_owned());
    }
    if before.image_updates.action != after.image_updates.action
        || before.image_updates.interval_ms != after.image_updates.interval_ms
    {
        lines.push(format!("image updates: {}", after.image_updates.action.as_str()));
    }
    if before.rehearse != after.rehearse {
        lines.push(format!("rehearse: {}", after.rehearse.as_str()));
    }
    if before.backup != after.backup {
        lines.push(backup_change(before, after));
    }
    if before.depends_on != after.depends_on {
        lines.push("depends_on".to_owned());
    }
    diff_jobs(before, after, &mut lines);
    diff_shared(&before.shared, &after.shared, &mut lines);
    lines
}

fn diff_scale(before: Scale, after: Scale, lines: &mut Vec<String>) {
    if before == after {
        return;
    }
    if before.count() != after.count() {
        lines.push(format!("replicas {} → {}", before.count(), after.count()));
    } else if before == Scale::Global || after == Scale::Global {
        lines.push("deploy mode".to_owned());
    } else {
        lines.push("singleton".to_owned());
    }
}

fn diff_domains(before: &[Domain], after: &[Domain], lines: &mut Vec<String>) {
    diff_sets("domain", before.iter().map(domain), after.iter().map(domain), lines);
    for new in after {
        if before.iter().any(|old| old != new && is_same_route(old, new)) {
            lines.push(format!("options of domain {new}"));
        }
    }
}

/// Whether two domains agree in all that [`domain`] shows.
fn is_same_route(old: &Domain, new: &Domain) -> bool {
    old.key() == new.key() && old.https == new.https && old.port == new.port
}

fn diff_update(before: &Update, after: &Update, lines: &mut Vec<String>) {
    if before.deadline_ms != after.deadline_ms {
        lines.push("update deadline".to_owned());
    }
    if before.monitor_ms != after.monitor_ms
        || before.keeps_failed != after.keeps_failed
        || before.parallelism != after.parallelism
    {
        lines.push("update_config".to_owned());
    }
    if before.backup != after.backup {
        lines.push("backup_before_deploy".to_owned());
    }
    if before.reload != after.reload {
        lines.push("major_upgrade".to_owned());
    }
    if before.order != after.order {
        lines.push(format!("update {} → {}", before.order.as_str(), after.order.as_str()));
    }
}

fn backup_change(before: &ServiceSpec, after: &ServiceSpec) -> String {
    match (before.backup_schedule().map(schedule), after.backup_schedule().map(schedule)) {
        (None, Some(new)) => format!("backup schedule {new} added"),
        (Some(old), None) => format!("backup schedule {old} removed"),
        (Some(old), Some(new)) if old != new => format!("backup schedule {old} → {new}"),
        _ => "backup options".to_owned(),
    }
}

fn schedule(backup: &BackupSpec) -> String {
    match backup.max_log_mib {
        Some(_) => format!("continuous (bases {})", backup.cron),
        None => backup.cron.clone(),
    }
}

fn diff_jobs(before: &ServiceSpec, after: &ServiceSpec, lines: &mut Vec<String>) {
    diff_sets("job", before.jobs.keys(), after.jobs.keys(), lines);
    for (name, job) in &after.jobs {
        if before.jobs.get(name).is_some_and(|old| old != job) {
            lines.push(format!("options of job {name}"));
        }
    }
}

/// Describes changes to existing networks and volumes. Additions and removals are reported with the container.
fn diff_shared(before: &SharedResources, after: &SharedResources, lines: &mut Vec<String>) {
    for network in &after.networks {
        let name = &network.name;
        match (before.network(name).map(|old| old.internal), network.internal) {
            (Some(false), true) => {
                lines.push(format!("network {name} becomes internal: outbound traffic is blocked"));
            }
            (Some(true), false) => {
                lines.push(format!("network {name} is no longer internal: outbound traffic is allowed"));
            }
            (Some(_) | None, _) => {}
        }
    }
    for volume in &after.volumes {
        if before.declaration(&volume.name).is_some_and(|old| old != volume) {
            lines.push(format!("options of the volume {}", volume.name));
        }
    }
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
    for (platform, new) in after.platform_images.iter().filter(|(_, image)| **image != after.image) {
        if let Some(old) = before.platform_images.get(platform)
            && old != new
        {
            lines.push(format!("image for {platform} {} → {}", old.short(), new.short()));
        }
    }
    diff_environment(before, after, lines);
    diff_uploads(before, after, lines);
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

fn diff_uploads(before: &ContainerSpec, after: &ContainerSpec, lines: &mut Vec<String>) {
    for (path, new) in &after.uploads {
        let Some(old) = before.uploads.get(path).filter(|old| *old != new) else { continue };
        let path = bind::relative_path(path);
        if new.files > 0 && new.files < old.files {
            lines.push(format!(
                "content of {path}: {} → {} files; removed files are deleted on the host unless a container \
                 changed them",
                old.files, new.files
            ));
        } else {
            lines.push(format!("content of {path}"));
        }
    }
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
    let before: BTreeSet<String> = before.map(|member| member.to_string()).collect();
    let after: BTreeSet<String> = after.map(|member| member.to_string()).collect();
    lines.extend(before.difference(&after).map(|removed| format!("{kind} {removed} removed")));
    lines.extend(after.difference(&before).map(|new| format!("{kind} {new} added")));
}
