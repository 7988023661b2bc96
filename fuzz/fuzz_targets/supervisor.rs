//! supervisor.yaml and remote Collector files: any bytes are accepted or rejected without a panic, and the printed
//! file means what the allow lists checked.

#![no_main]

use std::path::Path;

use libfuzzer_sys::fuzz_target;
use supervisor::policy::Policy;
use supervisor::settings::{Settings, Sources};
use supervisor::yaml;

struct Fixed;

impl Sources for Fixed {
    fn env(&self, name: &str) -> Option<String> {
        name.len().is_multiple_of(2).then(|| name.to_owned())
    }

    fn read(&self, _: &Path) -> std::io::Result<Vec<u8>> {
        Ok(b"a: 1".to_vec())
    }
}

fuzz_target!(|bytes: &[u8]| {
    let _ = Settings::parse(bytes, &Fixed);
    let Ok(Some(tree)) = yaml::parse(bytes) else { return };
    let policy = Policy { components: None, paths: Some(vec!["/a".into()]), executables: Some(Vec::new()) };
    let _ = policy.check(&tree, &Path::to_owned);
    if let Ok(printed) = yaml::print(&tree)
        && let Ok(Some(again)) = yaml::parse(printed.as_bytes())
    {
        assert!(tree.is_equivalent(&again), "{printed}");
    }
});
