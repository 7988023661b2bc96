//! Rust paths that some crates must not use. Clippy enforces the same rules where it can (a crate's `clippy.toml`), but
//! it matches single functions rather than whole modules, so one is easily missed.

use super::dependencies::PURE;
use super::finding::Finding;
use super::tree::{Kind, SourceFile, Tree};

/// A path and the files that may use it.
struct RestrictedPath {
    name: &'static str,
    allowed: fn(&SourceFile) -> bool,
    reason: &'static str,
}

const RESTRICTED_PATHS: &[RestrictedPath] = &[
    RestrictedPath {
        name: "std::time::Instant",
        allowed: not_pure,
        reason: "pure crates are told the time as a Moment",
    },
    RestrictedPath {
        name: "std::time::SystemTime",
        allowed: not_pure,
        reason: "pure crates are told the time",
    },
    RestrictedPath {
        name: "Instant::now",
        allowed: not_pure,
        reason: "pure crates are told the time as a Moment",
    },
    RestrictedPath { name: "SystemTime::now", allowed: not_pure, reason: "pure crates are told the time" },
    RestrictedPath { name: "std::fs", allowed: not_pure, reason: "pure crates touch no files" },
    RestrictedPath { name: "std::net::Tcp", allowed: not_pure, reason: "pure crates open no sockets" },
    RestrictedPath { name: "std::net::Udp", allowed: not_pure, reason: "pure crates open no sockets" },
    RestrictedPath { name: "std::env::", allowed: not_pure, reason: "pure crates read no environment" },
    RestrictedPath { name: "std::process", allowed: not_pure, reason: "pure crates start nothing" },
    RestrictedPath { name: "std::thread", allowed: not_pure, reason: "pure crates have no threads" },
    RestrictedPath {
        name: "hyper::server",
        allowed: serves_http,
        reason: "HTTP is served by ingress, opamp-server and control-plane",
    },
    RestrictedPath {
        name: "hyper_util::server",
        allowed: serves_http,
        reason: "HTTP is served by ingress, opamp-server and control-plane",
    },
    RestrictedPath { name: "rusqlite::", allowed: speaks_sql, reason: "only store speaks SQL" },
    RestrictedPath {
        name: "std::time::Instant",
        allowed: may_bypass_the_simulation,
        reason: "the server uses tokio::time::Instant",
    },
    RestrictedPath {
        name: "std::time::{Duration, Instant",
        allowed: may_bypass_the_simulation,
        reason: "the server uses tokio::time::Instant",
    },
    RestrictedPath {
        name: "SystemTime::now",
        allowed: may_bypass_the_simulation,
        reason: "the server uses server_base::clock",
    },
    RestrictedPath {
        name: "OffsetDateTime::now_utc",
        allowed: may_bypass_the_simulation,
        reason: "the server uses server_base::clock",
    },
    RestrictedPath {
        name: "getrandom::",
        allowed: may_bypass_the_simulation,
        reason: "the server uses server_base::random",
    },
    RestrictedPath { name: ".await", allowed: not_planning, reason: "planning is pure; load in deploy/io" },
    RestrictedPath {
        name: "clock::",
        allowed: not_planning,
        reason: "planning is told the time by deploy/io",
    },
    RestrictedPath { name: ".await", allowed: not_attempts, reason: "attempts are pure; do it in follow" },
    RestrictedPath { name: "clock::", allowed: not_attempts, reason: "attempts are told the time" },
];

fn not_planning(file: &SourceFile) -> bool {
    !file.path.contains("/services/deploy/") || file.path.contains("/services/deploy/io")
}

fn not_attempts(file: &SourceFile) -> bool {
    !file.path.contains("/git-sources/src/attempts")
}

/// The server must be able to run on a simulated clock with seeded randomness.
fn may_bypass_the_simulation(file: &SourceFile) -> bool {
    const SERVER: [&str; 9] = [
        "server-base",
        "fleet-plan",
        "fleet-core",
        "fleet",
        "hosting-core",
        "hosting",
        "hosting-data",
        "git-sources",
        "control-plane",
    ];
    // The clock and randomness sources themselves, a thread's CPU time, and a test of file times.
    const EXEMPT: [&str; 4] = ["/clock.rs", "/random.rs", "/coalescing.rs", "/blobs/backend.rs"];
    is_test(file)
        || !file.crate_name().is_some_and(|name| SERVER.contains(&name))
        || EXEMPT.iter().any(|path| file.path.ends_with(path))
}

fn not_pure(file: &SourceFile) -> bool {
    // An example is a program around its crate.
    if file.path.contains("/examples/") {
        return true;
    }
    not_attempts(file) && !file.crate_name().is_some_and(|name| PURE.contains(&name))
}

fn serves_http(file: &SourceFile) -> bool {
    is_test(file)
        || matches!(file.crate_name(), Some("ingress" | "opamp-server" | "control-plane" | "testkit"))
}

fn speaks_sql(file: &SourceFile) -> bool {
    // The agent reads the schemas of users' SQLite files.
    matches!(file.crate_name(), Some("store" | "fleet-store" | "hosting-store" | "store-tests"))
        || file.path.ends_with("host-agent/src/tasks/backup/schema.rs")
}

fn is_test(file: &SourceFile) -> bool {
    file.path.contains("/tests/") || file.path.contains("/examples/")
}

/// Reports uses of `RESTRICTED_PATHS` outside comments.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    let is_checked =
        |file: &&SourceFile| file.kind == Kind::Rust && file.crate_name().is_some_and(|name| name != "xtask");
    for file in tree.sources().filter(is_checked) {
        for (number, line) in file.lines() {
            let code = line.split("//").next().unwrap_or(line);
            for rule in
                RESTRICTED_PATHS.iter().filter(|rule| code.contains(rule.name) && !(rule.allowed)(file))
            {
                let message = format!("`{}` is used here", rule.name);
                findings.push(Finding::new(&file.path, number, message, rule.reason));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pure_crate_reads_no_clock_and_no_file() {
        let text = "//! A.\n// std::fs is far away\nuse std::fs;\nlet now = Instant::now();\n";
        let findings = check(&Tree::from_files(&[
            ("crates/base/model/src/lib.rs", text),
            ("crates/base/store/src/lib.rs", text),
        ]));
        let messages: Vec<String> = findings.iter().map(ToString::to_string).collect();
        assert_eq!(
            messages,
            [
                "crates/base/model/src/lib.rs:3: `std::fs` is used here; pure crates touch no files",
                "crates/base/model/src/lib.rs:4: `Instant::now` is used here; pure crates are told the time as a Moment",
            ]
        );
    }

    #[test]
    fn only_the_io_module_of_deployment_planning_awaits_or_reads_the_clock() {
        let text = "//! A.\nload(clock::now()).await;\n";
        let count = |path| check(&Tree::from_files(&[(path, text)])).len();
        assert_eq!(count("crates/hosting/hosting-core/src/services/deploy/review.rs"), 2);
        assert_eq!(count("crates/hosting/hosting-core/src/services/deploy/io/review.rs"), 0);
    }

    #[test]
    fn the_attempts_of_a_git_source_are_pure() {
        let text = "//! A.\nstd::fs::read(clock::now()).await;\n";
        let count = |path| check(&Tree::from_files(&[(path, text)])).len();
        assert_eq!(count("crates/assembly/git-sources/src/attempts/machine.rs"), 3);
        assert_eq!(count("crates/assembly/git-sources/src/follow.rs"), 0);
    }

    #[test]
    fn sql_and_http_servers_are_restricted_to_their_crates() {
        let sql = "//! A.\nuse rusqlite::Connection;\n";
        let http = "//! A.\nuse hyper_util::server::conn::auto;\n";
        let tree = Tree::from_files(&[
            ("crates/base/store/src/a.rs", sql),
            ("crates/base/api-base/src/a.rs", sql),
            ("crates/opamp/opamp-server/src/a.rs", http),
            ("crates/opamp/opamp-client/src/a.rs", http),
            ("crates/opamp/opamp-client/tests/a.rs", http),
        ]);
        assert_eq!(check(&tree).len(), 2);
    }
}
