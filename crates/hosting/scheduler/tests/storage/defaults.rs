//! Which data the default backup covers, and which it names instead.

use std::collections::BTreeSet;

use scheduler::storage::{schedules, without_backup};

use super::running;

#[test]
fn data_is_covered_or_named_and_configuration_is_neither() {
    for (service, covered, named) in [
        ("web data:/srv ./uploads:/app/uploads", "./uploads live, data live", ""),
        ("web ./users.json:/app/users.json", "./users.json live", ""),
        ("web ./app.conf:/app/app.conf ./users.json:/etc/users.json ./site:/srv:ro", "", ""),
        ("db image=postgres:17 data:/var/lib/postgresql/data logs:/var/log/postgresql", "data dump", ""),
        (
            "db image=postgres:17 data:/var/lib/postgresql/data keys:/etc/postgresql-custom",
            "data dump, keys live",
            "",
        ),
        ("search image=elasticsearch:8 data:/usr/share/elasticsearch/data", "", "data"),
        ("metrics image=prom/prometheus:v3 data:/prometheus", "", "data"),
        ("agent global data:/state", "", "data"),
    ] {
        let snapshot = running(&[service]).snapshot;
        let found = schedules(&snapshot, &BTreeSet::new());
        let found: Vec<_> =
            found.iter().map(|(name, schedule)| format!("{name} {}", schedule.mode().as_str())).collect();
        assert_eq!(found.join(", "), covered, "{service}");
        assert_eq!(
            Vec::from_iter(without_backup(&snapshot, &BTreeSet::new())).join(", "),
            named,
            "{service}"
        );
    }
}
