//! A Markdown table of metrics and their limits, for benchmarks without a baseline.

use super::table::{describe_machine, format_number};

/// A metric with an optional upper limit.
#[derive(Debug)]
pub(super) struct Limit {
    name: String,
    value: f64,
    /// `None` for an informational metric.
    max: Option<f64>,
}

/// Metrics in display order.
#[derive(Debug, Default)]
pub(super) struct Limits(Vec<Limit>);

impl Limits {
    /// Records a metric that must not exceed `max`.
    pub(super) fn record_with_limit(&mut self, name: impl Into<String>, value: f64, max: f64) {
        self.0.push(Limit { name: name.into(), value, max: Some(max) });
    }

    /// Records an informational metric.
    pub(super) fn record(&mut self, name: impl Into<String>, value: f64) {
        self.0.push(Limit { name: name.into(), value, max: None });
    }

    /// Formats the table, preceded by a description of this machine.
    pub(super) fn table(&self, title: &str, quick: bool) -> String {
        let mut text = format!("{}\n\n", describe_machine());
        if quick {
            text.push_str("Quick run: the results are not meaningful.\n\n");
        }
        text.push_str(&format!("| {title} | figure | limit | |\n|---|--:|--:|---|\n"));
        self.0.iter().for_each(|limit| text.push_str(&limit.line()));
        text
    }
}

impl Limit {
    fn line(&self) -> String {
        let max = self.max.map_or(String::new(), |max| format!("≤ {}", format_number(max)));
        let status = self.max.map_or("", |max| if self.value <= max { "met" } else { "missed" });
        format!("| {} | {} | {max} | {status} |\n", self.name, format_number(self.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_compared_with_its_limit() {
        let line = |value, max| Limit { name: "bytes".into(), value, max }.line();
        assert_eq!(line(16_384.0, Some(16_384.0)), "| bytes | 16,384 | ≤ 16,384 | met |\n");
        assert_eq!(line(16_385.0, Some(16_384.0)), "| bytes | 16,385 | ≤ 16,384 | missed |\n");
        assert_eq!(line(1.25, None), "| bytes | 1.25 |  |  |\n");
    }
}
