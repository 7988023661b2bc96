//! Samples and previews on the simulated Collectors. Their records are made up. An installed Collector replays them;
//! without one, `processors` imitates it.

use std::sync::Arc;

use agent_config::graph::{self, Pipeline};
use agent_config::records::Signal;
use agent_config::replay::{Input, Replayed};
use agent_config::sampling::wire::{self, Capture, Replay, Request, Response, Sample};
use agent_config::{sampling, yaml};
use model::document::tree::Node;
use opamp_client::Client;
use opamp_proto::wire::{AgentConfigMap, CustomMessage, Message as _};
use supervisor::replay::with_collector;

use super::agent::rejection;
use super::processors::Processor;
use super::records::{self, Record};

const ID_BYTES: usize = size_of::<u64>();
const MAX_RECORDS: usize = 120;
/// The time in which the records are said to have arrived.
const DURATION_MS: u32 = 1000;

/// Answers a request, given the configuration that the agent runs.
pub(super) async fn answer(client: Client, running: AgentConfigMap, message: CustomMessage) {
    let Some((id, body)) = message.data.split_at_checked(ID_BYTES) else { return };
    let response = match Request::decode(body) {
        _ if message.r#type == wire::PART => {
            Err("a simulated Collector takes requests of up to 1 MB".to_owned())
        }
        Ok(Request { replay: Some(request), .. }) => replay(&running, request).await,
        Ok(request) => capture(&running, &request.capture.or(request.plan).unwrap_or_default()),
        Err(error) => Err(error.to_string()),
    };
    let response = response.unwrap_or_else(|error| Response { error: Some(error), ..Response::default() });
    for part in wire::split(id, &response.encode_to_vec(), "response") {
        // The server reports a missing answer.
        let _ = client.send_custom_message(part).await;
    }
}

fn parse(config: &AgentConfigMap) -> Arc<Node> {
    graph::effective_root(config).unwrap_or_else(|| yaml::map([]))
}

/// The response serves as both the plan of a capture and its result.
fn capture(running: &AgentConfigMap, request: &Capture) -> Result<Response, String> {
    let notes = vec!["This agent is simulated, and its records are made up.".to_owned()];
    let mut response = Response { notes, ..Response::default() };
    for (pipeline, streams) in sampling::select(&parse(running), &request.pipeline)? {
        let Some(stream) = streams.into_iter().next() else { continue };
        let made_up = records::sample(stream.signal, MAX_RECORDS.min(request.records as usize));
        let telemetry = records::to_telemetry(stream.signal, &made_up)?;
        response.plan.without_restart.push(stream.component.clone());
        let inputs = vec![Input { pipeline: pipeline.clone(), receiver: stream.component, telemetry }];
        response.samples.push(Sample { pipeline, duration_ms: DURATION_MS, inputs });
    }
    Ok(response)
}

async fn replay(running: &AgentConfigMap, request: Replay) -> Result<Response, String> {
    let Some(collector) = super::collector::find() else {
        return simulate_both(running, &request).map_err(|what| {
            format!("it is simulated, and does not imitate {what}; put otelcol-contrib into the PATH of muster dev")
        });
    };
    let (running, draft) = (parse(running), parse(&request.draft));
    let current = with_collector(&collector, &running, &request.inputs).await?;
    Ok(match with_collector(&collector, &draft, &request.inputs).await {
        Ok(draft) => Response { current, draft, ..Response::default() },
        Err(reason) => Response { draft_error: Some(reason), ..Response::default() },
    })
}

fn simulate_both(running: &AgentConfigMap, request: &Replay) -> Result<Response, String> {
    if let Some(reason) = rejection(&request.draft) {
        return Ok(Response { draft_error: Some(reason), ..Response::default() });
    }
    let current = simulate(running, &request.inputs)?;
    let mut draft = simulate(&request.draft, &request.inputs)?;
    draft
        .limits
        .push("a real Collector's result; none is installed, so its processors are simulated".to_owned());
    Ok(Response { current, draft, ..Response::default() })
}

/// An error names what is not simulated. `interop/tests/test_dev.py` compares the result with a real Collector's.
fn simulate(config: &AgentConfigMap, inputs: &[Input]) -> Result<Replayed, String> {
    let root = parse(config);
    let mut replayed = Replayed::default();
    for input in inputs {
        let (signal, made_up) = recognise(input).ok_or("a replay of records that are not its own")?;
        for Pipeline { name, lists: [receivers, processors, exporters], .. } in graph::from_effective(config)
        {
            let is_fed = receivers.iter().any(|receiver| receiver.id == input.receiver);
            if !is_fed || name.split('/').next() != Some(signal.as_str()) {
                continue;
            }
            let mut kept = made_up.clone();
            for processor in processors {
                kept = Processor::new(&root, &processor.id, signal)?.run(&kept)?;
            }
            for exporter in exporters {
                if root.at(&["connectors", &exporter.id]).is_some() {
                    return Err(format!("the connector {}", exporter.id));
                }
                replayed
                    .exporters
                    .entry(exporter.id)
                    .or_default()
                    .append(records::to_telemetry(signal, &kept)?);
            }
        }
    }
    Ok(replayed)
}

/// The records from which `capture` has made an input.
fn recognise(input: &Input) -> Option<(Signal, Vec<Record>)> {
    [Signal::Logs, Signal::Traces, Signal::Metrics].into_iter().find_map(|signal| {
        let made_up = records::sample(signal, input.telemetry.count());
        (records::to_telemetry(signal, &made_up).ok()? == input.telemetry).then_some((signal, made_up))
    })
}

#[cfg(test)]
mod tests {
    use control_plane::dev::demo::{DRAFT, FLEET};

    use super::*;
    use crate::dev::agent::config;

    #[test]
    fn the_tours_draft_masks_addresses_and_drops_an_error_with_the_health_checks() {
        let running = config(FLEET.config);
        let request = Capture { pipeline: "logs".to_owned(), records: 100, ..Capture::default() };
        let inputs = capture(&running, &request).unwrap().samples.remove(0).inputs;
        let response = simulate_both(&running, &Replay { inputs, draft: config(DRAFT) }).unwrap();
        let [before, after] =
            [response.current, response.draft].map(|it| it.exporters["otlphttp/backend"].to_json());
        assert!(before.contains("/health-foods") && before.contains("@example.com"), "{before}");
        assert!(!after.contains("/health") && after.contains("confirmed for ***"), "{after}");
    }
}
