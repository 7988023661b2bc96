//! Agent details as JSON: every reported part, decoded, with configuration secrets masked (S18). Text from an agent is
//! always plain text, never markup (S38).

use std::collections::BTreeMap;

use agent_config::secret::Scrubber;
use bytes::Bytes;
use fleet_api::agents::{
    AgentDetail, Attribute, Components, ConfigFile, CredentialRef, Description, EffectiveConfig, Health,
    RemoteConfigStatus,
};
use fleet_model::states::Encoding;
use fleet_model::{AgentParts, HealthTree, RemoteConfigState};
use model::{AttributeValue, Attributes};
use opamp_proto::Part;
use opamp_proto::wire::{self, Message};
use redact::{MASK, names, redact_file, redact_message};
use serde_json::{Map, Value, json};
use server_base::clock::rfc3339;

use super::sessions::Session;
use super::summary::{non_empty, summary};

pub(super) fn detail(row: fleet_model::AgentDetail, live: Option<&Session>) -> AgentDetail {
    let fleet_model::AgentDetail {
        summary: stored_summary,
        sequence_num,
        first_seen,
        enrolled_at,
        credential,
        parts,
    } = row;
    let capabilities = stored_summary.capabilities;
    AgentDetail {
        summary: summary(stored_summary, live),
        description: decode_part(&parts, Part::Description).map(description).unwrap_or_default(),
        capability_bits: capabilities.bits().to_string(),
        unknown_capability_bits: capabilities.unknown_bits().to_string(),
        signed_messages: capabilities.has(wire::AgentCapabilities::RequiresPayloadTrustVerification),
        health: decode_part::<wire::ComponentHealth>(&parts, Part::Health).map(|tree| health(tree.into())),
        effective_config: parts.get(Part::EffectiveConfig).and_then(effective_config),
        components: decode_part(&parts, Part::AvailableComponents).map(components),
        package_statuses: decode_part(&parts, Part::PackageStatuses).map(package_statuses),
        connection_settings_status: decode_part(&parts, Part::ConnectionSettingsStatus)
            .map(connection_settings_status),
        custom_capabilities: decode_part::<wire::CustomCapabilities>(&parts, Part::CustomCapabilities)
            .map(|custom| custom.capabilities)
            .unwrap_or_default(),
        remote_config_status: decode_part::<wire::RemoteConfigStatus>(&parts, Part::RemoteConfigStatus)
            .map(|status| remote_config_status(status.into())),
        sequence_num: Some(live.and_then(|agent| agent.sequence_num).unwrap_or(sequence_num)),
        enrolled_at: Some(rfc3339(enrolled_at)),
        credential: Some(CredentialRef { id: credential.id.to_string(), label: credential.label }),
        first_seen: Some(rfc3339(first_seen)),
        offered: None,
        drift: None,
    }
}

/// Decodes a part. Parts are validated on receipt, so a failure means that a newer build stored it.
fn decode_part<M: Message + Default>(parts: &AgentParts, part: Part) -> Option<M> {
    M::decode(parts.get(part)?.clone()).ok()
}

pub fn description(wire: wire::AgentDescription) -> Description {
    let Attributes { identifying, non_identifying } = fleet_model::attribute::from_description(wire);
    Description { identifying: attributes(identifying), non_identifying: attributes(non_identifying) }
}

fn attributes(list: Vec<model::Attribute>) -> Vec<Attribute> {
    list.into_iter()
        .map(|model::Attribute { key, value }| Attribute {
            kind: value.type_name().to_owned(),
            value: attribute_value(&key, &value),
            key,
        })
        .collect()
}

/// Converts an attribute to JSON with secrets masked. Integers become strings, since JSON numbers are only exact up to
/// 2^53.
fn attribute_value(key: &str, value: &AttributeValue) -> Value {
    match value {
        AttributeValue::Empty => Value::Null,
        AttributeValue::Bool(value) => Value::Bool(*value),
        AttributeValue::Double(number) => serde_json::Number::from_f64(*number)
            .map_or_else(|| Value::String(value.to_string()), Value::Number),
        AttributeValue::String(_) | AttributeValue::Bytes(_) if names::is_secret(key) => MASK.into(),
        AttributeValue::String(text) => redact_message(text).into(),
        AttributeValue::Int(_) | AttributeValue::Bytes(_) => Value::String(value.to_string()),
        AttributeValue::Array(items) => {
            // In `process.command_args`, a flag names the item after it.
            let flags = items.iter().map(|item| match item {
                AttributeValue::String(flag) if flag.starts_with('-') && !flag.contains('=') => flag,
                _ => key,
            });
            std::iter::once(key)
                .chain(flags)
                .zip(items)
                .map(|(key, item)| attribute_value(key, item))
                .collect()
        }
        AttributeValue::Map(pairs) => {
            let pairs = pairs.iter().map(|pair| (pair.key.clone(), attribute_value(&pair.key, &pair.value)));
            Value::Object(pairs.collect::<Map<_, _>>())
        }
    }
}

pub fn health(tree: HealthTree) -> Health {
    let HealthTree { healthy, status, last_error, start_time, status_time, attributes: list, components } =
        tree;
    Health {
        healthy,
        status: redact_message(&status),
        last_error: redact_message(&last_error),
        start_time: start_time.map(rfc3339),
        status_time: status_time.map(rfc3339),
        attributes: attributes(list),
        components: components
            .into_iter()
            .map(|(name, part)| (name, health(part)))
            .collect::<BTreeMap<_, _>>(),
    }
}

fn effective_config(bytes: &Bytes) -> Option<EffectiveConfig> {
    let config = wire::EffectiveConfig::decode(bytes.clone()).ok()?;
    let files = config.config_map.unwrap_or_default().config_map;
    Some(EffectiveConfig {
        files: files.into_iter().map(|(name, file)| config_file(name, file)).collect(),
        hash: hex::encode(opamp_proto::hash::sha256(bytes)),
    })
}

pub fn config_file(name: String, file: wire::AgentConfigFile) -> ConfigFile {
    let wire::AgentConfigFile { body, content_type, role: _ } = file;
    let (body, redacted, encoding) = match std::str::from_utf8(&body) {
        Ok(text) => {
            let masked = redact_file(&content_type, text);
            (masked.text, masked.masked > 0, Encoding::Utf8)
        }
        // Text in other encodings can hold secrets too. Without its zero bytes, UTF-16 reads as ASCII. If no secret is
        // found, the body is shown unchanged.
        Err(_) => match redact_file(&content_type, &String::from_utf8_lossy(&body).replace('\0', "")) {
            masked if masked.masked > 0 => (masked.text, true, Encoding::Utf8),
            _ => (AttributeValue::Bytes(body).to_string(), false, Encoding::Base64),
        },
    };
    ConfigFile { name, content_type, body, redacted, encoding: encoding.into() }
}

pub fn components(available: wire::AvailableComponents) -> Components {
    let wire::AvailableComponents { components, hash } = available;
    Components { hash: hex::encode(hash), tree: component_map(components) }
}

fn component_map(map: BTreeMap<String, wire::ComponentDetails>) -> Value {
    Value::Object(map.into_iter().map(|(name, details)| (name, component(details))).collect())
}

fn component(details: wire::ComponentDetails) -> Value {
    let wire::ComponentDetails { metadata, sub_component_map } = details;
    let metadata = attributes(metadata.into_iter().map(fleet_model::attribute::from_wire).collect());
    json!({ "metadata": metadata, "components": component_map(sub_component_map) })
}

pub fn package_statuses(statuses: wire::PackageStatuses) -> Value {
    let wire::PackageStatuses { packages, server_provided_all_packages_hash, error_message } = statuses;
    let packages: Map<_, _> =
        packages.into_iter().map(|(name, status)| (name, package_status(status))).collect();
    json!({
        "packages": packages,
        "all_packages_hash": hex::encode(server_provided_all_packages_hash),
        "error": non_empty(redact_message(&error_message)),
    })
}

fn package_status(status: wire::PackageStatus) -> Value {
    let status_name = enum_name::<wire::PackageStatusEnum>(status.status, "PackageStatusEnum_", |known| {
        known.as_str_name()
    });
    let wire::PackageStatus {
        name,
        agent_has_version,
        agent_has_hash,
        server_offered_version,
        server_offered_hash,
        status: _,
        error_message,
        download_details,
    } = status;
    json!({
        "name": name,
        "status": status_name,
        "agent_has_version": non_empty(agent_has_version),
        "agent_has_hash": non_empty(hex::encode(agent_has_hash)),
        "server_offered_version": non_empty(server_offered_version),
        "server_offered_hash": non_empty(hex::encode(server_offered_hash)),
        "error": non_empty(redact_message(&error_message)),
        "download_percent": download_details.as_ref().map(|details| details.download_percent),
        "download_bytes_per_second": download_details.as_ref().map(|details| details.download_bytes_per_second),
    })
}

pub fn connection_settings_status(status: wire::ConnectionSettingsStatus) -> Value {
    let wire::ConnectionSettingsStatus { last_connection_settings_hash, status, error_message } = status;
    let prefix = "ConnectionSettingsStatuses_";
    json!({
        "hash": non_empty(hex::encode(last_connection_settings_hash)),
        "status": enum_name::<wire::ConnectionSettingsStatuses>(status, prefix, |known| known.as_str_name()),
        "error": non_empty(redact_message(&error_message)),
    })
}

pub fn command_status(status: &wire::CommandStatus, scrubber: &Scrubber) -> Value {
    json!({
        "command_id": non_empty(hex::encode(&status.command_id)),
        "type": enum_name::<wire::CommandType>(status.r#type, "CommandType_", |known| known.as_str_name()),
        "status": enum_name::<wire::CommandStatuses>(status.status, "CommandStatuses_", |known| known.as_str_name()),
        "error": non_empty(redact_message(&scrubber.scrub_text(&status.error_message))),
    })
}

pub fn remote_config_status(state: RemoteConfigState) -> RemoteConfigStatus {
    let RemoteConfigState { status, hash, error } = state;
    RemoteConfigStatus {
        hash: hex::encode(hash),
        status: status.as_str().to_owned(),
        error: non_empty(redact_message(&error)),
    }
}

/// Returns the lower-case name of an enum value, or its number if this build does not know it.
fn enum_name<E: TryFrom<i32>>(number: i32, prefix: &str, name: fn(&E) -> &'static str) -> String {
    match E::try_from(number) {
        Ok(known) => name(&known).trim_start_matches(prefix).to_lowercase(),
        Err(_) => number.to_string(),
    }
}
