//! The demo's app: a page that refuses to start with an unknown currency. Without Docker, a simulated host runs it.

use std::net::Ipv4Addr;
use std::time::Duration;

use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::runtime::stop_signal;
use control_plane::dev::app;
use host_proto::desired::ReplicaSpec;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::hosts::NewJoinToken;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const PORT: u16 = 8080;
const SETTING: &str = "CURRENCY";
const HOST: &str = "simulated-host";
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// What the app prints when it starts.
fn startup(currency: &str) -> Result<String, String> {
    match currency {
        "EUR" | "USD" => {
            Ok(format!("Starting the shop\nListening on port {PORT}, with prices in {currency}"))
        }
        _ => Err(format!("Starting the shop\nError: unknown {SETTING} {currency:?}; use EUR or USD")),
    }
}

/// `muster dev shop`.
pub(super) async fn serve() -> Result<(), Failure> {
    let currency = std::env::var(SETTING).unwrap_or_default();
    output::line(&startup(&currency).map_err(|text| Failure::new(Kind::Failed, text))?)?;
    let listener =
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await.map_err(|error| Failure::of(&error))?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(respond(stream, format!("Muster's demo shop. A mug costs 12 {currency}.\n")));
        }
    });
    stop_signal()?.await;
    Ok(())
}

async fn respond(mut stream: TcpStream, page: String) -> std::io::Result<()> {
    if stream.read(&mut [0; 8192]).await? > 0 {
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", page.len());
        stream.write_all((head + &page).as_bytes()).await?;
        output::note("Served the page");
    }
    Ok(())
}

fn simulated_startup(spec: &ReplicaSpec) -> Result<String, String> {
    if !spec.image.reference.ends_with(app::IMAGE) {
        return Err("This host is simulated, and runs only the demo's app. For others, start muster dev as root, with Docker.".to_owned());
    }
    startup(spec.env.get(SETTING).map_or("", |value| value.expose()))
}

/// Starts the simulated host, and on its first start deploys the app.
pub(super) async fn simulate(client: &Client) -> anyhow::Result<()> {
    let hosts = client.hosts().await?.items;
    // Their replicas would fail over to it.
    anyhow::ensure!(hosts.iter().all(|host| host.name == HOST), "this server has had a real host");
    let for_host = hosts.first().map(|host| host.name.clone());
    let token = client.create_join_token(&NewJoinToken { for_host, ..NewJoinToken::default() }).await?.token;
    let url = client.base().to_owned();
    let host = tokio::spawn(async move { bench::run_demo_host(&url, HOST, &token, simulated_startup).await });
    let online = async {
        while !client.hosts().await?.items.iter().any(|it| it.state == "online") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        ended = host => ended??,
        online = tokio::time::timeout(JOIN_TIMEOUT, online) => online??,
    }
    if hosts.is_empty() && !app::is_deployed(client).await? {
        app::deploy_next(client).await?;
    }
    Ok(())
}

/// Removes the simulated host of an earlier start, and the app's service on it.
pub(super) async fn end_simulation(client: &Client) -> anyhow::Result<()> {
    if client.hosts().await?.items.iter().any(|host| host.name == HOST) {
        client.apply::<Value>(&Change::remove_host(HOST, true)).await?;
        if app::is_deployed(client).await? {
            client.apply::<Value>(&Change::remove_project(app::PROJECT, false)).await?;
        }
    }
    Ok(())
}
