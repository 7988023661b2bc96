//! Messages of a simulated agent: a realistic 2,800-byte first report, a 456-byte status update and a heartbeat. Each
//! is encoded once per agent and then patched in place, to minimise the load generator's share of the machine that also
//! runs the server. Framing is done elsewhere.

use opamp_proto::wire::{
    AgentCapabilities, AgentConfigFile, AgentConfigMap, AgentDescription, AgentDisconnect, AgentToServer,
    AnyValue, ComponentHealth, CustomCapabilities, CustomMessage, EffectiveConfig, KeyValue, Message,
    RemoteConfigStatus, RemoteConfigStatuses, any_value::Value,
};

/// The size of the first report, in bytes of protobuf.
pub(super) const REPORT_BYTES: usize = 2_800;
#[cfg(test)]
/// The size of a status message, in bytes of protobuf.
pub(super) const STATUS_BYTES: usize = 456;

/// Sequence numbers start here: every number up to 2,097,151 then takes three bytes, so that a message can be patched.
const FIRST_SEQUENCE: u64 = 16_384;
const LAST_SEQUENCE: u64 = 2_097_151;
/// Offset of the sequence number: after the `instance_uid` (tag, length, 16 bytes) and its own tag.
const SEQUENCE_OFFSET: usize = 19;
/// Placeholder for the eight changing digits in the encoded status.
const COUNTER: &str = "00000000";
/// Placeholder for the status time in the encoded status.
const STATUS_TIME: u64 = 0x1765_4321_0f1e_2d3c;

/// The message that a closed loop repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A status that differs from the previous one.
    Status,
    /// Only the `instance_uid`, sequence number and capabilities.
    Heartbeat,
}

/// The attributes in which the agents of a large inventory differ.
#[derive(Debug, Clone, Copy)]
pub(super) struct Profile {
    pub(super) team: u8,
    pub(super) region: u8,
    pub(super) production: bool,
    pub(super) arm: bool,
}

impl Profile {
    /// Independent and uniform: 50 teams, 12 regions, two environments and two architectures.
    pub(super) fn of(number: u32) -> Self {
        let mut random = fastrand::Rng::with_seed(number.into());
        Self { team: random.u8(..50), region: random.u8(..12), production: random.bool(), arm: random.bool() }
    }
}

/// Encodes one agent's messages and tracks its sequence number.
#[derive(Debug, Clone)]
pub(super) struct MessageEncoder {
    /// The `instance_uid`, a UUIDv7.
    pub(super) uid: [u8; 16],
    sequence: u64,
    /// Whether the agent accepts remote configuration.
    configurable: bool,
    /// Whether the agent requires signed messages.
    pub(super) attestation: bool,
}

impl MessageEncoder {
    /// Creates an agent with a new identity.
    pub(super) fn new(random: &mut fastrand::Rng) -> Self {
        let mut uid = [0; 16];
        random.fill(&mut uid);
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        uid[..6].copy_from_slice(&(now.as_millis() as u64).to_be_bytes()[2..]);
        uid[6] = 0x70 | (uid[6] & 0x0f);
        uid[8] = 0x80 | (uid[8] & 0x3f);
        Self { uid, sequence: FIRST_SEQUENCE, configurable: false, attestation: false }
    }

    /// Makes the agent accept remote configuration.
    pub(super) fn configurable(self) -> Self {
        Self { configurable: true, ..self }
    }

    pub(super) fn with_attestation(self, attestation: bool) -> Self {
        Self { attestation, ..self }
    }

    /// A report that the configuration with `hash` is applied.
    pub(super) fn applied(&mut self, hash: &[u8], healthy: Option<bool>) -> Vec<u8> {
        let status = RemoteConfigStatus {
            last_remote_config_hash: hash.to_vec().into(),
            status: RemoteConfigStatuses::Applied.into(),
            ..Default::default()
        };
        let health = healthy.map(|healthy| ComponentHealth { healthy, ..health() });
        let message = AgentToServer { remote_config_status: Some(status), health, ..self.envelope() };
        self.sequence = if self.sequence == LAST_SEQUENCE { FIRST_SEQUENCE } else { self.sequence + 1 };
        message.encode_to_vec()
    }

    /// The full first report of a supervisor that has a custom capability, with one more attribute.
    pub(super) fn report_with(&mut self, (key, value): (&str, String), capability: &str) -> Vec<u8> {
        let mut message = AgentToServer::decode(&self.report()[..]).unwrap_or_default();
        message
            .agent_description
            .get_or_insert_default()
            .non_identifying_attributes
            .push(string_attribute(key, value));
        message.custom_capabilities = Some(CustomCapabilities { capabilities: vec![capability.to_owned()] });
        message.encode_to_vec()
    }

    pub(super) fn custom(&mut self, message: CustomMessage) -> Vec<u8> {
        let message = AgentToServer { custom_message: Some(message), ..self.envelope() };
        self.sequence += 1;
        message.encode_to_vec()
    }

    /// The `agent_disconnect` message.
    pub(super) fn disconnect(&self) -> Vec<u8> {
        AgentToServer { agent_disconnect: Some(AgentDisconnect {}), ..self.envelope() }.encode_to_vec()
    }

    /// The full first report, exactly [`REPORT_BYTES`] long.
    pub(super) fn report(&mut self) -> Vec<u8> {
        let name = hex::encode(&self.uid[10..]);
        let mut message = AgentToServer {
            agent_description: Some(description(&name, &self.uid)),
            health: Some(health()),
            effective_config: Some(effective_config(&name, 1_900)),
            ..self.envelope()
        };
        // One padding pass is enough, because the enclosing length prefixes keep their size.
        let missing = REPORT_BYTES.saturating_sub(message.encoded_len());
        message.effective_config = Some(effective_config(&name, 1_900 + missing));
        self.sequence += 1;
        message.encode_to_vec()
    }

    /// A report of this profile without an effective configuration, and the disconnect that follows it.
    pub(super) fn report_and_disconnect(&mut self, profile: Profile) -> [Vec<u8>; 2] {
        let mut description = description(&hex::encode(&self.uid[10..]), &self.uid);
        let own = [
            string_attribute("team", format!("team-{}", profile.team)),
            string_attribute("cloud.region", format!("region-{}", profile.region)),
            string_attribute(
                "deployment.environment.name",
                if profile.production { "production" } else { "staging" },
            ),
            string_attribute("host.arch", if profile.arm { "arm64" } else { "amd64" }),
        ];
        let attributes = &mut description.non_identifying_attributes;
        attributes.retain(|common| own.iter().all(|own| own.key != common.key));
        attributes.extend(own);
        let mut report =
            AgentToServer { agent_description: Some(description), health: Some(health()), ..self.envelope() };
        report.capabilities &= !(AgentCapabilities::ReportsEffectiveConfig as u64);
        self.sequence += 1;
        let mut disconnect = AgentToServer { agent_disconnect: Some(AgentDisconnect {}), ..self.envelope() };
        disconnect.capabilities = report.capabilities;
        [report.encode_to_vec(), disconnect.encode_to_vec()]
    }

    /// A message template for repeated sending, prefixed with `head` (a frame or request header).
    pub(super) fn template(&self, kind: Kind, head: &dyn Fn(usize) -> Vec<u8>) -> MessageTemplate {
        let message = match kind {
            Kind::Heartbeat => self.envelope(),
            Kind::Status => AgentToServer { health: Some(health()), ..self.envelope() },
        };
        let message = message.encode_to_vec();
        let mut bytes = head(message.len());
        let start = bytes.len();
        bytes.extend_from_slice(&message);
        let find = |needle: &[u8]| {
            bytes.windows(needle.len()).skip(start).position(|w| w == needle).map(|i| i + start)
        };
        let counter = find(COUNTER.as_bytes());
        let time = find(&STATUS_TIME.to_le_bytes());
        MessageTemplate {
            sequence_offset: start + SEQUENCE_OFFSET,
            counter_offset: counter,
            time_offset: time,
            bytes,
        }
    }

    /// The next message of the sequence, ready to be sent.
    pub(super) fn next<'a>(&mut self, template: &'a mut MessageTemplate) -> &'a [u8] {
        let sequence = self.sequence;
        self.sequence = if sequence == LAST_SEQUENCE { FIRST_SEQUENCE } else { sequence + 1 };
        template.patch(sequence);
        &template.bytes
    }

    fn envelope(&self) -> AgentToServer {
        // Announce remote configuration only if the agent applies it; otherwise a server would keep repeating its
        // offer.
        let config_capabilities = match self.configurable {
            true => {
                AgentCapabilities::AcceptsRemoteConfig as u64 | AgentCapabilities::ReportsRemoteConfig as u64
            }
            false => 0,
        };
        let attestation_capability = match self.attestation {
            true => AgentCapabilities::RequiresPayloadTrustVerification as u64,
            false => 0,
        };
        // No ReportsHeartbeat: most modes send none, and the server would ask for them.
        let capabilities = config_capabilities
            | attestation_capability
            | AgentCapabilities::ReportsStatus as u64
            | AgentCapabilities::ReportsEffectiveConfig as u64
            | AgentCapabilities::ReportsHealth as u64;
        AgentToServer {
            instance_uid: self.uid.to_vec().into(),
            sequence_num: self.sequence,
            capabilities,
            ..Default::default()
        }
    }
}

/// An encoded message with the offsets of its changing bytes.
#[derive(Debug)]
pub(super) struct MessageTemplate {
    bytes: Vec<u8>,
    sequence_offset: usize,
    counter_offset: Option<usize>,
    time_offset: Option<usize>,
}

impl MessageTemplate {
    fn patch(&mut self, sequence: u64) {
        let varint =
            [(sequence & 0x7f) as u8 | 0x80, (sequence >> 7 & 0x7f) as u8 | 0x80, (sequence >> 14) as u8];
        self.bytes[self.sequence_offset..self.sequence_offset + 3].copy_from_slice(&varint);
        if let Some(at) = self.counter_offset {
            let mut rest = sequence;
            for digit in self.bytes[at..at + COUNTER.len()].iter_mut().rev() {
                *digit = b'0' + (rest % 10) as u8;
                rest /= 10;
            }
        }
        if let Some(at) = self.time_offset {
            let time = STATUS_TIME + sequence * 1_000_000;
            self.bytes[at..at + 8].copy_from_slice(&time.to_le_bytes());
        }
    }
}

fn string_attribute(key: &str, value: impl Into<String>) -> KeyValue {
    KeyValue { key: key.into(), value: Some(AnyValue { value: Some(Value::StringValue(value.into())) }) }
}

/// Twelve attributes, as a Collector on a virtual machine reports them.
fn description(name: &str, uid: &[u8; 16]) -> AgentDescription {
    AgentDescription {
        identifying_attributes: vec![
            string_attribute("service.name", "otelcol-contrib"),
            string_attribute("service.namespace", "edge"),
            string_attribute("service.version", "0.149.0"),
            string_attribute("service.instance.id", hex::encode(uid)),
        ],
        non_identifying_attributes: vec![
            string_attribute("host.name", format!("host-{name}")),
            string_attribute("host.id", hex::encode(&uid[8..])),
            string_attribute("host.arch", "amd64"),
            string_attribute("os.type", "linux"),
            string_attribute("os.description", "Debian 12"),
            string_attribute("cloud.region", "eu-central-1"),
            string_attribute("deployment.environment.name", "production"),
            string_attribute("team", "platform"),
        ],
    }
}

/// Health with six components. The status text is padded so that a status message is `STATUS_BYTES` long.
fn health() -> ComponentHealth {
    const NAMES: [&str; 6] = [
        "receiver:otlp",
        "receiver:hostmetrics",
        "processor:batch",
        "exporter:otlp",
        "extension:health",
        "pipeline:metrics",
    ];
    let component = |_: &str| ComponentHealth {
        healthy: true,
        start_time_unix_nano: STATUS_TIME - 1,
        status: "StatusOK".into(),
        status_time_unix_nano: STATUS_TIME - 1,
        ..Default::default()
    };
    ComponentHealth {
        healthy: true,
        start_time_unix_nano: STATUS_TIME - 1,
        status: format!(
            "{:<97}",
            format!("StatusOK: the sending queue holds {COUNTER} bytes, last export 2 s ago")
        ),
        status_time_unix_nano: STATUS_TIME,
        component_health_map: NAMES.iter().map(|name| (name.to_string(), component(name))).collect(),
        ..Default::default()
    }
}

/// A configuration that contains the agent's name, so that no server can deduplicate it.
fn effective_config(name: &str, length: usize) -> EffectiveConfig {
    const STANZA: &str = "  otlp/backend:\n    endpoint: ingest.internal:4317\n    compression: gzip\n    tls:\n      insecure: false\n";
    let mut body = format!("# host-{name}\nexporters:\n");
    while body.len() < length {
        body.push_str(STANZA);
    }
    body.truncate(length);
    let file = AgentConfigFile {
        body: body.into_bytes().into(),
        content_type: "text/yaml".into(),
        ..Default::default()
    };
    EffectiveConfig {
        config_map: Some(AgentConfigMap { config_map: [(String::new(), file)].into_iter().collect() }),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn encoder() -> MessageEncoder {
        MessageEncoder::new(&mut fastrand::Rng::with_seed(7))
    }

    #[test]
    fn the_report_has_the_promised_size_and_content() {
        let bytes = encoder().report();
        assert_eq!(bytes.len(), REPORT_BYTES);
        let message = AgentToServer::decode(&bytes[..]).unwrap();
        let description = message.agent_description.unwrap();
        assert_eq!(
            description.identifying_attributes.len() + description.non_identifying_attributes.len(),
            12
        );
        assert_eq!(message.health.unwrap().component_health_map.len(), 6);
        let files = message.effective_config.unwrap().config_map.unwrap().config_map;
        assert!((1_900..=2_100).contains(&files[""].body.len()), "{}", files[""].body.len());
    }

    #[test]
    fn each_status_differs_and_increments_the_sequence() {
        let mut encoder = encoder();
        encoder.report();
        let mut template = encoder.template(Kind::Status, &|_| b"head".to_vec());
        let mut statuses = Vec::new();
        for _ in 0..3 {
            let bytes = encoder.next(&mut template)[4..].to_vec();
            assert_eq!(bytes.len(), STATUS_BYTES);
            let message = AgentToServer::decode(&bytes[..]).unwrap();
            let health = message.health.unwrap();
            statuses.push((message.sequence_num, health.status, health.status_time_unix_nano));
        }
        assert_eq!(statuses.iter().map(|s| s.0).collect::<Vec<_>>(), [16_385, 16_386, 16_387]);
        assert!(statuses[0].1 != statuses[1].1 && statuses[0].2 != statuses[1].2);
    }

    #[test]
    fn heartbeat_contains_only_the_envelope() {
        let mut encoder = encoder();
        let mut template = encoder.template(Kind::Heartbeat, &|_| Vec::new());
        let message = AgentToServer::decode(encoder.next(&mut template)).unwrap();
        assert_eq!(message, AgentToServer { sequence_num: FIRST_SEQUENCE, ..encoder.envelope() });
    }
}
