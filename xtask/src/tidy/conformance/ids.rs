//! Requirement IDs (`SEQ-4`) and case IDs (`S34`), and how test names encode them (`seq_4_…`, `s34_…`).

use std::collections::BTreeSet;

/// The list of IDs, in file order.
#[derive(Debug, Default)]
pub(super) struct Ids {
    listed: Vec<String>,
    known: BTreeSet<String>,
    subjects: BTreeSet<String>,
}

impl Ids {
    /// One id per line.
    pub(super) fn parse(text: &str) -> Self {
        let listed: Vec<String> =
            text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect();
        let known = listed.iter().cloned().collect();
        let subjects = listed
            .iter()
            .filter_map(|id| id.split_once('-'))
            .map(|(subject, _)| subject.to_owned())
            .collect();
        Self { listed, known, subjects }
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.known.contains(id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &str> {
        self.known.iter().map(String::as_str)
    }

    /// Duplicate IDs with their line numbers.
    pub(super) fn duplicates(&self) -> impl Iterator<Item = (usize, &str)> {
        self.listed
            .iter()
            .enumerate()
            .filter(|(index, id)| self.listed[..*index].contains(id))
            .map(|(i, id)| (i + 1, id.as_str()))
    }

    /// The IDs that a test name starts with, whether known or not.
    pub(super) fn in_test_name(&self, name: &str) -> Vec<String> {
        let name = name.to_lowercase();
        let name = name.strip_prefix("test_").unwrap_or(&name);
        let mut words = name.split(['_', ' ', '-', ':']).peekable();
        let mut found = Vec::new();
        while let Some(word) = words.next() {
            if word == "and" && !found.is_empty() {
                continue;
            }
            let number = words.peek().copied().filter(|next| is_number(next));
            let subject = word.to_uppercase();
            if let Some(number) = number.filter(|_| self.subjects.contains(&subject)) {
                found.push(format!("{subject}-{number}"));
                words.next();
            } else if is_case(word) {
                found.push(subject);
            } else {
                break;
            }
        }
        found
    }
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

/// A case ID is a letter for the component at fault, followed by a number.
fn is_case(word: &str) -> bool {
    word.strip_prefix(['s', 'c', 'v', 'h']).is_some_and(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_ids_are_parsed_from_test_names() {
        let ids = Ids::parse("SEQ-4\nHTTP-12\nS2A-1\nS34\n");
        assert_eq!(ids.in_test_name("seq_4_s34_it_asks"), ["SEQ-4", "S34"]);
        assert_eq!(ids.in_test_name("seq_4_and_http_12_agree_and_s34"), ["SEQ-4", "HTTP-12"]);
        assert_eq!(ids.in_test_name("test_http_12_waits"), ["HTTP-12"]);
        assert_eq!(ids.in_test_name("s2a_1_answers"), ["S2A-1"]);
        assert_eq!(ids.in_test_name("HTTP-12: waits"), ["HTTP-12"]);
        assert_eq!(ids.in_test_name("a_gap_http_12"), Vec::<String>::new());
        assert_eq!(ids.in_test_name("seq_numbers"), Vec::<String>::new());
    }

    #[test]
    fn duplicate_id_is_detected() {
        let ids = Ids::parse("A-1\nB-1\nA-1\n");
        assert_eq!(ids.duplicates().collect::<Vec<_>>(), [(3, "A-1")]);
    }
}
