//! A proposed app as a table for people: each part, and why it is there.

use std::collections::BTreeSet;

use detect::{Process, Value};

use super::SERVICE;
use super::proposed::{Proposed, service_name};

/// A longer detail does not widen its column.
const MAX_DETAIL_WIDTH: usize = 44;

#[derive(PartialEq)]
struct Row {
    name: String,
    detail: String,
    reason: String,
    /// Whether it stands for something that Muster leaves alone.
    is_note: bool,
}

impl Row {
    fn new(name: &str, detail: String, reason: String) -> Self {
        Self { name: name.to_owned(), detail, reason, is_note: false }
    }

    fn process(name: &str, process: &Process) -> Self {
        Self::new(name, process.command.to_string(), process.reason.to_string())
    }
}

impl Proposed {
    /// The summary, and a line for each part: `+` if `earlier` lacks it, else `=`. Empty for a Dockerfile alone.
    /// `variables` are the names that the project has set.
    pub fn describe(&self, earlier: &Self, variables: &BTreeSet<String>) -> Vec<String> {
        let rows = self.rows(variables);
        if rows.is_empty() {
            return Vec::new();
        }
        let known = earlier.rows(variables);
        let name_width = rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
        let widths = rows.iter().map(|row| row.detail.chars().count());
        let detail_width = widths.filter(|width| *width <= MAX_DETAIL_WIDTH).max().unwrap_or(0);
        let mut lines = vec![self.summary.clone()];
        for row in &rows {
            let Row { name, detail, reason, is_note } = row;
            let mark = match (*is_note, known.contains(row)) {
                (true, _) => ' ',
                (false, true) => '=',
                (false, false) => '+',
            };
            lines.push(format!("  {mark} {name:name_width$}  {detail:detail_width$}  {reason}"));
        }
        lines
    }

    /// Whether it has a part that `earlier` lacks.
    pub fn adds_to(&self, earlier: &Self, variables: &BTreeSet<String>) -> bool {
        let known = earlier.rows(variables);
        self.rows(variables).iter().any(|row| !row.is_note && !known.contains(row))
    }

    fn rows(&self, variables: &BTreeSet<String>) -> Vec<Row> {
        let app = &self.app;
        let mut rows = Vec::from_iter(app.web.iter().map(|web| Row::process(SERVICE, web)));
        rows.extend(app.workers.iter().map(|(name, worker)| Row::process(name, worker)));
        rows.extend(app.job.iter().map(|job| Row {
            reason: format!("before each deployment, {}", job.reason),
            ..Row::process("job", job)
        }));
        for database in &app.databases {
            let names = Vec::from_iter(database.variables.keys().map(String::as_str)).join(", ");
            let detail = format!("{names}, daily backup");
            rows.push(Row::new(service_name(database.engine), detail, database.reason.to_string()));
        }
        for (name, variable) in &self.external {
            let row = Row::new(name, "not added".to_owned(), format!("the project sets {variable}"));
            rows.push(Row { is_note: true, ..row });
        }
        for volume in &app.volumes {
            rows.push(Row::new("volume", volume.path.clone(), volume.reason.to_string()));
        }
        if let Some(reason) = &app.unkept_data {
            let reason = format!("{reason}; it needs a volume or a database server");
            let row = Row::new("data", "not kept across deployments".to_owned(), reason);
            rows.push(Row { is_note: true, ..row });
        }
        let mut optional = Vec::new();
        for variable in app.variables.iter().filter(|variable| !variables.contains(&variable.name)) {
            let name = &variable.name;
            let detail = match &variable.value {
                Value::Generated => format!("{name}, generated"),
                Value::Fixed(text) => format!("{name}={:.60}", text.replace(char::is_control, " ")),
                Value::OwnUrl => format!("{name}, the app's URL"),
                Value::OwnHost | Value::OwnHosts => format!("{name}, the app's host name"),
                Value::Needed | Value::Optional => {
                    optional.push(name.as_str());
                    continue;
                }
            };
            rows.push(Row::new("variable", detail, variable.reason.to_string()));
        }
        if !optional.is_empty() {
            let row = Row::new("not set", optional.join(", "), "see muster env set".to_owned());
            rows.push(Row { is_note: true, ..row });
        }
        rows
    }
}
