//! Frame encoding: round trips, unknown versus malformed messages, and forward compatibility.

use host_proto::desired::{Mode, Section};
use host_proto::frame::{DecodeError, Frame};
use host_proto::message::{Ping, TokenRotate};
use host_proto::{DesiredState, Secret, ToAgent, ToServer};

#[test]
fn req_11_rejects_oversized_message() {
    let long = format!("{{\"type\":\"ping\",\"data\":\"{}\"}}", "x".repeat(16 * 1024 * 1024));
    assert_eq!(Frame::<ToServer>::decode(&long), Err(DecodeError::TooLarge));
}

#[test]
fn frame_round_trips() {
    let frame = Frame::request("msg_1", ToAgent::Ping(Ping { seq: 7, t_us: 9 }));
    let text = frame.encode().unwrap();
    assert_eq!(text, r#"{"type":"ping","id":"msg_1","data":{"seq":7,"t_us":9}}"#);
    assert_eq!(Frame::<ToAgent>::decode(&text), Ok(frame));
}

#[test]
fn state_1_ignores_unknown_fields_and_enum_values() {
    let text = r#"{"type":"desired_state","later":1,"data":{"epoch":"e","generation":4,"mode":"hibernating",
        "weather":{"sun":true},"networks":[]}}"#;
    let Ok(Frame { body: ToAgent::DesiredState(state), .. }) = Frame::<ToAgent>::decode(text) else {
        panic!()
    };
    assert_eq!((state.generation, state.mode), (4, Mode::Unknown));
}

#[test]
fn distinguishes_unknown_types_from_malformed_frames() {
    let unknown = Frame::<ToServer>::decode(r#"{"type":"teleport","id":"m1","data":{"to":"moon"}}"#);
    assert_eq!(unknown, Err(DecodeError::UnknownType { kind: "teleport".into(), id: Some("m1".into()) }));
    let Err(DecodeError::BadData { kind, id, .. }) =
        Frame::<ToServer>::decode(r#"{"type":"token_rotated","id":"m2","data":{"ok":"hunter2"}}"#)
    else {
        panic!()
    };
    assert_eq!((kind.as_str(), id.as_deref()), ("token_rotated", Some("m2")));
    for text in ["", "[]", "{", "{\"data\":{}}", "null", "\"ping\""] {
        assert!(matches!(Frame::<ToServer>::decode(text), Err(DecodeError::Malformed { .. })), "{text}");
    }
}

#[test]
fn an_invalid_message_names_its_field() {
    let error = |text: &str| Frame::<ToAgent>::decode(text).unwrap_err().to_string();
    assert_eq!(
        error(r#"{"type":"token_rotate","data":{"grace_ms":1}}"#),
        "cannot decode `token_rotate`: host_token is missing"
    );
    assert_eq!(
        error(r#"{"type":"desired_state","data":{"epoch":"e","generation":1,"dns":{"ttl_s":"hunter2"}}}"#),
        "cannot decode `desired_state`: dns.ttl_s has the wrong type or value"
    );
}

#[test]
fn secret_is_serialized_but_never_printed() {
    let rotate =
        ToAgent::TokenRotate(TokenRotate { host_token: Secret::new("mst_host_x"), grace_ms: 600_000 });
    assert!(Frame::notification(rotate.clone()).encode().unwrap().contains("mst_host_x"));
    assert!(!format!("{rotate:?}").contains("mst_host_x"));
    let wrong = Frame::<ToAgent>::decode(r#"{"type":"token_rotate","data":{"host_token":["hunter2"]}}"#);
    assert!(!wrong.unwrap_err().to_string().contains("hunter2"));
}

#[test]
fn section_hash_depends_only_on_its_section() {
    let mut state = DesiredState::empty("e", 1);
    state.seal();
    let before = state.section_hashes.clone();
    state.dns.ttl_s = 3;
    state.generation = 2;
    state.seal();
    let after = state.section_hashes;
    let changed: Vec<Section> = Section::ALL.into_iter().filter(|name| before[name] != after[name]).collect();
    assert_eq!(changed, [Section::Dns]);
}
