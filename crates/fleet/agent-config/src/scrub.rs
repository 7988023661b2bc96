//! Removes the values of stored secrets from what agents report, before it reaches the database or a user.

use bytes::Bytes;
use opamp_proto::Part;
use opamp_proto::wire::any_value::Value;
use opamp_proto::wire::{self, Message};
use redact::redact_message;

use crate::secret::Scrubber;
use crate::{ConfigFile, ConfigFiles, Drift, Format};

/// A status up to this size is never shortened for lists, so it can be masked when it is shown.
const MAX_SHORT_STATUS_BYTES: usize = 256;

/// Returns the encoded part with secrets removed, or `None` if it contains none and can be stored unchanged.
pub fn scrub_part(scrubber: &Scrubber, part: Part, raw: &[u8]) -> Option<Bytes> {
    match part {
        _ if scrubber.is_empty()
            && (part != Part::RemoteConfigStatus || raw.len() <= MAX_SHORT_STATUS_BYTES) =>
        {
            None
        }
        Part::Description => scrub_encoded::<wire::AgentDescription>(scrubber, raw),
        Part::Health => scrub_encoded::<wire::ComponentHealth>(scrubber, raw),
        Part::EffectiveConfig => scrub_encoded::<wire::EffectiveConfig>(scrubber, raw),
        Part::RemoteConfigStatus => scrub_encoded::<wire::RemoteConfigStatus>(scrubber, raw),
        Part::PackageStatuses => scrub_encoded::<wire::PackageStatuses>(scrubber, raw),
        Part::ConnectionSettingsStatus => scrub_encoded::<wire::ConnectionSettingsStatus>(scrubber, raw),
        Part::AvailableComponents | Part::CustomCapabilities => None,
    }
}

fn scrub_encoded<M: Scrub + Message + Default + Clone + PartialEq>(
    scrubber: &Scrubber,
    raw: &[u8],
) -> Option<Bytes> {
    let original = M::decode(raw).ok()?;
    let mut scrubbed = original.clone();
    scrubbed.scrub(scrubber);
    (scrubbed != original).then(|| scrubbed.encode_to_vec().into())
}

/// Computes the drift of a stored effective configuration. Both sides are scrubbed the same way, since ordinary text in
/// a revision may happen to equal a secret.
pub fn drift(scrubber: &Scrubber, offered: &ConfigFiles, effective: Bytes) -> Option<Vec<Drift>> {
    let mut effective = wire::EffectiveConfig::decode(effective).ok()?.config_map?;
    effective.scrub(scrubber);
    let scrub = |file: &ConfigFile| ConfigFile {
        body: scrubber.scrub_file(file.format(), &file.body),
        ..file.clone()
    };
    crate::drift(&ConfigFiles::try_new(offered.iter().map(scrub)).ok()?, &effective)
}

/// A wire type that may contain secret values.
pub trait Scrub {
    /// Replaces the secret values.
    fn scrub(&mut self, scrubber: &Scrubber);
}

/// Implements [`Scrub`] for messages by listing the fields to scrub.
macro_rules! scrub_fields {
    ($($message:ident: $($field:ident),+;)+) => {$(
        impl Scrub for wire::$message {
            fn scrub(&mut self, scrubber: &Scrubber) {
                $(self.$field.scrub(scrubber);)+
            }
        }
    )+};
}

scrub_fields! {
    AgentToServer: agent_description, health, effective_config, remote_config_status, package_statuses,
        connection_settings_status;
    AgentDescription: identifying_attributes, non_identifying_attributes;
    AgentRemoteConfig: config;
    AnyValue: value;
    ComponentHealth: status, last_error, attributes, component_health_map;
    ConnectionSettingsStatus: error_message;
    EffectiveConfig: config_map;
    KeyValue: value;
    PackageStatus: error_message;
    PackageStatuses: packages, error_message;
}

impl Scrub for String {
    fn scrub(&mut self, scrubber: &Scrubber) {
        *self = scrubber.scrub_text(self);
    }
}

impl<T: Scrub> Scrub for Option<T> {
    fn scrub(&mut self, scrubber: &Scrubber) {
        self.iter_mut().for_each(|item| item.scrub(scrubber));
    }
}

impl<T: Scrub> Scrub for Vec<T> {
    fn scrub(&mut self, scrubber: &Scrubber) {
        self.iter_mut().for_each(|item| item.scrub(scrubber));
    }
}

impl<T: Scrub> Scrub for std::collections::BTreeMap<String, T> {
    fn scrub(&mut self, scrubber: &Scrubber) {
        for (name, mut item) in std::mem::take(self) {
            item.scrub(scrubber);
            self.insert(scrubber.scrub_attribute(&name), item);
        }
    }
}

impl Scrub for Value {
    fn scrub(&mut self, scrubber: &Scrubber) {
        match self {
            Self::StringValue(text) => *text = scrubber.scrub_attribute(text),
            Self::ArrayValue(array) => array.values.scrub(scrubber),
            Self::KvlistValue(list) => list.values.scrub(scrubber),
            _ => {}
        }
    }
}

impl Scrub for wire::RemoteConfigStatus {
    fn scrub(&mut self, scrubber: &Scrubber) {
        // Masked here as well, because the store shortens it for lists and could cut a password in two.
        self.error_message = redact_message(&scrubber.scrub_text(&self.error_message));
    }
}

impl Scrub for wire::AgentConfigMap {
    fn scrub(&mut self, scrubber: &Scrubber) {
        for (name, file) in &mut self.config_map {
            let text = String::from_utf8_lossy(&file.body);
            let scrubbed = scrubber.scrub_file(Format::of(name, &file.content_type), &text);
            if scrubbed != text {
                file.body = scrubbed.into();
            }
        }
    }
}
