//! What a host says about the state that it was told, and about its replicas.

use std::collections::BTreeSet;

use super::{Trim, line, list, maybe, shorten};
use crate::desired::{Section, is_sha256};
use crate::limits::{
    LAST_LINES, LEFT_VOLUMES, MAX_ITEMS, MAX_REPLICAS, NAME, PARTS, TAKEN_BLOCKS, TEXT, WORD,
};
use crate::message::{LeftVolume, ReplicaStatus, SectionResult, StateApplied};
use crate::report::{ItemResult, ReplicaReport};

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
            net_selftest: _,
            blocks,
            left_volumes,
            inventory,
            duration_ms: _,
        } = self;
        line(epoch, WORD);
        inventory.trim();
        sections.values_mut().for_each(Trim::trim);
        // An item that is not in the list succeeded, so sections whose items are cut off did not.
        let lost: BTreeSet<Section> = items.iter().skip(MAX_ITEMS).map(|item| item.section).collect();
        for (_, section) in sections.iter_mut().filter(|(name, _)| lost.contains(name)) {
            section.ok = false;
            section.error.get_or_insert_with(|| "too many failed items to report".to_owned());
        }
        list(items, MAX_ITEMS);
        list(replicas, MAX_REPLICAS);
        shorten(removed, MAX_REPLICAS);
        if let Some(blocks) = blocks {
            list(blocks, TAKEN_BLOCKS);
        }
        if let Some(volumes) = left_volumes {
            list(volumes, LEFT_VOLUMES);
        }
    }
}

impl Trim for LeftVolume {
    fn trim(&mut self) {
        let Self { volume_id: _, name, host_id: _ } = self;
        line(name, NAME);
    }
}

impl Trim for SectionResult {
    fn trim(&mut self) {
        let Self { ok: _, hash, error } = self;
        line(hash, WORD);
        maybe(error, TEXT);
    }
}

impl Trim for ItemResult {
    fn trim(&mut self) {
        let Self { section: _, id, name, state: _, error, attempts: _, retry_in_ms: _ } = self;
        line(id, WORD);
        line(name, NAME);
        maybe(error, TEXT);
    }
}

impl Trim for ReplicaStatus {
    fn trim(&mut self) {
        let Self { replicas } = self;
        list(replicas, MAX_REPLICAS);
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
        } = self;
        maybe(warning, TEXT);
        // These go back to hosts in desired states, so malformed ones are dropped instead of cut.
        resolved_image.take_if(|it| !it.digest.strip_prefix("sha256:").is_some_and(is_sha256));
        let valid = |(target, name): &(String, String)| {
            target.len() <= NAME && !target.contains(char::is_control) && is_sha256(name)
        };
        *anonymous_volumes =
            std::mem::take(anonymous_volumes).into_iter().filter(valid).take(PARTS).collect();
        line(spec_hash, WORD);
        maybe(container_id, WORD);
        maybe(started_at, WORD);
        maybe(image_digest, NAME);
        maybe(last_error, TEXT);
        maybe(held_reason, TEXT);
        shorten(other_ips, PARTS);
        shorten(last_log_lines, LAST_LINES);
        last_log_lines.iter_mut().for_each(|text| line(text, TEXT));
    }
}
