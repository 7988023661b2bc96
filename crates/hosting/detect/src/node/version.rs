//! Chooses the major version of Node. An image follows its major version's patches, so a stated patch counts as that.

use super::{Package, facts, package};
use crate::Stop;
use crate::repo::Repo;
use crate::version::{Runtime, Stated};

pub(super) const NODE: Runtime = Runtime {
    key: "node",
    name: "Node",
    versions: &["24", "22", "20", "26", "18", "16", "25", "23", "21", "19", "17", "14"],
};
const CODE_NAMES: &[(&str, &str)] = &[
    ("krypton", "24"),
    ("jod", "22"),
    ("iron", "20"),
    ("hydrogen", "18"),
    ("gallium", "16"),
    ("fermium", "14"),
];

/// `packages` are the app and the root of its workspace.
pub(super) fn choose(packages: &[(&Repo<'_>, &Package)]) -> Result<String, Stop> {
    let stated: Vec<Stated> = packages.iter().flat_map(|(repo, package)| statements(repo, package)).collect();
    let limits = facts::NODE_LIMITS.iter().filter(|(name, fixed, _)| {
        packages.iter().any(|(_, package)| package.major(name).is_some_and(|major| major < *fixed))
    });
    let limit = limits.map(|(.., newest)| format!("<={newest}")).collect::<Vec<_>>().join(" ");
    let Some((repo, _)) = packages.first() else { return Err(Stop::NothingRecognised) };
    let suits_all = |version: &str| stated.iter().all(|stated| admits(&stated.range, version));
    let any = Stated { file: repo.path(package::FILE), range: String::new() };
    let first = Some(stated.first().unwrap_or(&any));
    // Where the files disagree, the first one decides.
    NODE.choose(repo.options, first, |_, version| suits_all(version) && admits(&limit, version))
        .or_else(|_| NODE.choose(repo.options, first, |_, version| suits_all(version)))
        .or_else(|_| NODE.choose(repo.options, first, admits))
}

fn statements(repo: &Repo<'_>, package: &Package) -> Vec<Stated> {
    let json = &package.json;
    let runtime = &json["devEngines"]["runtime"];
    let mut runtimes = runtime.as_array().into_iter().flatten().chain([runtime]);
    let development =
        runtimes.find(|runtime| runtime["name"] == "node").and_then(|node| node["version"].as_str());
    let ranges = [development, json["engines"]["node"].as_str(), json["volta"]["node"].as_str()];
    let mut found: Vec<_> =
        ranges.into_iter().flatten().map(|range| (package::FILE, range.to_owned())).collect();
    for file in [".nvmrc", ".node-version", ".tool-versions"] {
        let text = repo.source(file).unwrap_or_default();
        let mut lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
        let range = match file {
            ".tool-versions" => {
                lines.find_map(|line| line.strip_prefix("nodejs ").or(line.strip_prefix("node ")))
            }
            _ => lines.find(|line| !line.is_empty()),
        };
        found.extend(
            range.and_then(|range| range.split_whitespace().next()).map(|range| (file, range.to_owned())),
        );
    }
    found.into_iter().map(|(file, range)| Stated { file: repo.path(file), range }).collect()
}

/// Whether a range in npm's syntax has a version with the major version of `version`.
pub(super) fn admits(range: &str, version: &str) -> bool {
    let Some(major) = version.split('.').next().and_then(|major| major.parse::<u32>().ok()) else {
        return false;
    };
    let name = range.trim_start_matches("lts/").to_lowercase();
    let range = CODE_NAMES.iter().find(|(known, _)| *known == name).map_or(range, |(_, major)| major);
    range.split("||").any(|alternative| {
        let spelled = match alternative.split_once(" - ") {
            Some((lowest, highest)) => format!(">={lowest} <={highest}"),
            None => alternative.to_owned(),
        };
        let mut operator = String::new();
        spelled.split([' ', ',']).filter(|word| !word.is_empty()).all(|word| {
            let number = word.trim_start_matches(['<', '>', '=', '^', '~']);
            operator.push_str(&word[..word.len() - number.len()]);
            // A space may follow an operator.
            number.is_empty() || compares(&std::mem::take(&mut operator), number, major)
        })
    })
}

fn compares(operator: &str, number: &str, major: u32) -> bool {
    let parts: Vec<u32> =
        number.trim_start_matches('v').split('.').map_while(|part| part.parse().ok()).collect();
    // Such as `*` and `lts/*`.
    let Some((&bound, rest)) = parts.split_first() else { return true };
    match operator {
        ">=" => major >= bound,
        ">" => major > bound || (major == bound && !rest.is_empty()),
        "<=" => major <= bound,
        "<" => major < bound || (major == bound && rest.iter().any(|part| *part > 0)),
        _ => major == bound,
    }
}
