//! Reads and validates `muster.yaml`, and the files that it lists.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use bundle::Origin;
use fleet_api::assignments::RolloutStrategy;
use fleet_api::configs::NewFile;
use model::document::typed;
use serde::Deserialize;

pub(super) const MANIFEST: &str = "muster.yaml";
/// Maximum size of one file, and of all files together, in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;
const MAX_TOTAL_BYTES: usize = 64 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Manifest {
    configs: BTreeMap<String, Config>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Config {
    files: Vec<String>,
    #[serde(default)]
    pub(super) assignments: Vec<ManifestAssignment>,
    #[serde(skip)]
    pub(super) contents: Vec<NewFile>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ManifestAssignment {
    pub(super) selector: String,
    #[serde(default)]
    pub(super) layer: bool,
    pub(super) priority: Option<i32>,
    pub(super) batch_percent: Option<u32>,
    #[serde(default)]
    pub(super) strategy: RolloutStrategy,
}

pub(super) fn load(origin: &Origin, directory: &Path) -> Result<BTreeMap<String, Config>, String> {
    let mut total = 0;
    let mut read = |name: &str| {
        let mut bytes = Vec::new();
        let file = origin.open(&directory.join(name));
        total += file
            .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
            .map_err(|error| format!("cannot read {name}: {error}"))?;
        if bytes.len() as u64 > MAX_FILE_BYTES || total > MAX_TOTAL_BYTES {
            return Err(format!("{name}: a file can have at most 1 MiB, and all together 64 MiB"));
        }
        model::text::decode(&bytes).map_err(|error| format!("{name} is {error}"))
    };
    let root = agent_config::yaml::parse_settings(read(MANIFEST)?.as_bytes())
        .map_err(|error| format!("{MANIFEST}: {error}"))?
        .ok_or_else(|| format!("{MANIFEST} is empty; list the configurations under the key configs"))?;
    let Manifest { mut configs } = typed::from_node(&root).map_err(|error| format!("{MANIFEST}: {error}"))?;
    for (name, config) in &mut configs {
        let invalid = |text: &str| format!("{MANIFEST}: {name}: {text}");
        fleet::check_config_name(name).map_err(|error| invalid(error.detail()))?;
        for path in &config.files {
            let name =
                Path::new(path).file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
            config.contents.push(NewFile { name, content_type: None, body: read(path)? });
        }
        let mut seen = Vec::new();
        for desired in &mut config.assignments {
            fleet::check_rollout(desired.batch_percent, &desired.strategy)
                .map_err(|error| invalid(error.detail()))?;
            let selector =
                model::Selector::parse(&desired.selector).map_err(|error| invalid(&error.to_string()))?;
            desired.selector = selector.to_string();
            if seen.contains(&(desired.selector.clone(), desired.layer)) {
                return Err(invalid("two assignments have the same selector"));
            }
            seen.push((desired.selector.clone(), desired.layer));
        }
    }
    Ok(configs)
}
