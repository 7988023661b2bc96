//! DNS providers against loopback servers. The lab tests cover RFC 2136 with Knot, and issuance by the pebble CA.

use hickory_proto::op::Message;
use hickory_proto::rr::rdata::TXT;
use hickory_proto::rr::{DNSClass, RData, Record};
use host_proto::Secret;
use ingress::acme::dns::{Provider, TxtRecord, rfc2136};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinHandle;

use crate::support::*;

const RECORD: TxtRecord<'static> =
    TxtRecord { zone: "a.test", name: "_acme-challenge.a.test", value: "ours" };

/// Serves these responses, one per connection. Returns its URL and a task that yields the requests.
fn serve_api(responses: Vec<(u16, Value)>) -> (String, JoinHandle<Vec<String>>) {
    let (listener, upstream) = scripted_backend();
    let requests = tokio::spawn(async move {
        let mut requests = Vec::new();
        for (status, body) in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            let (mut request, body) = (read_until(&mut stream, "\r\n\r\n").await, body.to_string());
            if request.starts_with("POST") {
                request += &read_until(&mut stream, "}").await;
            }
            send(
                &mut stream,
                &format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
            )
            .await;
            requests.push(request);
        }
        requests
    });
    (format!("http://127.0.0.1:{}/v4", upstream.port), requests)
}

/// Answers one message per value, with that TXT value and no signature. Returns its address and the messages.
fn name_server(values: &'static [&'static str]) -> (String, JoinHandle<Vec<Message>>) {
    let (listener, upstream) = scripted_backend();
    let messages = tokio::spawn(async move {
        let mut messages = Vec::new();
        for value in values {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut bytes = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut bytes).await.unwrap();
            let query = Message::from_vec(&bytes).unwrap();
            let mut response = Message::response(query.metadata.id, query.metadata.op_code);
            let data = RData::TXT(TXT::new(vec![(*value).to_owned()]));
            response.add_answer(Record::from_rdata(query.queries[0].name.clone(), 60, data));
            let bytes = response.to_vec().unwrap();
            stream.write_u16(bytes.len().try_into().unwrap()).await.unwrap();
            stream.write_all(&bytes).await.unwrap();
            messages.push(query);
        }
        messages
    });
    (format!("127.0.0.1:{}", upstream.port), messages)
}

fn success(result: Value) -> (u16, Value) {
    (200, json!({"success": true, "errors": [], "messages": [], "result": result}))
}

#[tokio::test]
async fn cloudflare_gets_a_quoted_value_and_only_that_record_is_deleted() {
    let zones = || success(json!([{"id": "z1", "name": "a.test"}]));
    let record = |id, content| json!({"id": id, "type": "TXT", "name": RECORD.name, "content": content});
    let (url, requests) = serve_api(vec![
        zones(),
        success(json!([record("r0", "\"yours\"")])),
        success(record("r1", "\"ours\"")),
        zones(),
        success(json!([record("r0", "\"yours\""), record("r1", "\"ours\"")])),
        success(json!({"id": "r1"})),
        (403, json!({"success": false, "errors": [{"code": 9109, "message": "Invalid access token"}]})),
        success(json!([])),
    ]);
    let provider = Provider::Cloudflare(url, Secret::new("t0ken"));
    provider.publish(RECORD, &[name_server(&["ours"]).0]).await.unwrap();
    provider.remove(RECORD).await.unwrap();
    assert_contains(&provider.remove(RECORD).await.unwrap_err(), "Invalid access token");
    assert_contains(&provider.remove(RECORD).await.unwrap_err(), "no access to the zone a.test");
    let requests = requests.await.unwrap();
    assert_contains(&requests[0], "GET /v4/zones?name=a.test ");
    assert_contains(&requests[0], "authorization: Bearer t0ken\r\n");
    assert_contains(&requests[2], "POST /v4/zones/z1/dns_records ");
    let body: Value = serde_json::from_str(requests[2].split("\r\n\r\n").nth(1).unwrap()).unwrap();
    assert_eq!(body, json!({"type": "TXT", "name": RECORD.name, "content": "\"ours\"", "ttl": 60}));
    assert_contains(&requests[5], "DELETE /v4/zones/z1/dns_records/r1 ");
}

#[tokio::test]
async fn a_hook_is_called_and_its_record_is_awaited() {
    let (url, requests) = serve_api(vec![(200, json!({})), (500, json!("private"))]);
    let (provider, (server, queries)) =
        (Provider::Hook(url, "u".to_owned(), Secret::new("p")), name_server(&["yours", "ours"]));
    provider.publish(RECORD, &[server]).await.unwrap();
    assert!(queries.is_finished(), "it returned before the name server had the value");
    let error = provider.remove(RECORD).await.unwrap_err();
    assert!(error.contains("500") && !error.contains("private"), "{error}");
    let requests = requests.await.unwrap();
    for part in ["POST /v4/present ", "Basic dTpw", r#"{"fqdn":"_acme-challenge.a.test.","value":"ours"}"#] {
        assert_contains(&requests[0], part);
    }
    assert_contains(&requests[1], "POST /v4/cleanup ");
}

#[tokio::test]
async fn update_deletes_one_value_and_rejects_unsigned_response() {
    let (server, messages) = name_server(&["any"]);
    let provider =
        Provider::Rfc2136(server, rfc2136::Key::new("hmac-sha512:acme", "c2VjcmV0").unwrap().into());
    assert_contains(&provider.remove(RECORD).await.unwrap_err(), "not signed");
    let update = messages.await.unwrap().remove(0).authorities.remove(0);
    assert_eq!(
        (update.dns_class, update.data),
        (DNSClass::NONE, RData::TXT(TXT::new(vec!["ours".to_owned()])))
    );
}
