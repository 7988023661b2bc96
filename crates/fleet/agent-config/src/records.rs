//! The logs, metrics and spans of a sample, and their OTLP encodings. A *record* is a log record, a metric data point
//! or a span.

#[cfg(test)]
pub(crate) mod generate;
mod json;
pub mod otlp;
#[cfg(test)]
mod tests;
pub(crate) mod view;

pub use fleet_model::assignment::delivery::Signal;
use json::Field as _;
pub use otlp::Telemetry;
use otlp::{
    ExponentialPoint, HistogramPoint, KeyValue, LogRecord, Metric, NumberPoint, Resource, Scope, Span,
    SummaryPoint,
};
use prost::Message;

/// A record with the resource and the scope that it belongs to.
#[derive(Debug, Clone, Copy)]
pub struct Entry<'a> {
    pub resource: Option<&'a Resource>,
    pub scope: Option<&'a Scope>,
    pub item: Item<'a>,
}

#[derive(Debug, Clone, Copy)]
pub enum Item<'a> {
    Log(&'a LogRecord),
    Span(&'a Span),
    Point(&'a Metric, Point<'a>),
}

#[derive(Debug, Clone, Copy)]
pub enum Point<'a> {
    Number(&'a NumberPoint),
    Histogram(&'a HistogramPoint),
    Exponential(&'a ExponentialPoint),
    Summary(&'a SummaryPoint),
}

impl<'a> Item<'a> {
    pub fn attributes(self) -> &'a [KeyValue] {
        match self {
            Self::Log(log) => &log.attributes,
            Self::Span(span) => &span.attributes,
            Self::Point(_, Point::Number(point)) => &point.attributes,
            Self::Point(_, Point::Histogram(point)) => &point.attributes,
            Self::Point(_, Point::Exponential(point)) => &point.attributes,
            Self::Point(_, Point::Summary(point)) => &point.attributes,
        }
    }

    /// The size as protobuf, without the resource, the scope and a metric's name.
    pub fn size(self) -> usize {
        match self {
            Self::Log(log) => log.encoded_len(),
            Self::Span(span) => span.encoded_len(),
            Self::Point(_, Point::Number(point)) => point.encoded_len(),
            Self::Point(_, Point::Histogram(point)) => point.encoded_len(),
            Self::Point(_, Point::Exponential(point)) => point.encoded_len(),
            Self::Point(_, Point::Summary(point)) => point.encoded_len(),
        }
    }
}

impl Metric {
    pub fn points(&self) -> impl Iterator<Item = Point<'_>> {
        let gauges = self.gauge.iter().flat_map(|it| &it.data_points);
        let numbers = gauges.chain(self.sum.iter().flat_map(|it| &it.data_points)).map(Point::Number);
        numbers
            .chain(self.histogram.iter().flat_map(|it| &it.data_points).map(Point::Histogram))
            .chain(self.exponential_histogram.iter().flat_map(|it| &it.data_points).map(Point::Exponential))
            .chain(self.summary.iter().flat_map(|it| &it.data_points).map(Point::Summary))
    }

    /// Returns whether any point is left.
    fn retain(&mut self, keep: &mut impl FnMut() -> bool) -> bool {
        self.gauge.iter_mut().for_each(|data| data.data_points.retain(|_| keep()));
        self.sum.iter_mut().for_each(|data| data.data_points.retain(|_| keep()));
        self.histogram.iter_mut().for_each(|data| data.data_points.retain(|_| keep()));
        self.exponential_histogram.iter_mut().for_each(|data| data.data_points.retain(|_| keep()));
        self.summary.iter_mut().for_each(|data| data.data_points.retain(|_| keep()));
        self.points().next().is_some()
    }
}

/// Like `Vec::retain_mut`, and returns whether any item is kept.
fn retain<T>(items: &mut Vec<T>, keep: impl FnMut(&mut T) -> bool) -> bool {
    items.retain_mut(keep);
    !items.is_empty()
}

/// The export request of each signal is a list of resources in field 1.
#[derive(Message)]
struct Export {
    #[prost(bytes = "vec", repeated, tag = "1")]
    resources: Vec<Vec<u8>>,
}

impl Telemetry {
    /// Parses OTLP JSON: one document, or several in a row as the `file` exporter writes them.
    pub fn from_json(text: &str) -> Result<Self, String> {
        let mut all = Self::default();
        let documents = serde_json::Deserializer::from_str(text).into_iter();
        for (index, document) in documents.enumerate() {
            let document: serde_json::Value = document.map_err(|error| format!("invalid JSON: {error}"))?;
            all.append(Self::read(&document).map_err(|error| format!("document {}: {error}", index + 1))?);
        }
        Ok(all)
    }

    /// Refuses an input without records, which would pass for a change that has no effect.
    pub fn non_empty(self) -> Result<Self, String> {
        let empty = "no records; expected OTLP JSON with resourceLogs, resourceMetrics or resourceSpans";
        if self.count() == 0 { Err(empty.to_owned()) } else { Ok(self) }
    }

    /// Prints OTLP JSON, one line for each signal, which is what an OTLP/HTTP receiver accepts.
    pub fn to_json(&self) -> String {
        let all = self.write();
        let signals = all.as_object().into_iter().flatten();
        signals.map(|(key, resources)| format!("{{\"{key}\":{resources}}}\n")).collect()
    }

    /// Decodes the protobuf of an OTLP export request.
    pub fn from_export(signal: Signal, body: &[u8]) -> Result<Self, prost::DecodeError> {
        let mut all = Self::default();
        for resource in Export::decode(body)?.resources.iter().map(Vec::as_slice) {
            match signal {
                Signal::Logs => all.resource_logs.push(Message::decode(resource)?),
                Signal::Metrics => all.resource_metrics.push(Message::decode(resource)?),
                Signal::Traces => all.resource_spans.push(Message::decode(resource)?),
                Signal::Profiles => {}
            }
        }
        Ok(all)
    }

    /// Encodes one signal as an OTLP export request. It is empty if there is nothing of that signal.
    pub fn to_export(&self, signal: Signal) -> Vec<u8> {
        let resources = match signal {
            Signal::Logs => self.resource_logs.iter().map(Message::encode_to_vec).collect(),
            Signal::Metrics => self.resource_metrics.iter().map(Message::encode_to_vec).collect(),
            Signal::Traces => self.resource_spans.iter().map(Message::encode_to_vec).collect(),
            Signal::Profiles => Vec::new(),
        };
        Export { resources }.encode_to_vec()
    }

    /// Every record: the logs, then the data points, then the spans.
    pub fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        fn entry<'a>(resource: &'a Option<Resource>, scope: &'a Option<Scope>, item: Item<'a>) -> Entry<'a> {
            Entry { resource: resource.as_ref(), scope: scope.as_ref(), item }
        }
        let logs = self.resource_logs.iter().flat_map(|outer| {
            outer.scope_logs.iter().flat_map(move |inner| {
                inner.log_records.iter().map(move |log| entry(&outer.resource, &inner.scope, Item::Log(log)))
            })
        });
        let points = self.resource_metrics.iter().flat_map(|outer| {
            outer.scope_metrics.iter().flat_map(move |inner| {
                let items =
                    inner.metrics.iter().flat_map(|it| it.points().map(move |point| Item::Point(it, point)));
                items.map(move |item| entry(&outer.resource, &inner.scope, item))
            })
        });
        let spans = self.resource_spans.iter().flat_map(|outer| {
            outer.scope_spans.iter().flat_map(move |inner| {
                inner.spans.iter().map(move |span| entry(&outer.resource, &inner.scope, Item::Span(span)))
            })
        });
        logs.chain(points).chain(spans)
    }

    /// The number of records.
    pub fn count(&self) -> usize {
        self.entries().count()
    }

    /// The size as protobuf.
    pub fn size(&self) -> usize {
        self.encoded_len()
    }

    pub fn append(&mut self, other: Self) {
        self.resource_logs.extend(other.resource_logs);
        self.resource_metrics.extend(other.resource_metrics);
        self.resource_spans.extend(other.resource_spans);
    }

    /// Keeps the first records, within both limits. Returns whether it dropped any.
    pub fn truncate(&mut self, records: usize, bytes: usize) -> bool {
        let before = self.count();
        let mut kept = before.min(records);
        loop {
            let mut left = 0..kept;
            self.retain(|| left.next().is_some());
            let size = self.size();
            if size <= bytes {
                return kept < before;
            }
            kept = kept.saturating_mul(bytes) / size;
        }
    }

    /// Asks `keep` once for each record, in the order of [`Self::entries`].
    pub(crate) fn retain(&mut self, mut keep: impl FnMut() -> bool) {
        retain(&mut self.resource_logs, |outer| {
            retain(&mut outer.scope_logs, |inner| retain(&mut inner.log_records, |_| keep()))
        });
        retain(&mut self.resource_metrics, |outer| {
            retain(&mut outer.scope_metrics, |inner| {
                retain(&mut inner.metrics, |metric| metric.retain(&mut keep))
            })
        });
        retain(&mut self.resource_spans, |outer| {
            retain(&mut outer.scope_spans, |inner| retain(&mut inner.spans, |_| keep()))
        });
    }

    /// Replaces every string, such as to mask secrets.
    pub fn map_text(&mut self, map: impl Fn(&str) -> String) {
        self.edit_text(&|text: &mut String| *text = map(text));
    }
}
