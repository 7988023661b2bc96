//! Limits for apply results and replica reports.

use std::collections::BTreeSet;

use super::{Trim, sanitize_line, sanitize_optional, trim_list, truncate_list};
use crate::desired::{Section, is_sha256};
use crate::limits::{
    MAX_FACT_ITEMS, MAX_ITEMS, MAX_LAST_LINES, MAX_NAME_CHARS, MAX_ORPHANED_VOLUMES, MAX_REPLICAS,
    MAX_SHORT_TEXT_CHARS, MAX_TEXT_CHARS, MAX_USED_SUBNETS,
};
use crate::message::{OrphanedVolume, ReplicaStatus, SectionResult, StateApplied, StateProgress};
use crate::report::{ItemResult, ReplicaReport, VERSION_VARIABLES};

impl Trim for StateApplied {
    fn trim(&mut self) {
        let Self {
            epoch,
            generation: _,
            result: _,
            refused_reason: _,
            sections,
            items,
            replicas,
            removed,
            idle,
            net_selftest: _,
            blocks,
            left_volumes,
            inventory,
            duration_ms: _,
        } = self;
        sanitize_line(epoch, MAX_SHORT_TEXT_CHARS);
        inventory.trim();
        sections.values_mut().for_each(Trim::trim);
        // An unlisted item counts as successful, so mark sections with dropped items as failed.
        let lost: BTreeSet<Section> = items.iter().skip(MAX_ITEMS).map(|item| item.section).collect();
        for (_, section) in sections.iter_mut().filter(|(name, _)| lost.contains(name)) {
            section.ok = false;
            section.error.get_or_insert_with(|| "too many failed items to report".to_owned());
        }
        trim_list(items, MAX_ITEMS);
        trim_list(replicas, MAX_REPLICAS);
        truncate_list(removed, MAX_REPLICAS);
        truncate_list(idle, MAX_REPLICAS);
        if let Some(blocks) = blocks {
            trim_list(blocks, MAX_USED_SUBNETS);
        }
        if let Some(volumes) = left_volumes {
            trim_list(volumes, MAX_ORPHANED_VOLUMES);
        }
    }
}

impl Trim for OrphanedVolume {
    fn trim(&mut self) {
        let Self { volume_id: _, name, host_id: _ } = self;
        sanitize_line(name, MAX_NAME_CHARS);
    }
}

impl Trim for SectionResult {
    fn trim(&mut self) {
        let Self { ok: _, hash, error } = self;
        sanitize_line(hash, MAX_SHORT_TEXT_CHARS);
        sanitize_optional(error, MAX_TEXT_CHARS);
    }
}

impl Trim for ItemResult {
    fn trim(&mut self) {
        let Self { section: _, id, name, state: _, error, attempts: _, retry_in_ms: _ } = self;
        sanitize_line(id, MAX_SHORT_TEXT_CHARS);
        sanitize_line(name, MAX_NAME_CHARS);
        sanitize_optional(error, MAX_TEXT_CHARS);
    }
}

impl Trim for ReplicaStatus {
    fn trim(&mut self) {
        let Self { replicas, progress } = self;
        if let Some(StateProgress { epoch, generation: _, idle }) = progress {
            sanitize_line(epoch, MAX_SHORT_TEXT_CHARS);
            truncate_list(idle, MAX_REPLICAS);
        }
        trim_list(replicas, MAX_REPLICAS);
    }
}

impl Trim for ReplicaReport {
    fn trim(&mut self) {
        let Self {
            replica_id: _,
            service_id: _,
            release_id: _,
            spec_hash,
            container_id,
            state: _,
            health: _,
            started_at,
            exit_code: _,
            oom_killed: _,
            oom_kills,
            restarts: _,
            ip: _,
            other_ips,
            image_digest,
            last_error,
            last_log_lines,
            held_reason,
            resolved_image,
            anonymous_volumes,
            warning,
            layer_databases,
            layer_uploads,
            probes,
            listeners,
        } = self;
        sanitize_optional(warning, MAX_TEXT_CHARS);
        // These go back to hosts in desired states, so malformed ones are dropped instead of cut.
        resolved_image.take_if(|it| !it.digest.strip_prefix("sha256:").is_some_and(is_sha256));
        let valid = |(target, name): &(String, String)| {
            target.len() <= MAX_NAME_CHARS && !target.contains(char::is_control) && is_sha256(name)
        };
        *anonymous_volumes =
            std::mem::take(anonymous_volumes).into_iter().filter(valid).take(MAX_FACT_ITEMS).collect();
        if let Some(image) = resolved_image {
            image.versions.retain(|name, _| VERSION_VARIABLES.contains(&name.as_str()));
            image.versions.values_mut().for_each(|version| sanitize_line(version, MAX_SHORT_TEXT_CHARS));
        }
        sanitize_line(spec_hash, MAX_SHORT_TEXT_CHARS);
        sanitize_optional(container_id, MAX_SHORT_TEXT_CHARS);
        sanitize_optional(started_at, MAX_SHORT_TEXT_CHARS);
        sanitize_optional(image_digest, MAX_NAME_CHARS);
        sanitize_optional(last_error, MAX_TEXT_CHARS);
        sanitize_optional(held_reason, MAX_TEXT_CHARS);
        truncate_list(other_ips, MAX_FACT_ITEMS);
        truncate_list(probes, crate::probe::MAX_PROBES);
        for probe in probes {
            sanitize_line(&mut probe.domain, MAX_TEXT_CHARS);
            sanitize_optional(&mut probe.round, MAX_SHORT_TEXT_CHARS);
        }
        // A part of the list would make open ports look closed.
        if listeners.len() > crate::probe::MAX_LISTENERS {
            listeners.clear();
        }
        for paths in [layer_databases, layer_uploads] {
            truncate_list(paths, MAX_LAST_LINES);
            paths.iter_mut().for_each(|path| sanitize_line(path, MAX_NAME_CHARS));
        }
        oom_kills.iter_mut().for_each(|text| sanitize_line(text, MAX_SHORT_TEXT_CHARS));
        *oom_kills = crate::report::latest_oom_kills(std::mem::take(oom_kills));
        truncate_list(last_log_lines, MAX_LAST_LINES);
        for line in last_log_lines {
            *line = crate::ansi::without_colours(line);
            sanitize_line(line, MAX_TEXT_CHARS);
        }
    }
}
