//! Line diff of two texts, using `similar` for the range between the common prefix and suffix.

use similar::{Algorithm, DiffOp, capture_diff_slices};

use super::{Line, LineKind};

/// Maximum number of differing lines, on both sides together, that are compared. Larger ranges are shown as one
/// replacement, since the worst case is superlinear and such diffs are unreadable anyway.
const MAX_COMPARED_LINES: usize = 20_000;

/// Returns every line of both texts. The originals are compared, and the `masked` versions are shown.
pub(super) fn lines((old, new): (&str, &str), masked: (&str, &str)) -> Vec<Line> {
    let (old_lines, new_lines) = (split(old), split(new));
    let (old_masked, new_masked) = (split(masked.0), split(masked.1));
    let mut lines = Vec::with_capacity(new_lines.len());
    let mut push = |kind, masked: &[&str], index: usize| {
        let text = masked.get(index).copied().unwrap_or_default();
        lines.push(Line { kind, text: text.strip_suffix('\n').unwrap_or(text).to_owned() });
    };
    for op in operations(&old_lines, &new_lines) {
        if let DiffOp::Equal { old_index, new_index, len } = op {
            for step in 0..len {
                let (old, new) = (old_index + step, new_index + step);
                push(LineKind::Same { old: line_number(old), new: line_number(new) }, &new_masked, new);
            }
            continue;
        }
        for old in op.old_range() {
            push(LineKind::Removed { old: line_number(old) }, &old_masked, old);
        }
        for new in op.new_range() {
            push(LineKind::Added { new: line_number(new) }, &new_masked, new);
        }
    }
    lines
}

fn operations(old: &[&str], new: &[&str]) -> Vec<DiffOp> {
    let prefix_len = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let (old_rest, new_rest) = (&old[prefix_len..], &new[prefix_len..]);
    let suffix_len =
        old_rest.iter().rev().zip(new_rest.iter().rev()).take_while(|(old, new)| old == new).count();
    if old_rest.len() + new_rest.len() - 2 * suffix_len <= MAX_COMPARED_LINES {
        return capture_diff_slices(Algorithm::Myers, old, new);
    }
    let (old_len, new_len) = (old_rest.len() - suffix_len, new_rest.len() - suffix_len);
    let (old_end, new_end) = (prefix_len + old_len, prefix_len + new_len);
    vec![
        DiffOp::Equal { old_index: 0, new_index: 0, len: prefix_len },
        DiffOp::Replace { old_index: prefix_len, old_len, new_index: prefix_len, new_len },
        DiffOp::Equal { old_index: old_end, new_index: new_end, len: suffix_len },
    ]
}

/// Splits into lines with their terminators, so that a missing final newline counts as a difference.
fn split(text: &str) -> Vec<&str> {
    text.split_inclusive('\n').collect()
}

fn line_number(index: usize) -> u32 {
    u32::try_from(index + 1).unwrap_or(u32::MAX)
}
