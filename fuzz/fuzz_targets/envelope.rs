//! The envelope of message attestation. The verifier accepts nothing but a heartbeat response or the one payload that was
//! signed, whether the input is a whole message, a part of a valid envelope, or a change to one.

#![no_main]

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use libfuzzer_sys::fuzz_target;
use opamp_attestation::{Recipient, TrustAnchor, Verifier};
use opamp_proto::InstanceUid;
use opamp_proto::wire::{Message, ServerToAgent, SignedServerToAgent};
use testkit::signing::{SigningCa, provider};

struct Fixture {
    uid: InstanceUid,
    message: ServerToAgent,
    envelope: SignedServerToAgent,
    verifiers: [Verifier; 2],
}

static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
    let uid = InstanceUid::try_from_slice(&[1; 16]).expect("16 bytes");
    let message = ServerToAgent { flags: 1, ..ServerToAgent::acknowledge(uid) };
    let root = SigningCa::root();
    let envelope = root.intermediate(|_| {}).leaf().sign_with_anchor(&message, &root);
    let anchor = TrustAnchor::from_pem(root.pem().as_bytes()).expect("a valid root");
    let verifiers = [Some(anchor), None].map(|anchor| Verifier::new(anchor, &provider()));
    Fixture { uid, message, envelope, verifiers }
});

fn input(kind: u8, data: &[u8]) -> Vec<u8> {
    let mut envelope = FIXTURE.envelope.clone();
    let response = envelope.trust_chain_response.get_or_insert_default();
    match kind % 6 {
        0 => return data.to_vec(),
        1 => response.certificate_chain = data.to_vec().into(),
        2 => response.tofu_trust_anchor = data.to_vec().into(),
        3 => envelope.payload = data.to_vec().into(),
        4 => envelope.signature = data.to_vec().into(),
        _ => {
            let mut bytes = envelope.encode_to_vec();
            for change in data.chunks_exact(3) {
                let index = usize::from(u16::from_le_bytes([change[0], change[1]])) % bytes.len();
                bytes[index] = change[2];
            }
            return bytes;
        }
    }
    envelope.encode_to_vec()
}

fuzz_target!(|data: &[u8]| {
    let Some((kind, data)) = data.split_first() else { return };
    let bytes = input(*kind, data);
    let now = UNIX_EPOCH + Duration::from_secs(2_000_000_000);
    let recipient = Recipient { instance_uid: FIXTURE.uid, host: "127.0.0.1", now };
    for original in &FIXTURE.verifiers {
        let mut verifier = original.clone();
        match verifier.open(&bytes, &recipient) {
            Ok(message) => {
                assert!(message == FIXTURE.message || message == ServerToAgent::acknowledge(FIXTURE.uid));
            }
            Err(cause) => {
                assert!(!cause.to_string().contains('\n'));
                assert_eq!(verifier.anchor(), original.anchor());
            }
        }
    }
});
