//! Limits for connection and identity messages.

use super::{Trim, sanitize_line, sanitize_optional, trim_list, truncate_list};
use crate::limits::{
    MAX_FACT_ITEMS, MAX_NAME_CHARS, MAX_PORTS, MAX_SHORT_TEXT_CHARS, MAX_TEXT_CHARS, MAX_USED_SUBNETS,
};
use crate::message::{AgentBuild, ErrorMessage, Foreign, Goodbye, Hello, Identity, TokenRotated, UsedSubnet};
use crate::secret::Secret;

impl Trim for Hello {
    fn trim(&mut self) {
        let Self {
            protocol: _,
            features,
            agent,
            identity,
            time_at,
            facts,
            epoch,
            generation: _,
            section_hashes,
            from_cache: _,
            cache_age_ms: _,
            replicas,
            replicas_known: _,
            foreign,
        } = self;
        truncate_list(features, MAX_FACT_ITEMS);
        features.iter_mut().for_each(|feature| sanitize_line(feature, MAX_SHORT_TEXT_CHARS));
        agent.trim();
        identity.trim();
        sanitize_line(time_at, MAX_SHORT_TEXT_CHARS);
        facts.trim();
        sanitize_optional(epoch, MAX_SHORT_TEXT_CHARS);
        section_hashes.values_mut().for_each(|hash| sanitize_line(hash, MAX_SHORT_TEXT_CHARS));
        // Not truncated, because a missing replica counts as removed. The session rejects oversized lists.
        trim_list(replicas, usize::MAX);
        foreign.trim();
    }
}

impl Trim for AgentBuild {
    fn trim(&mut self) {
        let Self { version, arch, os, started_at } = self;
        [version, arch, os, started_at]
            .into_iter()
            .for_each(|text| sanitize_line(text, MAX_SHORT_TEXT_CHARS));
    }
}

impl Trim for Identity {
    fn trim(&mut self) {
        let Self { machine_id, instance_id, boot_id, wg_public_key, session_secret_prev } = self;
        [machine_id, instance_id, boot_id, wg_public_key]
            .into_iter()
            .for_each(|text| sanitize_line(text, MAX_SHORT_TEXT_CHARS));
        // An oversized secret is invalid; replace it with a short one that is also invalid.
        if session_secret_prev.as_ref().is_some_and(|secret| secret.expose().len() > MAX_NAME_CHARS) {
            *session_secret_prev = Some(Secret::new("too long"));
        }
    }
}

impl Trim for Foreign {
    fn trim(&mut self) {
        let Self { containers: _, networks: _, ports, blocks } = self;
        truncate_list(ports, MAX_PORTS);
        trim_list(blocks, MAX_USED_SUBNETS);
    }
}

impl Trim for UsedSubnet {
    fn trim(&mut self) {
        let Self { by: _, block, name } = self;
        sanitize_line(block, MAX_SHORT_TEXT_CHARS);
        sanitize_line(name, MAX_NAME_CHARS);
    }
}

impl Trim for Goodbye {
    fn trim(&mut self) {
        let Self { reason, reconnect_after_ms: _ } = self;
        sanitize_line(reason, MAX_TEXT_CHARS);
    }
}

impl Trim for TokenRotated {
    fn trim(&mut self) {
        let Self { ok: _, error } = self;
        sanitize_optional(error, MAX_TEXT_CHARS);
    }
}

impl Trim for ErrorMessage {
    fn trim(&mut self) {
        let Self { code: _, message, fatal: _, retry_after_ms: _ } = self;
        sanitize_line(message, MAX_TEXT_CHARS);
    }
}
