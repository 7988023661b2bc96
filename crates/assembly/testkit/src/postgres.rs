//! A per-test PostgreSQL server from Debian's packages, on a loopback address that no other process uses.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

/// Environment variable with a PostgreSQL URL that tests use instead of SQLite; see `requested_url`.
pub const POSTGRES_URL_ENV: &str = "MUSTER_TEST_POSTGRES";

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;

/// Waits for its standard input to close, which happens however the test ends, and then cleans up.
const WATCHDOG: &str = r#"read -r _; "$1" stop --silent -m immediate -D "$2/data" 2>/dev/null; rm -rf "$2""#;

/// A running server. It is stopped and removed on drop.
#[derive(Debug)]
pub struct Postgres {
    directory: PathBuf,
    host: String,
    port: u16,
    watchdog: Child,
    /// A shell that stops PgBouncer when its standard input closes.
    pooler: Option<Child>,
}

impl Postgres {
    /// Starts a server whose superuser `muster` needs no password.
    pub fn start() -> Self {
        static STARTED: AtomicU16 = AtomicU16::new(0);
        let directory = tempfile::Builder::new().prefix("muster-pg-").tempdir_in("/tmp").unwrap().keep();
        let watchdog = Command::new("sh")
            .args(["-c", WATCHDOG, "sh"])
            .args([&program("pg_ctl"), &directory])
            .as_owner_of(&directory)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let (host, port) =
            (format!("127.{}.{middle}.{low}", high + 64), 25432 + STARTED.fetch_add(1, Ordering::Relaxed));
        let server = Self { directory, host, port, watchdog, pooler: None };
        server.run(
            "initdb",
            &["--no-sync", "--auth=trust", "--username=muster", "--encoding=UTF8", "--locale=C.UTF-8"],
        );
        server.write("pg_hba.conf", "local all all trust\nhost all muster 127.0.0.0/8 trust\nhost all all 127.0.0.0/8 scram-sha-256\n");
        let settings = format!(
            "listen_addresses = '{}'\nport = {port}\nunix_socket_directories = '{}'\nfsync = off\nshared_buffers = 32MB\n",
            server.host,
            server.directory.display()
        );
        server.write("postgresql.conf", &settings);
        server.resume();
        server
    }

    /// Database URL over TCP.
    pub fn url(&self) -> String {
        format!("postgres://muster@{}:{}/postgres", self.host, self.port)
    }

    /// Database URL over the Unix socket.
    pub fn socket_url(&self) -> String {
        format!("postgres://muster@/postgres?host={}&port={}", self.directory.display(), self.port)
    }

    /// The listen address.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Stops the server abruptly, like a crash.
    pub fn stop(&self) {
        self.run("pg_ctl", &["stop", "--mode=immediate"]);
    }

    /// Starts it after [`Postgres::stop`].
    pub fn resume(&self) {
        self.run("pg_ctl", &["start", "--log=log"]);
    }

    pub fn restart(&self) {
        self.stop();
        self.resume();
    }

    /// Restarts it with TLS, using this certificate and key in PEM format.
    pub fn enable_tls(&self, (certificate, key): &(String, String)) {
        self.write("server.crt", certificate);
        self.write("server.key", key);
        self.psql("ALTER SYSTEM SET ssl = on");
        self.restart();
    }

    /// Starts PgBouncer in front of it, with a database named after each pool mode. Returns the URL without a database.
    pub fn pgbouncer(&mut self) -> String {
        let (host, port, pooler_port) = (&self.host, self.port, self.port + 1000);
        let database = |mode| format!("{mode} = host={host} port={port} dbname=postgres pool_mode={mode}\n");
        let databases = ["session", "transaction", "statement"].map(database).concat();
        self.write("users", "\"muster\" \"\"\n");
        self.write(
            "pgbouncer.ini",
            &format!(
                "[databases]\n{databases}[pgbouncer]\nlisten_addr = {host}\nlisten_port = {pooler_port}\n\
                 unix_socket_dir =\nauth_type = trust\nauth_file = data/users\n"
            ),
        );
        let pooler = Command::new("sh")
            .args(["-c", "/usr/sbin/pgbouncer -q data/pgbouncer.ini & read -r _; kill $!"])
            .as_owner_of(&self.directory)
            .stdin(Stdio::piped())
            .spawn();
        self.pooler = Some(pooler.unwrap());
        let is_listening = |_| {
            std::thread::sleep(std::time::Duration::from_millis(20));
            std::net::TcpStream::connect((host.as_str(), pooler_port)).is_ok()
        };
        assert!((0..1500).any(is_listening), "PgBouncer did not start; run `tools/bootstrap e2e`");
        format!("postgres://muster@{host}:{pooler_port}")
    }

    /// Runs SQL and returns its rows, with `|` between columns.
    pub fn psql(&self, sql: &str) -> String {
        psql(&self.url(), sql)
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.directory.join("data").join(name);
        std::fs::write(&path, content).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        chown(&path, Some(self.directory.metadata().unwrap().uid()), None).unwrap();
    }

    fn run(&self, name: &str, arguments: &[&str]) {
        let mut command = Command::new(program(name));
        command.args(arguments).env("PGDATA", self.directory.join("data")).as_owner_of(&self.directory);
        let output = command.output().unwrap();
        let log = std::fs::read_to_string(self.directory.join("log")).unwrap_or_default();
        assert!(output.status.success(), "{name} failed: {}{log}", String::from_utf8_lossy(&output.stderr));
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Waiting closes a child's input first.
        let _ = self.pooler.as_mut().map(Child::wait);
        let _ = self.watchdog.wait();
    }
}

trait AsOwner {
    /// Runs the command in `directory`. As root, first changes its owner to `nobody` and runs as that user.
    fn as_owner_of(&mut self, directory: &Path) -> &mut Self;
}

impl AsOwner for Command {
    fn as_owner_of(&mut self, directory: &Path) -> &mut Self {
        if matches!(directory.metadata().unwrap().uid(), 0 | NOBODY) {
            chown(directory, Some(NOBODY), None).unwrap();
            self.uid(NOBODY).gid(NOBODY);
        }
        self.current_dir(directory)
    }
}

/// Path of a binary from the newest installed PostgreSQL version.
fn program(name: &str) -> PathBuf {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let found =
        versions.map(|version| version.path().join("bin").join(name)).filter(|path| path.exists()).max();
    found.expect("PostgreSQL is not installed; run `tools/bootstrap e2e`")
}

/// Runs SQL on a database and returns its rows, with `|` between columns.
pub fn psql(url: &str, sql: &str) -> String {
    let mut child = Command::new(program("psql"))
        .args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", url])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // If psql has already failed, its own error is more informative.
    let _ = child.stdin.take().unwrap().write_all(sql.as_bytes());
    let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
    assert!(status.success(), "psql failed: {}", String::from_utf8_lossy(&stderr));
    String::from_utf8(stdout).unwrap().trim().to_owned()
}

/// The rows of the schema at `url` as text. Printable bytes of binary columns stay readable.
pub fn dump(url: &str) -> String {
    psql(
        url,
        "SET bytea_output = escape;
         SELECT format('TABLE %I', tablename) FROM pg_tables WHERE schemaname = current_schema() \\gexec",
    )
}

/// The URL of a schema in the database at `url`, which is created if it is missing.
pub fn schema_url(url: &str, schema: &str) -> String {
    psql(url, &format!("CREATE SCHEMA IF NOT EXISTS {schema}"));
    format!("{url}{}options=-csearch_path%3D{schema}", if url.contains('?') { '&' } else { '?' })
}

/// If `MUSTER_TEST_POSTGRES` is set, returns the URL of a schema there that is specific to this data directory.
pub fn requested_url(directory: &Path) -> Option<String> {
    let url = std::env::var(POSTGRES_URL_ENV).ok()?;
    let mut hasher = DefaultHasher::new();
    directory.hash(&mut hasher);
    Some(schema_url(&url, &format!("test_{:x}", hasher.finish())))
}
