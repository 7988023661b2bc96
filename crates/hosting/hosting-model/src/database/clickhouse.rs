//! How to recognise, dump and restore ClickHouse.

use super::Profile;

const DATA: &str = "/var/lib/clickhouse";

pub(super) const PROFILE: Profile = Profile {
    images: &["clickhouse"],
    companion_words: &["keeper"],
    other_directories: &[DATA],
    data_roots: &[DATA],
    dumps_archive: true,
    coordinator_images: &["zookeeper", "clickhouse-keeper"],
    ..Profile::new("ClickHouse", "clickhouse-server", include_str!("clickhouse.sh"), |_| DATA)
};
