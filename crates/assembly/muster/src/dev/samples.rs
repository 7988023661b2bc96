//! Samples and previews on the simulated Collectors. Their records are made up. An installed Collector replays them;
//! without one, only the demo's own draft has an answer, which was recorded from a real Collector.

use std::sync::Arc;

use agent_config::records::{Signal, Telemetry};
use agent_config::replay::{Input, Replayed};
use agent_config::sampling::wire::{self, Capture, Replay, Request, Response, Sample};
use agent_config::{sampling, yaml};
use control_plane::dev::demo::{DRAFT, FLEET};
use model::document::tree::Node;
use opamp_client::Client;
use opamp_proto::wire::{AgentConfigMap, CustomMessage, Message as _};
use supervisor::replay::with_collector;

const ID_BYTES: usize = size_of::<u64>();
const RECORDS: &str = include_str!("sample.jsonl");
/// What `DRAFT` makes of the logs in `RECORDS`. `interop/tests/test_dev.py` compares it with a live replay.
const RECORDED: &str = include_str!("recorded.jsonl");
const RECORDED_EXPORTER: &str = "otlphttp/backend";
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

fn parse(config: &AgentConfigMap) -> Result<Arc<Node>, String> {
    let file = config.config_map.values().next().filter(|_| config.config_map.len() == 1);
    let file = file.ok_or("a simulated Collector samples only a configuration of one file")?;
    Ok(yaml::parse(&file.body)?.unwrap_or_else(|| yaml::map([])))
}

fn records(signal: Signal) -> Result<Telemetry, String> {
    Telemetry::from_export(signal, &Telemetry::from_json(RECORDS)?.to_export(signal))
        .map_err(|error| error.to_string())
}

/// The response serves as both the plan of a capture and its result.
fn capture(running: &AgentConfigMap, request: &Capture) -> Result<Response, String> {
    let notes = vec!["This agent is simulated, and its records are made up.".to_owned()];
    let mut response = Response { notes, ..Response::default() };
    let root = parse(running)?;
    for (pipeline, streams) in sampling::select(&root, &request.pipeline)? {
        let Some(stream) = streams.into_iter().next() else { continue };
        let mut telemetry = records(stream.signal)?;
        telemetry.truncate(request.records as usize, usize::MAX);
        response.plan.without_restart.push(stream.component.clone());
        let inputs = vec![Input { pipeline: pipeline.clone(), receiver: stream.component, telemetry }];
        response.samples.push(Sample { pipeline, duration_ms: DURATION_MS, inputs });
    }
    Ok(response)
}

async fn replay(running: &AgentConfigMap, request: Replay) -> Result<Response, String> {
    let (running, draft) = (parse(running)?, parse(&request.draft)?);
    let Some(collector) = super::collector::find() else {
        return recorded(&running, &draft, &request.inputs);
    };
    let current = with_collector(&collector, &running, &request.inputs).await?;
    Ok(match with_collector(&collector, &draft, &request.inputs).await {
        Ok(draft) => Response { current, draft, ..Response::default() },
        Err(reason) => Response { draft_error: Some(reason), ..Response::default() },
    })
}

fn recorded(running: &Node, draft: &Node, inputs: &[Input]) -> Result<Response, String> {
    let is = |root: &Node, text: &str| {
        yaml::parse(text.as_bytes()).ok().flatten().is_some_and(|it| yaml::print(&it) == yaml::print(root))
    };
    let logs = records(Signal::Logs)?;
    if !is(running, FLEET.config) || !is(draft, DRAFT) || !matches!(inputs, [only] if only.telemetry == logs)
    {
        return Err("it is simulated, and has a recording only of the change on the Overview page; put otelcol-contrib \
                    into the PATH of muster dev to preview others".to_owned());
    }
    let exported = |telemetry| Replayed {
        exporters: [(RECORDED_EXPORTER.to_owned(), telemetry)].into(),
        ..Replayed::default()
    };
    let mut draft = exported(Telemetry::from_json(RECORDED)?);
    draft
        .limits
        .push("a live replay; no Collector is installed, so this result is a recorded one".to_owned());
    Ok(Response { current: exported(logs), draft, ..Response::default() })
}
