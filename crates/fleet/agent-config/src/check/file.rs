//! Mistakes in one file that parses: Unicode spaces that change its meaning, and variables under the wrong file name.

use model::document::Severity;
use model::document::tree::{Node, Position};

use crate::ConfigFile;
use crate::document::Document;
use crate::layers::VARIABLES_FILE;

pub(super) fn problems(
    file: &ConfigFile,
    file_index: usize,
    document: &Document,
) -> Vec<(Position, Severity, String)> {
    let spaces = document.misread_spaces.iter().map(|it| (it.position, it.severity, it.message.clone()));
    let whole_file = Position { file: u16::try_from(file_index).unwrap_or(u16::MAX), line: 0, column: 0 };
    let misnamed = misnamed_variables(&file.name, document.root.as_deref()).map(|severity| {
        let message = format!(
            "this file would be sent to agents and set no variables; name it {VARIABLES_FILE}, outside any \
             subdirectory, or pass --file-name {VARIABLES_FILE}"
        );
        (whole_file, severity, message)
    });
    spaces.chain(misnamed).collect()
}

/// Whether a file seems meant as the variables file. Content alone is only a warning for a named file, which another
/// kind of agent may read.
fn misnamed_variables(name: &str, root: Option<&Node>) -> Option<Severity> {
    let base = name.rsplit('/').next().unwrap_or(name).to_ascii_lowercase().replace('_', "-");
    let sections = root.map_or(&[][..], Node::entries);
    let has_only_values = sections.iter().any(|it| !it.value.entries().is_empty())
        && sections.iter().all(|it| matches!(it.key.as_str(), "variables" | "secrets"));
    match name {
        VARIABLES_FILE => None,
        _ if base.split('.').next() == VARIABLES_FILE.split('.').next() => Some(Severity::Error),
        "" => has_only_values.then_some(Severity::Error),
        _ => has_only_values.then_some(Severity::Warning),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConfigFiles;
    use crate::check::check;

    fn reported(name: &str, body: &str, message: &str) -> Vec<(u32, Severity)> {
        let problems = check(&ConfigFiles::try_new([ConfigFile::new(name, None, body)]).unwrap());
        problems.iter().filter(|it| it.message.contains(message)).map(|it| (it.line, it.severity)).collect()
    }

    #[test]
    fn variables_under_another_file_name_are_reported() {
        let reported = |name| reported(name, "variables: {region: eu}\n", "name it muster-variables.yaml");
        for name in ["muster-variables.yml", "conf/muster-variables.yaml", "Muster_Variables.yaml.txt", ""] {
            assert_eq!(reported(name), [(0, Severity::Error)], "{name}");
        }
        assert_eq!(reported("values.yaml"), [(0, Severity::Warning)]);
        assert_eq!(reported(VARIABLES_FILE), []);
    }

    #[test]
    fn another_agents_variables_section_is_accepted() {
        assert_eq!(reported("", "variables: {region: eu}\ninputs: {}\n", VARIABLES_FILE), []);
    }

    #[test]
    fn a_no_break_space_after_a_key_is_named() {
        for rest in ["", "    timeout: 1s\n"] {
            let body = format!("exporters:\n  otlp:\n    endpoint:\u{a0}backend\n{rest}");
            let severities: Vec<_> = reported("", &body, "no-break space").iter().map(|it| it.1).collect();
            assert_eq!(severities, [Severity::Error], "{body}");
        }
    }
}
