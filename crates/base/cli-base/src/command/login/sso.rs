//! `muster login --sso`. The browser receives a one-time code and delivers it to a loopback port, or the user pastes
//! it. The code cannot be redeemed without the verifier, which stays in this process until then.

use std::time::Duration;

use api_base::Client;
use api_base::session::Session;
use api_base::session::sign_in::SsoCode;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::prompt_line;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};

/// How long the server keeps a pending sign-in.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) async fn log_in(client: &Client, no_browser: bool) -> Result<Session, Failure> {
    let missing = || Failure::new(Kind::Refused, "single sign-on is not configured on this server");
    let start_url = client.sign_in_methods().await?.sso.ok_or_else(missing)?.url;
    let mut random = [0; 32];
    let source = rustls::crypto::aws_lc_rs::default_provider().secure_random;
    source.fill(&mut random).map_err(|_| Failure::new(Kind::Failed, "the system has no random numbers"))?;
    let verifier = hex::encode(random);
    let url = format!("{}?challenge={}", sanitize(&start_url), hex::encode(Sha256::digest(&verifier)));
    let listener = if no_browser { None } else { open_browser(&url).await };
    let code = match listener {
        Some(listener) => tokio::time::timeout(SIGN_IN_TIMEOUT, receive(listener)).await.map_err(|_| {
            Failure::new(Kind::Failed, "the sign-in was not finished within 10 minutes")
                .hint("If the browser runs on another machine, add --no-browser.")
        })?,
        None => prompt_line(&format!(
            "Open this URL in a browser on any machine:\n  {url}\nCode from the browser: "
        ))?,
    };
    Ok(client.login_with_sso(&SsoCode { code, verifier }).await?)
}

/// Opens a local browser, if there is one, and returns the loopback listener that it will be redirected to.
async fn open_browser(url: &str) -> Option<TcpListener> {
    let listener = TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)).await.ok()?;
    let url = format!("{url}&port={}", listener.local_addr().ok()?.port());
    if !crate::terminal::open_in_browser(&url) {
        return None;
    }
    output::note(&format!("Continue in your browser. If it did not open, visit:\n  {url}"));
    Some(listener)
}

/// Serves connections concurrently, because browsers open some that they never use.
async fn receive(listener: TcpListener) -> String {
    let mut requests = JoinSet::new();
    loop {
        tokio::select! {
            Ok((stream, _)) = listener.accept() => drop(requests.spawn(handle_callback(stream))),
            Some(result) = requests.join_next() => if let Ok(Some(code)) = result {
                return code;
            },
            else => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn handle_callback(mut stream: TcpStream) -> Option<String> {
    let mut lines = BufReader::new((&mut stream).take(65_536)).lines();
    let request = lines.next_line().await.ok()??;
    // Closing with unread headers would reset the connection.
    while lines.next_line().await.ok()?.is_some_and(|line| !line.is_empty()) {}
    let code = request.strip_prefix("GET /?code=")?.split(' ').next()?.to_owned();
    let response = "HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
        You can close this tab and return to the terminal.\n";
    let _ = stream.write_all(response.as_bytes()).await;
    Some(code)
}
