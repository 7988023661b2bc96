//! Agent configurations: any text can be validated, masked, rendered with secrets and compared with any report or other revision.

#![no_main]

use agent_config::{ConfigFile, ConfigFiles, check, drift, secret};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|texts: (&str, &str, bool)| {
    let (text, other, json) = texts;
    redact::redact(text);
    assert!(redact::abbreviate(&redact::redact_message(text), 64).len() <= 64);
    let _ = agent_config::renames::listed(text);
    let files =
        |text| ConfigFiles::try_new([ConfigFile::new(if json { "a.json" } else { "a.yaml" }, None, text)]);
    let (Ok(offered), Ok(reported)) = (files(text), files(other)) else { return };
    check(&offered);
    drift(&offered, &reported.to_wire());
    agent_config::graph::from_revision(&offered, Some(&reported));
    agent_config::graph::from_effective(&reported.to_wire());
    if let Some(revisions) = agent_config::edit::Revisions::of(Some(&reported), Some(&offered)) {
        let _ = revisions.effects();
    }
    let _ = secret::render(&offered, |_| Some(other));
});
