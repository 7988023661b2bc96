//! DNS providers with an HTTP API: Cloudflare, and a hook in the format of lego's `httpreq`. Redirects are not followed.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use host_proto::Secret;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, USER_AGENT};
use http::{Method, Request, Response, Uri};
use instant_acme::BodyWrapper;
use serde_json::{Value, json};

use super::{Change, TTL, TxtRecord};
use crate::BoxError;
use crate::acme::transport::{Transport, exchange};

const CLOUDFLARE: &str = "https://api.cloudflare.com/client/v4";

pub(super) async fn hook(
    url: &str,
    user: &str,
    secret: &Secret,
    change: Change,
    txt: TxtRecord<'_>,
) -> Result<(), BoxError> {
    let authorization = match user {
        "" => format!("Bearer {}", secret.expose()),
        user => format!("Basic {}", STANDARD.encode(format!("{user}:{}", secret.expose()))),
    };
    let url = format!("{url}/{}", if change == Change::Add { "present" } else { "cleanup" });
    let body = json!({"fqdn": format!("{}.", txt.name), "value": txt.value});
    let status = send(Method::POST, &url, &authorization, Some(body)).await?.status();
    // Viewers can see this error, so it omits the response body.
    status.is_success().then_some(()).ok_or_else(|| format!("the hook answered {status}").into())
}

pub(super) async fn cloudflare(
    url: &str,
    token: &Secret,
    change: Change,
    txt: TxtRecord<'_>,
) -> Result<(), BoxError> {
    let (url, TxtRecord { zone, name, value }) = (if url.is_empty() { CLOUDFLARE } else { url }, txt);
    let zones = call_cloudflare(Method::GET, &format!("{url}/zones?name={zone}"), token, None).await?;
    let found = ids(&zones, |it| it["name"] == zone).pop();
    let id = found.ok_or_else(|| format!("the Cloudflare token has no access to the zone {zone}"))?;
    let records = format!("{url}/zones/{id}/dns_records");
    let query = format!("{records}?type=TXT&name.exact={name}&content.contains={value}");
    let record_ids = ids(&call_cloudflare(Method::GET, &query, token, None).await?, |it| {
        it["type"] == "TXT"
            && it["name"] == name
            && it["content"].as_str().map(|it| it.trim_matches('"')) == Some(value)
    });
    if change == Change::Add && record_ids.is_empty() {
        let body = json!({"type": "TXT", "name": name, "content": format!("\"{value}\""), "ttl": TTL});
        call_cloudflare(Method::POST, &records, token, Some(body)).await?;
    }
    for id in record_ids.iter().filter(|_| change == Change::Remove) {
        call_cloudflare(Method::DELETE, &format!("{records}/{id}"), token, None).await?;
    }
    Ok(())
}

fn ids(list: &Value, predicate: impl Fn(&Value) -> bool) -> Vec<String> {
    let items = list.as_array().into_iter().flatten().filter(|it| predicate(it));
    items.filter_map(|it| it["id"].as_str().map(str::to_owned)).collect()
}

/// Calls the Cloudflare API and returns the response's `result`.
async fn call_cloudflare(
    method: Method,
    url: &str,
    token: &Secret,
    body: Option<Value>,
) -> Result<Value, BoxError> {
    let response = send(method, url, &format!("Bearer {}", token.expose()), body).await?;
    let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    if response.status().is_success() && body["success"] != false {
        return Ok(body["result"].clone());
    }
    let message = body["errors"][0]["message"].as_str().unwrap_or("no reason given");
    let (status, message) = (response.status(), message.chars().take(200).collect::<String>());
    Err(format!("Cloudflare answered {status} ({message}); the token needs Zone Read and DNS Edit").into())
}

async fn send(
    method: Method,
    url: &str,
    authorization: &str,
    body: Option<Value>,
) -> Result<Response<Bytes>, BoxError> {
    let url: Uri = url.parse()?;
    let mut request =
        Request::builder().method(method).header(USER_AGENT, "muster").header(AUTHORIZATION, authorization);
    let body = body.map(|it| it.to_string().into_bytes());
    if let Some(body) = &body {
        request = request.header(CONTENT_TYPE, "application/json").header(CONTENT_LENGTH, body.len());
    }
    let body = body.map(BodyWrapper::from).unwrap_or_default();
    if url.scheme_str() != Some("http") {
        return Transport::new("")?.send(request.uri(url).body(body)?).await;
    }
    let (authority, target) = url.authority().zip(url.path_and_query()).ok_or("the URL has no host")?;
    let stream = outbound::dns::connect(authority.host(), authority.port_u16().unwrap_or(80)).await?;
    exchange(stream, request.uri(target.as_str()).header(HOST, authority.as_str()).body(body)?).await
}
