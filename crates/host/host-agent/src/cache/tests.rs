//! The state cache: round trips, and rejection of invalid files.

use host_proto::Secret;
use host_proto::desired::File;

use super::*;

fn host(last: &str) -> HostId {
    format!("hst_{last}").parse().unwrap()
}

fn state() -> DesiredState {
    let mut state = DesiredState::empty("epoch-1", 7);
    state.files.push(File {
        id: "fil_1".parse().unwrap(),
        sha256: "0".repeat(64),
        size_bytes: 3,
        inline_b64: Some(Secret::new("aHVudGVyMg==")),
        mode: 0o400,
        uid: 0,
        gid: 0,
        secret: true,
    });
    state
}

fn setup() -> (tempfile::TempDir, Cache) {
    let dir = tempfile::tempdir().unwrap();
    let cache = Cache::new(dir.path().join("state.cache"), host("1"), [7; 32]);
    cache.save(&state(), true, None).unwrap();
    (dir, cache)
}

#[test]
fn state_is_stored_encrypted_and_reads_back() {
    let (_dir, cache) = setup();
    let cached = cache.load().unwrap().unwrap();
    assert_eq!((cached.state, cached.adopting), (state(), true));
    assert!(cached.age < Duration::from_secs(60));
    let bytes = std::fs::read(&cache.path).unwrap();
    for secret in ["aHVudGVyMg==", "fil_1"] {
        assert!(!bytes.windows(secret.len()).any(|window| window == secret.as_bytes()), "{secret} shows");
    }
    cache.save(&DesiredState::empty("epoch-1", 8), false, None).unwrap();
    assert_eq!(cache.load().unwrap().unwrap().state.generation, 8);
    cache.remove().unwrap();
    assert_eq!(cache.load().unwrap(), None);
    cache.remove().unwrap();
}

#[test]
fn state_7_unclaimed_state_is_cached_during_adoption() {
    let (_dir, cache) = setup();
    let before = DesiredState { generation: 9, ..state() };
    let now = DesiredState::empty("epoch-2", 1);
    cache.save(&now, true, Some(&before)).unwrap();
    let cached = cache.load().unwrap().unwrap();
    assert_eq!((cached.state, cached.unclaimed), (now.clone(), Some(before)));
    cache.save(&now, false, None).unwrap();
    assert_eq!(cache.load().unwrap().unwrap().unclaimed, None);
}

/// Loads an invalid cache and asserts that it is quarantined.
fn assert_quarantined(cache: &Cache) -> InvalidCache {
    let Err(CacheError::Quarantined { reason, moved_to, .. }) = cache.load() else {
        panic!("it was not set aside")
    };
    assert!(moved_to.exists() && !cache.path.exists());
    assert_eq!(cache.load().unwrap(), None, "nothing is left to apply");
    reason
}

#[test]
fn state_12_any_truncation_or_bit_flip_is_quarantined() {
    let (_dir, cache) = setup();
    let good = std::fs::read(&cache.path).unwrap();
    for length in 0..good.len() {
        std::fs::write(&cache.path, &good[..length]).unwrap();
        assert!(matches!(assert_quarantined(&cache), InvalidCache::Corrupt(_)), "cut to {length}");
    }
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        std::fs::write(&cache.path, &bad).unwrap();
        assert_quarantined(&cache);
    }
}

#[test]
fn state_12_cache_of_another_host_key_or_newer_format_is_quarantined() {
    let (dir, cache) = setup();
    let other = Cache::new(&cache.path, host("2"), [7; 32]);
    assert_eq!(assert_quarantined(&other), InvalidCache::Foreign("hst_1".to_owned()));
    cache.save(&state(), true, None).unwrap();
    let other = Cache::new(&cache.path, host("1"), [8; 32]);
    assert_eq!(assert_quarantined(&other), InvalidCache::OtherKey);
    let header = r#"{"format":9,"host_id":"hst_1","key_id":"","epoch":"","generation":0,"adopting":false,"saved_at_s":0}"#;
    let mut newer_format = MAGIC.to_vec();
    newer_format.extend(u32::try_from(header.len()).unwrap().to_be_bytes());
    newer_format.extend(header.as_bytes());
    std::fs::write(&cache.path, newer_format).unwrap();
    assert_eq!(assert_quarantined(&cache), InvalidCache::Format(9));
    assert!(dir.path().join("state.cache.bad").exists());
}
