//! MySQL and Percona Server.

use super::Series;
use super::profile::{Profile, Upgrades};

pub(super) const PROFILE: Profile = Profile {
    images: &["mysql", "percona"],
    version_variable: Some("MYSQL_VERSION"),
    own_directories: &["/var/lib/mysql", "/bitnami/mysql/data"],
    data_roots: &["/bitnami/mysql", "/var/lib/mysql"],
    directory_option: Some("--datadir"),
    credential_variables: &["MYSQL_USER", "MYSQL_PASSWORD", "MYSQL_ROOT_PASSWORD"],
    upgrades: Some(Upgrades {
        has_minor_series: |_| true,
        is_in_place: |from, to, _| is_in_place(from, to),
        advice: |from| {
            let text = "first change accounts that use mysql_native_password to caching_sha2_password, or they \
                        cannot log in";
            (from.major == 8).then(|| text.to_owned())
        },
    }),
    ..Profile::new("MySQL", "mysqld", include_str!("mysql.sh"), |_| "/var/lib/mysql")
};

fn is_in_place(from: Series, to: Series) -> bool {
    // An Innovation release goes no further than the LTS release that follows it.
    let is_innovation = matches!((from.major, from.minor), (8, Some(1..4)) | (9, Some(..7)));
    if is_innovation {
        return upgrade_step(to) == upgrade_step(from);
    }
    upgrade_step(to) <= upgrade_step(from).saturating_add(1)
}

/// A series' position on the upgrade path, where none may be skipped. `mysql:8` is the last series of 8.
pub(super) fn upgrade_step(series: Series) -> u32 {
    match series.major {
        ..8 => series.minor.unwrap_or(7),
        8 if series.minor == Some(0) => 8,
        8 => 9,
        9 => 10,
        // Calendar versions follow 9.7, starting with 26.7.
        _ => 11,
    }
}
