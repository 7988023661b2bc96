//! `muster exec`: connects standard input, output and signals to a command in a replica, and exits with its code.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::thread;

use bytes::Bytes;
use cli_base::args::Global;
use cli_base::failure::Failure;
use cli_base::runtime::runtime;
use hosting_api::client::streams::{OpenStream, Received, StreamInput, StreamOutput};
use hosting_api::streams::{ExecRequest, StreamEvent, StreamRequest, TerminalSize};
use rustix::termios::{self, OptionalActions, Termios};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use super::{CHUNK_SIZE, failure, open};
use crate::args::streams::ExecArgs;
use crate::client;

/// The exit code after SIGPIPE.
const BROKEN_PIPE: i32 = 141;

pub fn exec(args: ExecArgs, global: &Global) -> Result<(), Failure> {
    let client = client(&args.target.connection, global)?;
    let tty = args.tty
        || (!args.no_tty && !args.no_stdin && io::stdin().is_terminal() && io::stdout().is_terminal());
    let request = StreamRequest::Exec(request(&args, tty)?);
    let runtime = runtime()?;
    let code = runtime.block_on(async {
        let resized = signal(SignalKind::window_change()).map_err(|error| Failure::of(&error))?;
        let OpenStream { input, output, .. } = open(&client, &args.target, &request).await?;
        let _raw = if tty && !args.no_stdin { RawMode::enter() } else { None };
        let stdin = if args.no_stdin { mpsc::channel(1).1 } else { read_stdin() };
        let (signals, forwarded) = mpsc::unbounded_channel();
        // Install the handlers before the first output, which a script may respond to with a signal.
        let forwarding = forward_signals(resized, tty, signals).map_err(|error| Failure::of(&error))?;
        tokio::spawn(send_input(input, stdin, forwarded));
        tokio::select! {
            code = write_output(output) => code,
            code = forwarding => Ok(code),
        }
    })?;
    std::process::exit(code)
}

fn request(args: &ExecArgs, tty: bool) -> Result<ExecRequest, Failure> {
    let mut request = ExecRequest::default();
    request.command.clone_from(&args.command);
    request.user = args.user.clone();
    request.workdir = args.workdir.clone();
    request.replica = args.target.replica;
    request.allow_host_access = args.target.allow_host_access;

    request.tty = tty.then(terminal_size);
    for setting in &args.env {
        let (name, value) = match setting.split_once('=') {
            Some((name, value)) => (name, value.to_owned()),
            None => {
                let unset = |_| Failure::usage(format!("--env {setting}: the variable is not set here"));
                (setting.as_str(), std::env::var(setting).map_err(unset)?)
            }
        };
        request.env.insert(name.to_owned(), value);
    }
    Ok(request)
}

fn terminal_size() -> TerminalSize {
    let size = termios::tcgetwinsize(io::stdout()).or_else(|_| termios::tcgetwinsize(io::stdin()));
    size.map_or(TerminalSize { cols: 80, rows: 24 }, |size| TerminalSize {
        cols: size.ws_col,
        rows: size.ws_row,
    })
}

/// Restores the terminal when it is dropped.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Option<Self> {
        let original = termios::tcgetattr(io::stdin()).ok()?;
        let mut raw = original.clone();
        raw.make_raw();
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &raw).ok().map(|()| Self(original))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Unbuffered I/O on a standard stream, which the parent process may have left non-blocking.
struct BlockingIo(File);

impl BlockingIo {
    fn of(stream: impl AsFd) -> io::Result<Self> {
        Ok(Self(stream.as_fd().try_clone_to_owned()?.into()))
    }

    fn retry(&mut self, mut call: impl FnMut(&mut File) -> io::Result<usize>) -> io::Result<usize> {
        loop {
            match call(&mut self.0) {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) =>
                {
                    thread::sleep(std::time::Duration::from_millis(2));
                }
                result => return result,
            }
        }
    }
}

impl Write for BlockingIo {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.retry(|file| file.write(data))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads on a thread, which does not keep the process from exiting.
fn read_stdin() -> mpsc::Receiver<Bytes> {
    let (sender, receiver) = mpsc::channel(4);
    thread::spawn(move || {
        let (Ok(mut stdin), mut buffer) = (BlockingIo::of(io::stdin()), vec![0; CHUNK_SIZE]) else { return };
        loop {
            match stdin.retry(|file| file.read(&mut buffer)) {
                Ok(count @ 1..) if sender.blocking_send(Bytes::copy_from_slice(&buffer[..count])).is_ok() => {
                }
                Ok(_) => return,
                Err(error) => {
                    return cli_base::output::warning(&format!("cannot read standard input: {error}"));
                }
            }
        }
    });
    receiver
}

async fn send_input(
    mut input: StreamInput,
    mut stdin: mpsc::Receiver<Bytes>,
    mut signals: mpsc::UnboundedReceiver<StreamRequest>,
) {
    let (mut reading, mut connected) = (true, true);
    while connected {
        connected = tokio::select! {
            biased;
            Some(request) = signals.recv() => input.request(&request).await,
            data = stdin.recv(), if reading => match data {
                Some(data) => input.data(data).await,
                None => {
                    reading = false;
                    input.request(&StreamRequest::Eof).await
                }
            },
            else => false,
        };
    }
}

/// Returns the exit code once the output is written. A thread writes, so that a full pipe does not block the input.
async fn write_output(mut output: StreamOutput) -> Result<i32, Failure> {
    let (sender, mut queue) = mpsc::channel(4);
    let (done, written) = oneshot::channel();
    let mut write = move || {
        let (mut stdout, mut stderr) = (BlockingIo::of(io::stdout())?, BlockingIo::of(io::stderr())?);
        while let Some(received) = queue.blocking_recv() {
            match received {
                Received::Stdout(data) => stdout.write_all(&data)?,
                Received::Stderr(data) => stderr.write_all(&data)?,
                _ => {}
            }
        }
        io::Result::Ok(())
    };
    thread::spawn(move || drop(done.send(write())));
    let result = loop {
        let next = tokio::select! {
            next = output.next() => next,
            () = sender.closed() => break Ok(BROKEN_PIPE),
        };
        match next {
            Ok(Received::Event(StreamEvent::Exit { code })) => break Ok(code),
            Ok(received) => drop(sender.send(received).await),
            Err(error) => break Err(failure(error)),
        }
    };
    drop(sender);
    match written.await {
        Ok(Err(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(BROKEN_PIPE),
        Ok(Err(error)) => Err(Failure::of(&error).at("cannot write the output")),
        _ => result,
    }
}

/// Forwards resizes and the first interrupt. Any other signal ends the session, with the shell's exit code for it.
fn forward_signals(
    mut resized: Signal,
    tty: bool,
    requests: mpsc::UnboundedSender<StreamRequest>,
) -> io::Result<impl Future<Output = i32>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    let mut interrupted = false;
    Ok(async move {
        loop {
            let request = tokio::select! {
                _ = resized.recv(), if tty => StreamRequest::Resize(terminal_size()),
                _ = interrupt.recv() => match std::mem::replace(&mut interrupted, true) {
                    false => StreamRequest::Signal { name: "INT".to_owned() },
                    true => return 130,
                },
                _ = terminate.recv() => return 143,
                _ = hangup.recv() => return 129,
            };
            let _ = requests.send(request);
        }
    })
}
