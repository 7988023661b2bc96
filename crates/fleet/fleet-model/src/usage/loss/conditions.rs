//! The condition of a component that keeps losing records. It belongs to the labels of its group.

use model::Calendar;
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};
use model::shell::quote;

use super::episode::MAX_COLLECTORS;
use super::{Component, Episode, History};
use crate::condition::summarize;
use crate::usage::Now;
use crate::usage::conditions::noun;

impl History {
    /// The sustained losses that go on. `path` builds the console's address from a selector.
    pub fn subjects(&self, now: Now, calendar: &Calendar, path: impl Fn(&str) -> String) -> Vec<Subject> {
        let subject = |episode: &Episode| {
            let (Component { role, id, signal }, tags) = (&episode.component, &episode.tags);
            let selector = tags.selector();
            let mut title = format!("{} of {} {id}", signal.as_str(), role.as_str());
            let mut step = "muster usage --loss --since 1h".to_owned();
            if !selector.is_empty() {
                title += &format!(" on {}", tags.name());
                step += &format!(" -l {}", quote(&selector));
            }
            let condition = Condition::unmet(Rule::DataLost, "losing", self.message(episode, now))
                .next_step(step)
                .since(calendar.to_running(episode.since, now.running));
            Subject::new(title, Owner::Agents(tags.labels.clone()), path(&selector), vec![condition])
        };
        self.episodes.values().filter(|episode| episode.is_ongoing(now.running)).map(subject).collect()
    }

    fn message(&self, episode: &Episode, now: Now) -> String {
        let (Component { role, id, signal }, figures) = (&episode.component, episode.figures);
        let losing = episode.losing(now.running);
        let collectors = losing.filter_map(|(number, _)| self.collectors.get(number as usize)?.as_ref());
        let hosts: Vec<_> = collectors.map(|collector| collector.host.to_string()).collect();
        let place = match hosts.len() {
            0 | MAX_COLLECTORS => "many agents".to_owned(),
            _ => summarize(&hosts, ", "),
        };
        let share = match figures.lost_share(*role) * 100.0 {
            percent if percent < 0.1 => "under 0.1%".to_owned(),
            percent => format!("{percent:.1}%"),
        };
        format!(
            "The {} {id} keeps losing {} on {place}: {} so far ({share}), because {}.",
            role.as_str(),
            noun(*signal),
            figures.lost(),
            figures.main_cause().unwrap_or_default(),
        )
    }
}
