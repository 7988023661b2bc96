//! The processors of a simulated Collector: those that the console's edits write, on the demo's records.

use agent_config::records::Signal;
use agent_config::sampling::component_type;
use model::document::tree::Node;

use super::ottl::Program;
use super::records::Record;

pub(super) enum Processor {
    Filter(Vec<Program>),
    Transform(Vec<Program>),
    /// The percentage to keep.
    Sampler(f64),
    PassThrough,
}

impl Processor {
    /// An error names what is not simulated.
    pub(super) fn new(root: &Node, id: &str, signal: Signal) -> Result<Self, String> {
        let settings = root.at(&["processors", id]);
        let (prefix, older) = match signal {
            Signal::Logs => ("log", "logs"),
            Signal::Traces => ("trace", "traces"),
            Signal::Metrics | Signal::Profiles => ("metric", "metrics"),
        };
        let setting = |key: &str| settings.and_then(|settings| settings.at(&[key]));
        match component_type(id).as_str() {
            "batch" | "queuebatch" | "memorylimiter" => Ok(Self::PassThrough),
            "filter" => {
                let mut conditions = programs(setting(&format!("{prefix}_conditions")))?;
                for entry in setting(older).map(Node::entries).unwrap_or_default() {
                    if !["log_record", "span", "metric", "datapoint"].contains(&entry.key.as_str()) {
                        return Err(format!("{older}.{} of {id}", entry.key));
                    }
                    conditions.extend(programs(Some(&*entry.value))?);
                }
                Ok(Self::Filter(conditions))
            }
            "transform" => programs(setting(&format!("{prefix}_statements"))).map(Self::Transform),
            "probabilisticsampler" => {
                let percent = setting("sampling_percentage").and_then(Node::text);
                Ok(Self::Sampler(percent.and_then(|text| text.parse().ok()).unwrap_or_default()))
            }
            _ => Err(format!("the processor {id}")),
        }
    }

    /// Returns the records that leave the processor.
    pub(super) fn run(&self, records: &[Record]) -> Result<Vec<Record>, String> {
        let mut kept = Vec::new();
        for mut record in records.iter().cloned() {
            if self.keeps(&mut record)? {
                kept.push(record);
            }
        }
        Ok(kept)
    }

    fn keeps(&self, record: &mut Record) -> Result<bool, String> {
        match self {
            Self::Filter(conditions) => {
                for condition in conditions {
                    if condition.matches(record)? {
                        return Ok(false);
                    }
                }
            }
            Self::Transform(statements) => {
                for statement in statements {
                    statement.edit(record)?;
                }
            }
            Self::Sampler(percent) => {
                let draw = record.trace_id().get(..4).and_then(|hex| u16::from_str_radix(hex, 16).ok());
                return Ok(f64::from(draw.unwrap_or_default()) < percent / 100.0 * 65_536.0);
            }
            Self::PassThrough => {}
        }
        Ok(true)
    }
}

fn programs(list: Option<&Node>) -> Result<Vec<Program>, String> {
    let mut programs = Vec::new();
    for item in list.map(Node::items).unwrap_or_default() {
        let text = item.text().ok_or("OTTL with an explicit context")?;
        // The demo's spans have no events.
        if !text.contains("spanevent.") {
            programs.push(Program::parse(text)?);
        }
    }
    Ok(programs)
}

#[cfg(test)]
mod tests {
    use agent_config::yaml;
    use serde_json::{Value, json};

    use super::*;
    use crate::dev::records;

    fn run(id: &str, settings: &Value, signal: Signal) -> Result<Vec<Record>, String> {
        let root =
            yaml::parse(json!({ "processors": { id: settings } }).to_string().as_bytes()).unwrap().unwrap();
        Processor::new(&root, id, signal)?.run(&records::sample(signal, 14))
    }

    #[test]
    fn a_filter_drops_only_what_its_condition_matches() {
        let condition = r#"(resource.attributes["service.name"] == "shop" or log.attributes["service.name"] == "shop")
            and ((log.severity_number >= 1 and log.severity_number <= 8)
            or (log.severity_number == 0 and IsMatch(log.severity_text, "(?i)^(debug|trace)$")))"#;
        let kept = run("filter/a", &json!({ "log_conditions": [condition] }), Signal::Logs).unwrap();
        assert_eq!(kept.len(), 12);
        assert!(kept.iter().all(|record| !record.text.starts_with("cache miss")));
    }

    #[test]
    fn a_transform_redacts_addresses() {
        let statements = [
            "set(log.body, String(log.body)) where IsList(log.body)",
            r#"replace_pattern(log.body, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]")"#,
            r#"replace_all_patterns(resource.attributes, "value", "@", "x") where IsMap(resource.attributes)"#,
        ];
        let kept = run("transform", &json!({ "log_statements": statements }), Signal::Logs).unwrap();
        assert!(kept.iter().any(|record| record.text == "order 1041 confirmed for [redacted]"));
        assert!(kept.len() == 14 && kept.iter().all(|record| !record.text.contains('@')));
    }

    #[test]
    fn what_is_not_simulated_is_named() {
        let refusal = |id, settings| run(id, &settings, Signal::Logs).unwrap_err();
        assert_eq!(refusal("tail_sampling", json!({})), "the processor tail_sampling");
        assert_eq!(refusal("filter", json!({ "log_conditions": ["Len(log.body) > 3"] })), "the function Len");
        assert_eq!(refusal("filter", json!({ "logs": { "exclude": {} } })), "logs.exclude of filter");
        assert!(
            refusal("filter", json!({ "log_conditions": ["(".repeat(10_000)] })).starts_with("the OTTL at")
        );
    }
}
