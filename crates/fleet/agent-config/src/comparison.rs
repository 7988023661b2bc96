//! Plans a supervisor's comparison of two configurations on live data. Only the streams that the change can affect are
//! collected, and then replayed through both.
//!
//! A receiver that only reads is copied into a second Collector: twice, if its own settings change. Any other is
//! tapped. The tap starts with the new configuration and closes by the clock, so it needs no restart of its own.

mod sample;
mod scrapes;
#[cfg(test)]
mod tests;
pub mod waiting;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::document::tree::Node;
pub use sample::{Sample, align_twins, source_hash};
pub use scrapes::Scrapes;

use crate::collector::pipelines;
use crate::edit::{pipelines_of, used};
use crate::records::Signal;
use crate::replay::{is_lookup, is_self_contained};
use crate::sampling::{
    self, MAX_PIPELINES, Placement, SCRAPING, Sink, Stream, TAP, can_copy, component_type, listed,
};
use crate::yaml::{list, literal, map, plain, print, remove, set};

/// Receiver settings that change when or how records arrive, and not what they hold.
const TRANSPORT: [&str; 7] = [
    "collection_interval",
    "initial_delay",
    "poll_interval",
    "protocols",
    "retry_on_failure",
    "start_at",
    "storage",
];

/// How the records of a source are collected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Tap,
    Copy,
    /// A copy with the old settings beside one with the new.
    Twins,
}

/// One signal of a receiver that both configurations use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedInput {
    pub method: Method,
    /// Its ID in the old configuration and in the new.
    pub ids: [String; 2],
    /// Where the input of each arrives.
    pub streams: [Stream; 2],
}

#[derive(Debug)]
pub struct Setup {
    /// The old configuration and the new.
    pub roots: [Arc<Node>; 2],
    pub sources: Vec<SharedInput>,
    pub not_compared: BTreeSet<String>,
    /// The receivers, by their old IDs, for whose data only counts can show what the change does.
    pub counted: BTreeSet<(Signal, String)>,
    /// The processors on the way of those sources that ask the machine or its cluster.
    pub lookups: BTreeSet<String>,
}

fn describe(root: &Node, section: &str, id: &str, ignored: &[&str]) -> String {
    let settings = root.get(section).and_then(|all| all.get(id)).cloned();
    let settings = settings.map(|all| ignored.iter().fold(all, |rest, key| remove(&rest, &[*key])));
    let text = settings.filter(|it| !it.is_null_or_empty()).and_then(|it| print(&it).ok());
    format!("{}\n{}", component_type(id), text.unwrap_or_default())
}

/// Everything that can change a receiver's records on their way, with each ID. An empty step starts a pipeline.
fn steps<'a>(root: &'a Node, signal: Signal, receiver: &'a str) -> Vec<(&'a str, String)> {
    let (mut steps, mut next, mut followed) = (Vec::new(), vec![(signal, receiver)], BTreeSet::new());
    while let Some((signal, from)) = next.pop() {
        for pipeline in pipelines_of(root, signal).filter(|it| listed(it, "receivers").any(|id| id == from)) {
            steps.push(("", String::new()));
            let changes =
                |id: &&str| !matches!(component_type(id).as_str(), "batch" | "queuebatch" | "memorylimiter");
            let processors = listed(pipeline, "processors").filter(changes);
            steps.extend(processors.map(|id| (id, describe(root, "processors", id, &[]))));
            for id in listed(pipeline, "exporters") {
                if root.at(&["connectors", id]).is_some() && followed.insert(id) {
                    steps.push((id, describe(root, "connectors", id, &[])));
                    next.extend(Signal::ALL.map(|signal| (signal, id)));
                }
            }
        }
    }
    steps
}

impl Setup {
    pub fn new(old: &Arc<Node>, new: &Arc<Node>) -> Self {
        let mut setup = Self {
            roots: [old.clone(), new.clone()],
            sources: Vec::new(),
            not_compared: BTreeSet::new(),
            counted: BTreeSet::new(),
            lookups: BTreeSet::new(),
        };
        for signal in Signal::ALL {
            let (before, after) = (used(old, signal, "receivers"), used(new, signal, "receivers"));
            for id in before.iter().copied().filter(|id| old.at(&["connectors", *id]).is_none()) {
                let added: Vec<_> = after
                    .difference(&before)
                    .copied()
                    .filter(|it| component_type(it) == component_type(id))
                    .collect();
                let is_same = |other: &&str| {
                    describe(old, "receivers", id, &[]) == describe(new, "receivers", other, &[])
                };
                let kept = after.get(id).copied();
                match (kept.into_iter().chain(added.iter().copied()).find(is_same), kept, &added[..]) {
                    (Some(successor), ..) | (_, Some(successor), &[]) | (_, None, &[successor]) => {
                        setup.add(signal, [id, successor]);
                    }
                    (.., &[]) => {}
                    _ => {
                        setup
                            .not_compared
                            .insert(format!("{id}, whose sources may have moved to other receivers"));
                    }
                }
            }
        }
        setup
    }

    fn add(&mut self, signal: Signal, ids: [&str; 2]) {
        let ([old, new], id) = (&self.roots, ids[1]);
        let (before, after) = (steps(old, signal, ids[0]), steps(new, signal, id));
        for (own, other) in [(&before, &after), (&after, &before)] {
            let changed = own.iter().filter(|(_, step)| other.iter().all(|(_, known)| known != step));
            let skipped =
                changed.filter(|(id, _)| !id.is_empty() && !is_self_contained(id) && !is_lookup(id));
            for (processor, _) in skipped {
                self.not_compared.insert(format!("{processor}, which may need the network or the host"));
                self.counted.insert((signal, ids[0].to_owned()));
            }
        }
        let is_changed =
            describe(old, "receivers", ids[0], &TRANSPORT) != describe(new, "receivers", id, &TRANSPORT);
        let method = match can_copy(new, id) {
            true if is_changed && can_copy(old, ids[0]) => Method::Twins,
            true => Method::Copy,
            false => Method::Tap,
        };
        if method == Method::Tap
            && describe(old, "receivers", ids[0], &[]) != describe(new, "receivers", id, &[])
        {
            self.counted.insert((signal, ids[0].to_owned()));
        }
        if method != Method::Twins {
            self.not_compared
                .extend(is_changed.then(|| format!("the settings of {id}, which cannot run twice")));
            if before.iter().map(|it| &it.1).eq(after.iter().map(|it| &it.1)) {
                return;
            }
        }
        if self.sources.len() == MAX_PIPELINES {
            self.not_compared.insert(format!("the receivers after the first {MAX_PIPELINES}"));
            return;
        }
        for (processor, _) in before.iter().chain(&after).filter(|(processor, _)| is_lookup(processor)) {
            self.lookups.insert((*processor).to_owned());
            if method == Method::Tap && component_type(processor) == "k8sattributes" {
                self.not_compared
                    .insert(format!("what {processor} finds by the address of a connection to {id}"));
            }
        }
        let mut streams = [id, id].map(|id| Stream { signal, component: id.to_owned() });
        if method == Method::Twins {
            // The twins run on the new build, which may lack the type's old name.
            let kind = id.split('/').next().unwrap_or_default();
            streams[0].component = format!("{kind}/{TAP}-{}", self.sources.len());
        }
        self.sources.push(SharedInput { method, ids: ids.map(str::to_owned), streams });
    }

    /// Whether the settings of a scraper change. Each host has targets of its own, so each compares them.
    pub fn changes_scraper(&self) -> bool {
        self.sources.iter().any(|source| source.method == Method::Twins && source.streams[1].is_scraped())
    }

    /// The time in which the copies of Prometheus receivers scrape each target once; zero without any.
    pub fn scrape_round(&self) -> Duration {
        let inputs = self.sources.iter().filter(|source| source.is_prometheus_copy());
        let settings = inputs.flat_map(|source| self.roots.iter().zip(&source.ids));
        let rounds =
            settings.filter_map(|(root, id)| Some(scrapes::hastened(root.get("receivers")?.get(id)?).1));
        rounds.max().unwrap_or_default()
    }

    /// The exporters of a signal in the new configuration, as findings name them.
    pub fn exporters(&self, signal: Signal) -> Vec<String> {
        used(&self.roots[1], signal, "exporters").into_iter().map(crate::outline::name).collect()
    }

    pub fn keeps_exporter(&self, id: &str) -> bool {
        self.sources.iter().any(|it| used(&self.roots[1], it.streams[1].signal, "exporters").contains(id))
    }

    /// Gives up the sources that need a tap.
    pub fn skip_taps(&mut self, reason: &str) {
        let tapped = self.sources.extract_if(.., |it| it.method == Method::Tap);
        self.not_compared.extend(tapped.map(|it| format!("the data from {}, because {reason}", it.ids[1])));
    }

    /// The tapped streams, unless the restart that would remove their tap can lose something.
    pub fn removable_taps(&self) -> Vec<Stream> {
        if !sampling::restart_losses(&self.roots[1]).is_empty() {
            return Vec::new();
        }
        let tapped = self.sources.iter().filter(|source| source.method == Method::Tap);
        tapped.map(|source| source.streams[1].clone()).collect()
    }

    /// The new configuration with a tap that passes nothing after this Unix time; `None` if it needs no tap.
    pub fn tapped(&self, sink: &Sink, until_seconds: u64) -> Option<Arc<Node>> {
        let tapped = self.sources.iter().filter(|it| it.method == Method::Tap);
        let streams: BTreeSet<_> = tapped.map(|it| it.streams[1].clone()).collect();
        let is_over = literal(&format!("UnixSeconds(Now()) > {until_seconds}"));
        let conditions = list([map([("context", plain("resource")), ("conditions", list([is_over]))])]);
        let settings =
            map(["log_conditions", "metric_conditions", "trace_conditions"]
                .map(|key| (key, conditions.clone())));
        let filter = format!("filter/{TAP}");
        let root = set(Some(&self.roots[1]), &["processors", &filter], settings);
        let placement = Placement::Tap { filter: Some(&filter) };
        (!streams.is_empty()).then(|| sampling::with_pipelines(root, &streams, sink, placement))
    }

    /// The configuration of the second Collector; `None` if nothing is copied.
    pub fn copies(&self, sink: &Sink) -> Option<Arc<Node>> {
        let (mut all, mut streams) = (map([]), BTreeSet::new());
        for source in self.sources.iter().filter(|it| it.method != Method::Tap) {
            for ((root, id), stream) in self.roots.iter().zip(&source.ids).zip(&source.streams) {
                let Some(settings) = root.get("receivers").and_then(|it| it.get(id)) else { continue };
                // Twins must see the same: one scrape, or the same polls.
                let mut settings = remove(&remove(settings, &["poll_interval"]), &["initial_delay"]);
                if source.is_prometheus_copy() {
                    settings = scrapes::hastened(&settings).0;
                } else if stream.is_scraped() {
                    settings = set(Some(&settings), &["collection_interval"], plain("1h"));
                }
                all = set(Some(&all), &["receivers", &stream.component], settings);
                streams.insert(stream.clone());
            }
        }
        (!streams.is_empty()).then(|| sampling::copies(&all, &streams, sink))
    }
}

impl SharedInput {
    pub fn is_prometheus_copy(&self) -> bool {
        self.method != Method::Tap && component_type(&self.ids[1]) == "prometheus"
    }
}

impl Stream {
    /// Whether its receiver polls, so that a copy gets records at once.
    pub fn is_scraped(&self) -> bool {
        SCRAPING.contains(&component_type(&self.component).as_str())
    }
}

/// A configuration without the components and pipelines that a supervisor adds for taps and counts.
pub fn without_tap(root: Arc<Node>) -> Arc<Node> {
    let mut root = crate::counting::with_own_receivers(&root);
    for path in [&["processors"][..], &["exporters"], &["connectors"], &["service", "pipelines"]] {
        let Some(section) = root.at(path).filter(|it| it.entries().iter().any(|it| it.key.contains(TAP)))
        else {
            continue;
        };
        let kept = section.entries().iter().filter(|it| !it.key.contains(TAP));
        let kept = map(kept.map(|it| (it.key.as_str(), it.value.clone())));
        root = if kept.entries().is_empty() { remove(&root, path) } else { set(Some(&root), path, kept) };
    }
    for pipeline in pipelines(&root.clone()).unwrap_or_default() {
        if listed(pipeline, "exporters").any(|id| id.contains(TAP)) {
            let all = pipeline.value.get("exporters").map_or(&[][..], |it| it.items()).iter();
            let kept = list(all.filter(|id| id.text().is_none_or(|id| !id.contains(TAP))).cloned());
            root = set(Some(&root), &["service", "pipelines", &pipeline.key, "exporters"], kept);
        }
    }
    root
}
