//! What a Collector's configuration says about the fate of the records that an exporter fails to take or to send.

use fleet_model::assignment::delivery::Signal;
use fleet_model::usage::loss::{ExporterTraits, Exporters};
use model::document::tree::{Entry, Node};

use crate::edit::{pipelines_of, storage, used};
use crate::sampling::{TAP, component_type, listed};

/// The processors that answer their caller before they pass the data on.
const ASYNCHRONOUS: [&str; 6] =
    ["batch", "queuebatch", "groupbytrace", "tailsampling", "interval", "logdedup"];

fn is_set(root: &Node, path: &[&str]) -> bool {
    root.at(path).and_then(Node::text).is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

/// Whether an exporter's error reaches a pipeline's receivers; `None` if their refusals will tell.
fn reaches_receivers(root: &Node, pipeline: &Entry) -> Option<bool> {
    let is_asynchronous = |id: &str| {
        ASYNCHRONOUS.contains(&component_type(id).as_str())
            && !is_set(root, &["processors", id, "wait_for_result"])
    };
    if listed(pipeline, "processors").any(is_asynchronous) {
        return Some(false);
    }
    let retries = |id: &str| is_set(root, &["receivers", id, "retry_on_failure", "enabled"]);
    listed(pipeline, "receivers").any(retries).then_some(true)
}

/// The traits of each exporter in a pipeline.
pub fn of(root: &Node) -> Exporters {
    let mut all = Exporters::new();
    for signal in Signal::ALL {
        for id in used(root, signal, "exporters").into_iter().filter(|id| !id.contains(TAP)) {
            let pipelines =
                pipelines_of(root, signal).filter(|it| listed(it, "exporters").any(|other| other == id));
            let answers: Vec<_> = pipelines.map(|pipeline| reaches_receivers(root, pipeline)).collect();
            // The counters do not name the pipeline, so one that drops leaves the answer to the refusals.
            let reaches_receivers = match (answers.contains(&Some(false)), answers.contains(&Some(true))) {
                (true, _) => answers.iter().all(|answer| *answer == Some(false)).then_some(false),
                (false, retries) => retries.then_some(true),
            };
            let traits = ExporterTraits {
                is_persistent: storage(root, "exporters", id).is_some(),
                waits_for_result: is_set(root, &["exporters", id, "sending_queue", "wait_for_result"]),
                reaches_receivers,
                is_retryable: false,
            };
            all.insert((id.to_owned(), signal), traits);
        }
    }
    all
}

/// Whether the Collector samples its log in the default way.
pub fn samples_log(root: &Node) -> bool {
    root.at(&["service", "telemetry", "logs", "sampling"]).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_reaches_the_receivers_unless_a_processor_has_answered_them() {
        let config = "
receivers: {file_log: {retry_on_failure: {enabled: true}}}
exporters: {disk: {sending_queue: {storage: file_storage}}, plain: {sending_queue: {wait_for_result: true}}}
service:
  pipelines:
    logs/a: {receivers: [file_log], exporters: [disk, shared]}
    logs/b: {receivers: [file_log], processors: [queue_batch/x], exporters: [batched, shared]}
    logs/c: {receivers: [otlp], processors: [memory_limiter], exporters: [plain]}
";
        let all = of(&crate::yaml::parse(config.as_bytes()).unwrap().unwrap());
        let traits = ["disk", "batched", "shared", "plain"].map(|id| all[&(id.to_owned(), Signal::Logs)]);
        assert_eq!(traits.map(|it| it.reaches_receivers), [Some(true), Some(false), None, None]);
        assert_eq!(traits.map(|it| it.is_persistent), [true, false, false, false]);
        assert_eq!(traits.map(|it| it.waits_for_result), [false, false, false, true]);
    }
}
