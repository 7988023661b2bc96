//! Short values from flags and the API: each is rejected, or round-trips through its text form.

#![no_main]

use std::fmt::{Debug, Display};
use std::str::FromStr;

use fleet_model::assignment::strategy::{Budget, VolumeDrop};
use hosting_model::schedule::Schedule;
use libfuzzer_sys::fuzz_target;
use model::RunningTime;
use model::scope::{LabelSet, Pattern};

fn round_trips<T: FromStr + Display + PartialEq + Debug>(text: &str) {
    let Ok(value) = text.parse::<T>() else { return };
    assert_eq!(value.to_string().parse().ok(), Some(value), "{text:?}");
}

fuzz_target!(|text: &str| {
    round_trips::<hosting_model::ImageRef>(text);
    round_trips::<hosting_model::hosting::Subnet>(text);
    round_trips::<fleet_store::Cursor>(text);
    round_trips::<Budget>(text);
    if let Ok(block) = host_proto::cidr::parse(text) {
        assert_eq!(host_proto::cidr::parse(&block.to_string()), Ok(block));
    }
    assert!(host_proto::ansi::without_colours(text).len() <= text.len());
    if let Ok(set) = LabelSet::try_from(text.to_owned()) {
        assert_eq!(LabelSet::try_from(set.to_string()), Ok(set));
    }
    if let Ok(pattern) = Pattern::try_from(text.to_owned()) {
        assert!(pattern.matches(text));
    }
    model::duration::parse(text);
    let _ = cli_base::time_flag::resolve(text, std::time::UNIX_EPOCH);
    assert!(hosting_model::wal::Piece::parse(text).is_none_or(|it| it.to_string() == text));
    let _ = VolumeDrop::parse_entry(text);
    let points = hosting_model::usage::decode(text.as_bytes());
    assert!(text.as_bytes().starts_with(&hosting_model::usage::encode(&points)));
    hosting_model::dump::with_pipefail(text);
    hosting_model::dump::is_empty(text.as_bytes());
    let _ = hosting_model::service::domain::parse(text);
    let now = RunningTime(1_800_000_000_000);
    if let Ok(schedule) = Schedule::parse(text, Some("Europe/Berlin")) {
        assert!(schedule.next(now).is_none_or(|next| next > now));
    }
});
