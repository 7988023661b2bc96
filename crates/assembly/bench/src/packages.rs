//! Package downloads: agents fetch one package over TLS from Muster, and the same file from nginx, in alternating runs.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use fleet_api::assignments::{NewAssignment, RolloutStrategy};
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message};
use tokio::task::JoinSet;

use super::process::Process;
use super::server::Server;

const MEGABYTE: usize = 1_000_000;

/// The options of `muster bench packages`.
#[derive(Debug, clap::Args)]
pub(super) struct PackagesArgs {
    /// Package size in MB
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=4000))]
    megabytes: u32,
    /// Number of agents that download at once
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=400))]
    agents: u32,
    /// Runs per server; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=20))]
    runs: u32,
    /// The nginx binary
    #[arg(long, default_value = "/usr/sbin/nginx")]
    nginx: PathBuf,
    /// Use a tenth of the size
    #[arg(long)]
    quick: bool,
}

/// A server under test.
struct DownloadServer {
    http: reqwest::Client,
    /// One download per agent.
    files: Vec<wire::DownloadableFile>,
    processes: Vec<Process>,
}

/// One run's results.
#[derive(Clone, Copy)]
struct Run {
    elapsed: Duration,
    cpu: Duration,
    peak_memory: u64,
}

pub(super) fn run(args: &PackagesArgs) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(compare(args))
}

async fn compare(args: &PackagesArgs) -> anyhow::Result<()> {
    let megabytes = if args.quick { args.megabytes.div_ceil(10) } else { args.megabytes };
    let server = Server::muster(&std::env::current_exe()?, true)?;
    let path = server.folder().join("package");
    let (mut file, mut random, mut block) =
        (File::create(&path)?, fastrand::Rng::with_seed(1), vec![0; MEGABYTE]);
    for _ in 0..megabytes {
        random.fill(&mut block);
        file.write_all(&block)?;
    }
    file.sync_all()?;
    let muster = prepare_muster(&server, &path, args.agents).await?;
    let (nginx, _workers) = start_nginx(args, server.folder())?;
    let subjects = [("muster", muster.memory()?, muster), ("nginx", nginx.memory()?, nginx)];
    let mut runs = [Vec::new(), Vec::new()];
    for _ in 0..args.runs {
        for ((_, _, subject), runs) in subjects.iter().zip(&mut runs) {
            runs.push(subject.measure(megabytes as usize * MEGABYTE).await?);
        }
    }
    let mut out = std::io::stdout();
    writeln!(
        out,
        "A {megabytes} MB package to {} agents over TLS, median of {} runs",
        args.agents, args.runs
    )?;
    let (total, mut rates) = (f64::from(megabytes * args.agents), Vec::new());
    for ((name, before, _), mut runs) in subjects.into_iter().zip(runs) {
        runs.sort_by_key(|run| run.elapsed);
        let median = runs[runs.len() / 2];
        let growth = runs.iter().map(|run| run.peak_memory.saturating_sub(before)).max().unwrap_or(0) as f64
            / f64::from(1 << 20);
        let (rate, cpu) = (total / median.elapsed.as_secs_f64(), median.cpu.as_secs_f64() * 1000.0 / total);
        writeln!(
            out,
            "{name:<7} {rate:>6.0} MB/s  {cpu:.2} s CPU per GB  peak memory growth {growth:.1} MiB"
        )?;
        rates.push(rate);
    }
    Ok(writeln!(out, "throughput: {:.2} x nginx", rates[0] / rates[1])?)
}

fn client(ca: &[u8]) -> anyhow::Result<reqwest::Client> {
    let builder = reqwest::Client::builder().no_proxy().http1_only().pool_max_idle_per_host(0);
    Ok(builder
        .tls_certs_only([reqwest::Certificate::from_pem(ca)?])
        .read_timeout(Duration::from_secs(60))
        .build()?)
}

/// Uploads and assigns the package, and enrols agents to get their offers.
async fn prepare_muster(server: &Server, path: &Path, agents: u32) -> anyhow::Result<DownloadServer> {
    let (console, password) = server.api.clone().context("no API")?;
    let port = url::Url::parse(&console)?.port().context("no port")?;
    let pin = api_base::client::presented_keys("127.0.0.1", port).await?.pop().context("no certificate")?;
    let admin = api_base::Client::new(&console, &api_base::Trust::Pinned(pin), None)?;
    let session = admin
        .login(&api_base::session::Login { username: "admin".into(), password, want_token: true })
        .await?;
    let admin = fleet_api::Client::from(admin.with_token(session.token));
    admin.upload_package("bench", "1", Default::default(), File::open(path)?.into()).await?;
    admin
        .create_assignment(&NewAssignment {
            config: "package/bench".into(),
            batch_percent: Some(100),
            // Without a rollback the version is settled at once, so each agent's first response offers it.
            strategy: RolloutStrategy { on_failure: Some("pause".into()), ..Default::default() },
            ..Default::default()
        })
        .await?;
    let (http, mut files) = (client(&fs::read(server.ca.as_ref().context("no CA")?)?)?, Vec::new());
    for number in 1..=agents {
        let report = wire::AgentToServer {
            instance_uid: u128::from(number).to_be_bytes().to_vec().into(),
            capabilities: Bit::ReportsStatus as u64 | Bit::AcceptsPackages as u64,
            agent_description: Some(Default::default()),
            ..Default::default()
        };
        let request = http.post(&server.opamp).bearer_auth(server.token.as_deref().unwrap_or_default());
        let request = request.header("content-type", "application/x-protobuf").body(report.encode_to_vec());
        let response = wire::ServerToAgent::decode(request.send().await?.error_for_status()?.bytes().await?)?;
        let file = response.packages_available.and_then(|mut offer| offer.packages.remove("bench")?.file);
        files.push(file.context("the package was not offered")?);
    }
    Ok(DownloadServer { http, files, processes: vec![Process::new(server.pid())?] })
}

/// Starts one nginx process per core on a shared port. Unlike a master's workers, they end with the benchmark.
fn start_nginx(args: &PackagesArgs, folder: &Path) -> anyhow::Result<(DownloadServer, Vec<Server>)> {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(folder.join("nginx.pem"), identity.cert.pem() + &identity.signing_key.serialize_pem())?;
    let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path tmp;"))
        .concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {{}}
         http {{ access_log off; sendfile on; {temporary}
           server {{ listen {address} ssl reuseport; ssl_protocols TLSv1.3; root empty;
             ssl_certificate nginx.pem; ssl_certificate_key nginx.pem; location = /package {{ root .; }} }} }}"
    );
    fs::write(folder.join("nginx.conf"), config)?;
    let start = |_| {
        let mut command = Command::new(&args.nginx);
        command.arg("-p").arg(folder).args(["-e", "stderr", "-c", "nginx.conf"]);
        Server::start_until_logged(command, "getrlimit")
    };
    let workers =
        (0..std::thread::available_parallelism()?.get()).map(start).collect::<anyhow::Result<Vec<_>>>()?;
    let file =
        wire::DownloadableFile { download_url: format!("https://{address}/package"), ..Default::default() };
    let processes = workers.iter().map(|worker| Process::new(worker.pid())).collect::<anyhow::Result<_>>()?;
    Ok((
        DownloadServer {
            http: client(identity.cert.pem().as_bytes())?,
            files: vec![file; args.agents as usize],
            processes,
        },
        workers,
    ))
}

impl DownloadServer {
    fn memory(&self) -> anyhow::Result<u64> {
        self.processes.iter().map(Process::resident).sum()
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        self.processes.iter().map(Process::cpu).sum()
    }

    async fn measure(&self, size: usize) -> anyhow::Result<Run> {
        let (started, cpu, mut peak_memory) = (Instant::now(), self.cpu()?, 0);
        let mut downloads: JoinSet<_> =
            self.files.iter().map(|file| download(self.http.clone(), file.clone())).collect();
        while !downloads.is_empty() {
            if let Ok(Some(received)) =
                tokio::time::timeout(Duration::from_millis(20), downloads.join_next()).await
            {
                ensure!(received?? == size, "a download was incomplete");
            }
            peak_memory = peak_memory.max(self.memory()?);
        }
        Ok(Run { elapsed: started.elapsed(), cpu: self.cpu()? - cpu, peak_memory })
    }
}

async fn download(http: reqwest::Client, file: wire::DownloadableFile) -> anyhow::Result<usize> {
    let headers = file.headers.unwrap_or_default().headers.into_iter();
    let request =
        headers.fold(http.get(file.download_url), |request, header| request.header(header.key, header.value));
    let (mut response, mut received) = (request.send().await?.error_for_status()?, 0);
    while let Some(chunk) = response.chunk().await? {
        received += chunk.len();
    }
    Ok(received)
}
