//! Makes dump and restore commands fail when any part of them does, and recognises a dump without content. The server
//! does both, so they apply with a host agent of any version.

use model::shell::quote;

/// Words that begin a compound command, which `report_stages` cannot rewrite.
const RESERVED_WORDS: [&str; 7] = ["!", "case", "for", "if", "until", "while", "{"];
const UNCHECKED: &str = "echo 'a failure in this pipeline would go unnoticed, because /bin/sh has no pipefail option \
    and there is no bash; use only |, &&, || and ; between commands, or install bash' >&2; exit 2";

/// A script for `/bin/sh -c` that runs `command`, and fails if any stage of a pipeline does. It uses the shell's own
/// `pipefail`, else that of bash, else a form of the command in which each stage reports its status.
pub fn with_pipefail(command: &str) -> String {
    if !command.contains('|') {
        return command.to_owned();
    }
    let fallback = report_stages(command).unwrap_or_else(|| UNCHECKED.to_owned());
    format!(
        "set -- {} {}\n\
         /bin/sh -o pipefail -c : 2>/dev/null && exec /bin/sh -o pipefail -c \"$1\"\n\
         command -v bash >/dev/null && exec bash --norc -o pipefail -c \"$1\"\n\
         exec /bin/sh -c \"$2\"",
        quote(command),
        quote(&fallback)
    )
}

/// Whether a command is one of Muster's own for a [`crate::database::Engine`].
pub fn is_script(command: &str) -> bool {
    command.contains("\ninitialising() {\n")
}

/// Rewrites each pipeline of a list of simple commands. Returns `None` for other syntax that has a pipeline.
fn report_stages(command: &str) -> Option<String> {
    let lists = Lists::split(command);
    if !lists.has_pipe {
        return Some(command.to_owned());
    }
    let mut first_words = lists
        .pipelines
        .iter()
        .flat_map(|(stages, _)| stages)
        .filter_map(|stage| stage.split_whitespace().next());
    if lists.is_complex || first_words.any(|word| RESERVED_WORDS.contains(&word)) {
        return None;
    }
    let rewrite = |(stages, separator): &(Vec<&str>, &str)| {
        if let [only] = stages[..] {
            return format!("{only}{separator}");
        }
        // A failed stage writes its status to descriptor 8, and the output leaves through descriptor 9.
        let stages: Vec<_> =
            stages.iter().map(|stage| format!("{{ ({stage}\n) 8>&- 9>&- || echo $? >&8; }}")).collect();
        format!(
            " {{ {{ muster_failed=$({{ {}; }} 8>&1 >&9); }} 9>&1; \
             (for status in $muster_failed; do exit \"$status\"; done); }}{separator}",
            stages.join(" | ")
        )
    };
    Some(lists.pipelines.iter().map(rewrite).collect())
}

/// A command, split at the operators outside quotes and parentheses.
#[derive(Default)]
struct Lists<'a> {
    /// The stages of each pipeline, and the operator that follows it.
    pipelines: Vec<(Vec<&'a str>, &'a str)>,
    has_pipe: bool,
    /// Whether it has a nested pipeline, a background job, a here-document, a comment or backquotes.
    is_complex: bool,
}

impl<'a> Lists<'a> {
    fn split(command: &'a str) -> Self {
        let (mut lists, mut stages) = (Self::default(), Vec::new());
        // The open quotes and parentheses.
        let mut open = Vec::new();
        let (bytes, mut start, mut index) = (command.as_bytes(), 0, 0);
        while let Some(rest) = bytes.get(index..).filter(|rest| !rest.is_empty()) {
            let previous = index.checked_sub(1).and_then(|before| bytes.get(before)).copied().unwrap_or(b' ');
            let mut length = 1;
            match (open.last(), rest) {
                (Some(b'\''), [b'\'', ..]) | (Some(b'"'), [b'"', ..]) | (Some(b'('), [b')', ..]) => {
                    open.pop();
                }
                (Some(b'\''), _) => {}
                (_, [b'\\', ..]) => length = 2,
                (_, [b'`', ..]) => {
                    lists.is_complex = true;
                    lists.has_pipe |= rest.contains(&b'|');
                }
                (Some(b'"'), [b'(', ..]) if previous == b'$' => open.push(b'('),
                (Some(b'"'), _) => {}
                (_, [opening @ (b'\'' | b'"' | b'('), ..]) => open.push(*opening),
                (_, [b'&' | b'|', ..]) if matches!(previous, b'<' | b'>') => {}
                (Some(_), [b'|', b'|', ..] | [b'&', b'&', ..]) => length = 2,
                (None, [b'\n', ..]) if !stages.is_empty() && command[start..index].trim().is_empty() => {}
                (None, [b'|', b'|', ..] | [b'&', b'&', ..] | [b';' | b'\n', ..]) => {
                    length = if matches!(rest, [b'|' | b'&', ..]) { 2 } else { 1 };
                    stages.push(&command[start..index]);
                    start = index + length;
                    lists.pipelines.push((std::mem::take(&mut stages), &command[index..start]));
                }
                (nested, [b'|', ..]) => {
                    lists.has_pipe = true;
                    lists.is_complex |= nested.is_some();
                    stages.push(&command[start..index]);
                    start = index + 1;
                }
                (_, [b'&', ..] | [b'<', b'<', ..]) => lists.is_complex = true,
                (_, [b'#', ..]) => lists.is_complex |= previous.is_ascii_whitespace(),
                _ => {}
            }
            index += length;
        }
        stages.push(&command[start..]);
        lists.pipelines.push((stages, ""));
        lists
    }
}

/// Whether a whole dump is blank, an empty tar archive, or nothing compressed with gzip, zstd, bzip2, xz or lz4.
pub fn is_empty(dump: &[u8]) -> bool {
    match dump {
        // The trailer has the checksum and the size of the content.
        [0x1f, 0x8b, ..] => dump.ends_with(&[0; 8]),
        // These formats have a fixed size without content, and are larger with any.
        [0x28, 0xb5, 0x2f, 0xfd, ..] => dump.len() <= 13,
        [b'B', b'Z', b'h', ..] => dump.len() == 14,
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => dump.len() == 32,
        [0x04, 0x22, 0x4d, 0x18, ..] => dump.len() <= 15,
        _ => dump.iter().all(|byte| *byte == 0 || byte.is_ascii_whitespace()),
    }
}
