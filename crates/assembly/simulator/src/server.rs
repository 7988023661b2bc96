//! The real server, at addresses that stay the same when it restarts, crashes or is restored.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use control_plane::{Addresses, App, FirstStart, Port, RawConfig, Store};
use tempfile::TempDir;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

pub(crate) struct Server {
    pub(crate) opamp: SocketAddr,
    pub(crate) console: SocketAddr,
    /// The data directory of the running or next server.
    pub(crate) data_dir: PathBuf,
    /// The store of the running server.
    pub(crate) store: Option<Store>,
    root: TempDir,
    directories: u32,
    accepted: Rc<RefCell<mpsc::UnboundedSender<(Port, DuplexStream)>>>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Server {
    pub(crate) fn new() -> Self {
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let accepted = Rc::new(RefCell::new(mpsc::unbounded_channel().0));
        let [opamp, console] = [Port::Opamp, Port::Console].map(|port| {
            let accepted = Rc::clone(&accepted);
            testkit::net::listen(move |stream| accepted.borrow().send((port, stream)).is_ok())
        });
        Self {
            opamp,
            console,
            data_dir: root.path().join("data"),
            store: None,
            root,
            directories: 0,
            accepted,
            running: None,
        }
    }

    /// Starts the server with default settings. It must be stopped.
    pub(crate) async fn start(&mut self) -> FirstStart {
        let raw = RawConfig::new(&self.data_dir, "127.0.0.1:0", "127.0.0.1:0", "0.0.0-sim");
        // The machine's free space must not decide a run.
        let raw = RawConfig { insecure_http: true, disk_reserve: "0".to_owned(), ..raw };
        let app = App::build(raw.check().unwrap()).await.unwrap();
        // Without it, the first join token makes the server hash the simulator's executable.
        std::fs::create_dir_all(self.data_dir.join("agents")).unwrap();
        std::fs::write(self.data_dir.join(format!("agents/muster-{}", std::env::consts::ARCH)), "").unwrap();
        let first_start = app.first_start().clone();
        self.store = Some(app.store());
        let (accepted, connections) = mpsc::unbounded_channel();
        self.accepted.replace(accepted);
        let addresses = Addresses {
            opamp: format!("http://{}/v1/opamp", self.opamp),
            console: format!("http://{}", self.console),
        };
        let (stop, stopped) = oneshot::channel();
        let serve = app.serve_in_memory(addresses, connections, async { drop(stopped.await) });
        self.running = Some((stop, tokio::spawn(async { serve.await.unwrap() })));
        first_start
    }

    pub(crate) async fn stop(&mut self) {
        self.store = None;
        self.accepted.replace(mpsc::unbounded_channel().0);
        if let Some((stop, task)) = self.running.take() {
            drop(stop);
            task.await.unwrap();
        }
    }

    /// A path that does not exist yet, and is removed with the run.
    pub(crate) fn new_path(&mut self) -> PathBuf {
        self.directories += 1;
        self.root.path().join(self.directories.to_string())
    }

    /// Copies the data directory as a power failure would leave it.
    pub(crate) fn copy_data(&mut self) -> PathBuf {
        let copy = self.new_path();
        copy_directory(&self.data_dir, &copy);
        copy
    }
}

pub(crate) fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    std::fs::set_permissions(to, from.metadata().unwrap().permissions()).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        match entry.file_type().unwrap() {
            kind if kind.is_dir() => copy_directory(&entry.path(), &to.join(entry.file_name())),
            kind if kind.is_file() => drop(std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap()),
            _ => {}
        }
    }
}
