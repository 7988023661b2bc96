//! Runs `nft` with input on stdin and returns its stderr as the error.

use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Timeout for one run. Replacing a table takes about 20 ms; a hung kernel must not hang the host agent.
const RUN_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum length of an error message in bytes. nft echoes whole input lines.
const MAX_ERROR_BYTES: usize = 2_000;

/// The command line that invokes nft.
#[derive(Debug, Clone)]
pub struct Program {
    command: Vec<String>,
}

/// Errors from reading or writing rules.
#[derive(Debug, thiserror::Error)]
pub enum NftError {
    /// The program cannot be started.
    #[error("cannot run {program} (is the package nftables installed?)")]
    Start {
        program: String,
        #[source]
        source: io::Error,
    },
    /// nft exited with an error; nothing was changed.
    #[error("nft failed: {0}")]
    Failed(String),
    /// nft timed out and was killed.
    #[error("nft timed out after {} seconds", RUN_TIMEOUT.as_secs())]
    Timeout,
    /// I/O with the process failed.
    #[error("cannot communicate with nft")]
    Io(#[source] io::Error),
}

impl Default for Program {
    fn default() -> Self {
        Self::new(["nft"])
    }
}

impl Program {
    /// Uses a custom path to nft, or a wrapper such as `ip netns exec NAME nft`.
    pub fn new<S: Into<String>>(command: impl IntoIterator<Item = S>) -> Self {
        Self { command: command.into_iter().map(Into::into).collect() }
    }

    /// Applies a batch atomically.
    pub(super) async fn apply(&self, batch: &str) -> Result<(), NftError> {
        self.output(&["-f", "-"], batch).await.map(drop)
    }

    /// The standard output of a successful run.
    pub(super) async fn output(&self, arguments: &[&str], input: &str) -> Result<String, NftError> {
        let output = self.run(arguments, input).await?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(exit_error(&output))
        }
    }

    /// Lists a table without counters and handles. Returns `None` if it does not exist.
    pub async fn list(&self, table: &str) -> Result<Option<String>, NftError> {
        let mut arguments = vec!["-n", "-s", "list", "table"];
        arguments.extend(table.split(' '));
        let output = self.run(&arguments, "").await?;
        if output.status.success() {
            return Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned()));
        }
        let error = exit_error(&output);
        if error.to_string().contains("No such file or directory") { Ok(None) } else { Err(error) }
    }

    /// Returns the packet counts of the rules in these chains of our table.
    pub async fn counters<const N: usize>(&self, chains: [&str; N]) -> Result<[Vec<u64>; N], NftError> {
        let mut counts = [const { Vec::new() }; N];
        for (chain, counts) in chains.iter().zip(&mut counts) {
            let listing =
                self.output(&[&format!("list chain {} {chain}", reconcile::firewall::TABLE)], "").await?;
            let counters = listing.split("counter packets ").skip(1);
            counts.extend(counters.filter_map(|it| it.split(' ').next()?.parse::<u64>().ok()));
        }
        Ok(counts)
    }

    /// Returns the output of a list command as JSON.
    pub(super) async fn list_json(&self, objects: &[&str]) -> Result<Vec<u8>, NftError> {
        let mut arguments = vec!["-j", "list"];
        arguments.extend(objects);
        let output = self.run(&arguments, "").await?;
        if output.status.success() { Ok(output.stdout) } else { Err(exit_error(&output)) }
    }

    async fn run(&self, arguments: &[&str], input: &str) -> Result<Output, NftError> {
        let (program, leading_args) = self.command.split_first().ok_or_else(|| {
            NftError::Io(io::Error::new(io::ErrorKind::InvalidInput, "the nft command is empty"))
        })?;
        let mut child = Command::new(program)
            .args(leading_args)
            .args(arguments)
            .env("LC_ALL", "C")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|source| NftError::Start { program: program.clone(), source })?;
        let stdin = child.stdin.take();
        let communicate = async {
            // Write and read concurrently to avoid a deadlock on full pipes. If nft exits before reading all input, its
            // stderr has the reason.
            let write = async {
                if let Some(mut stdin) = stdin {
                    let _ = stdin.write_all(input.as_bytes()).await;
                }
            };
            let ((), output) = tokio::join!(write, child.wait_with_output());
            output
        };
        match tokio::time::timeout(RUN_TIMEOUT, communicate).await {
            Ok(output) => output.map_err(NftError::Io),
            Err(_) => Err(NftError::Timeout),
        }
    }
}

fn exit_error(output: &Output) -> NftError {
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr = stderr.trim();
    if stderr.is_empty() {
        return NftError::Failed(output.status.to_string());
    }
    NftError::Failed(
        stderr.char_indices().take_while(|(at, _)| *at < MAX_ERROR_BYTES).map(|(_, c)| c).collect(),
    )
}
