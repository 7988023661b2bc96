//! Redaction tests: what is masked, that nothing else is, and robustness against malformed input.

use proptest::prelude::*;

use super::*;

/// Masks `text`, in which secrets are written between `«` and `»`, and expects exactly those to be masked.
#[track_caller]
fn check(text: &str) {
    check_with(|text| redact(text).text, text);
}

#[track_caller]
fn check_with(mask: fn(&str) -> String, text: &str) {
    let input = text.replace(['«', '»'], "");
    let mut expected = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('«') {
        let (_, after) = after.split_once('»').unwrap();
        expected += before;
        expected += MASK;
        rest = after;
    }
    expected += rest;
    assert_eq!(mask(&input), expected);
    assert_eq!(mask(&expected), expected, "masking twice changes nothing");
}

#[test]
fn s18_values_of_secret_keys_are_masked_and_nothing_else() {
    check(
        "receivers:\n  otlp:\n    protocols: {grpc: {endpoint: 0.0.0.0:4317}}\nexporters:\n  otlphttp:\n    \
         endpoint: https://example.com:4318/v1@2\n    headers:\n      authorization: «Basic dXNlcjpwYXNz»\n      \
         X-Api-Key: '«abc # def»'  # note\n      x-team: «blue»\n      accept: text/plain\n    tls:\n      key_file: /etc/key.pem\n  kafka:\n    \
         auth:\n      sasl: {username: me, password: «p4ss», mechanism: PLAIN}\n",
    );
}

#[test]
fn s18_name_and_value_in_a_list_are_masked_in_either_order() {
    check("headers:\n  - name: Authorization\n    value: «x y»\n  - name: Accept\n    value: text/plain\n");
    check("headers:\n- value: «x»\n  name: \"X-API-Key\"\n- value: kept\n  name: User-Agent\n");
    check("labels:\n- value: «x»\n  name: \"X-API-Key\"\n- value: kept\n  name: X-Other\n");
    check(
        "fields: [{name: Authorization, value: «x»}, {value: \"«y»\", name: api_key}, {name: a, value: b}]\n",
    );
    check(
        "env:\n  - name: DB_PASSWORD\n    value: |\n      «one»\n      «two»\n  - name: PATH\n    value: /bin\n",
    );
    check(
        "actions:\n  - key: environment\n    value: prod\n  - key: db.password\n    value: «x»\n    action: insert\n",
    );
    check("- values: [«a», «b»]\n  name: Cookie\n");
}

#[test]
fn s18_an_explicit_key_is_a_key() {
    check("? authorization\n: «x»\n? endpoint\n: kept\n");
    check("a:\n  ? \"api_key\" # about its path\n  : '«x»'\n  ? b\n  : c\n");
    check("? |\n  password\n: |\n  «x»\n  «y»\nnext: kept\n");
    check("? credentials\n:\n  user: «me»\n  list:\n  - «a»\nnext: kept\n");
    check("- ? token\n  : «x»\n  ? name\n  : kept\n");
    check("headers:\n  ? X-Custom\n  : «x»\n");
    check("#? token\n#: «x»\n");
}

#[test]
fn s18_a_header_or_variable_that_is_not_known_to_be_harmless_is_masked() {
    check("headers:\n  - name: x-custom\n    value: «x»\n  - name: Accept\n    value: text/plain\n");
    check("headers:\n- value: «x»\n  name: x-custom\n- value: «y»\n");
    check(
        "extra_headers:\n  x-custom: «x»\n  content-type: text/plain\n  x-deep:\n    value: «y»\nnext: kept\n",
    );
    check("headers:\n  - x-custom: «x»\n  - Accept: text/plain\n  - \"X-Custom: «y»\"\n");
    check("headers: {x-custom: «x», accept: text/plain}\nnext: {x-custom: kept}\n");
    check(
        "headers: [{name: x-custom, value: «x»}, {value: y, name: host}, {x-other: «z»}, \"X-Custom: «y»\"]\n",
    );
    check(
        r#"{"a": {"headers": {"x-custom": "«x»", "accept": "b"}, "env": [{"name": "FOO", "value": "«y»"}]}}"#,
    );
    check(
        "env:\n  - name: FOO\n    value: «x»\n  - name: POD_NAME\n    valueFrom: {fieldRef: {fieldPath: a}}\n",
    );
    check("environment:\n  - FOO=«x»\n  - PATH=/bin\nenvironment_name: kept\n");
    check("headers:\n  {x-custom: «x»}\nheaders_of: kept\n");
    check("headers: |\n  X-Custom: «x»\n  Accept: a\nnext: kept\n");
    check("headers:\n  - action: insert\n    key: x-custom\n    value: «x»\n    from_context: kept\n");
    check("headers:\n  - action: «insert»\n    value: «x»\n");
    check("environment: production\nheaders: [x-a, x-b]\n");
}

#[test]
fn s18_xml_is_masked_by_the_names_of_its_elements_and_attributes() {
    check("<config>\n  <Password>«x»</Password>\n  <name>kept</name>\n</config>\n");
    check("<a:ApiKey type='b'>\n  «one»\n  «two»\n</a:ApiKey><next>kept</next>\n");
    check("<server password=\"«x»\" host='h'/>\n");
    check("<add key=\"password\" value=\"«x»\"/><add key=\"colour\" value=\"red\"/>\n");
    check("<add value=\"«x»\" key=\"password\" />\n");
    check("<property name=\"db.token\">«x»</property><property name=\"a\">b</property>\n");
    check("<credentials><user>«me»</user><id>«5»</id></credentials><id>5</id>\n");
    check("<secret><![CDATA[«a < b»]]></secret>\n");
    check("text: |\n  <token>«x»</token>\n");
    check("<secret/><a>kept</a>\nb: a <token> without an end\n</c>\n");
}

#[test]
fn s18_other_file_formats_are_masked_line_by_line() {
    let check_file = |content_type: &str, text: &str| {
        let input = text.replace(['«', '»'], "");
        let masked = redact_file(content_type, &input).text;
        let mut expected = text.to_owned();
        while let (Some(from), Some(to)) = (expected.find('«'), expected.find('»')) {
            expected.replace_range(from..to + '»'.len_utf8(), MASK);
        }
        assert_eq!(masked, expected);
    };
    check_file("text/plain", "[OUTPUT]\n    Name  http\n    HTTP_Passwd  «x y»\n    Header  X-Custom «z»\n");
    check_file(
        "text/plain",
        "proxy_set_header Authorization \"«x»\";\nproxy_set_header Host a;\n"
            .replace("\"«x»\"", "«\"x\"»")
            .as_str(),
    );
    check_file(
        "application/octet-stream",
        "requirepass «foobared»\n#masterauth «x»\n# Password of nobody\nport 6379\n",
    );
    check_file("text/x-unknown", "set password «x»\npassword = «y»\ntoken: «z»\n");
    for structured in ["text/yaml", "application/x-yaml; charset=utf-8", "application/json", ""] {
        check_file(structured, "note: |\n  token is a word\n");
    }
}

#[test]
fn s18_a_block_scalar_of_a_secret_key_is_masked_line_by_line() {
    check("a:\n  private_key: |-\n    «abc: def»\n\n    «- x»\n  next: kept\n");
    check("token: >\n  «folded»\nnext: kept\n");
    check("password: «first»\n  «second»\nnext: kept\n");
    check("password:\n  «below»\nnext: kept\n");
}

#[test]
fn s18_all_values_under_a_secret_key_are_masked_and_keys_are_kept() {
    check("credentials:\n  user: «me»\n  list:\n  - «a»\n  - {b: «c», d: [«e»]}\nnext: kept\n");
    check("tokens:\n- «a»\n- \"«b»\"\nnext: kept\n");
    check("auth:\n  authenticator: basic\nother:\n  auth: «x»\n");
}

#[test]
fn s18_json_is_masked_in_every_layout() {
    check(
        r#"{"a": 1, "password": "«x\"y»", "b": {"api_key":«123»,"c":"d"}, "token": null, "tokens": ["«q»", "«r»"]}"#,
    );
    check(
        "{\n  \"headers\": [\n    {\"name\": \"Authorization\", \"value\": \"«x»\"},\n    {\"value\": \"«y»\", \"name\": \"token\"}\n  ]\n}\n",
    );
    check("{\"a\":[],\"secret\":\"«x»\"}\n{\"b\":\"c\",\"secret\":\"«y»\"}\n");
    check(r#"config: '{"password": "«x»", "user": "me"}'"#);
    check(r#"config: "{\"password\": \"«x»\", \"user\": \"me\"}""#);
}

#[test]
fn s18_keys_with_an_equals_sign_are_masked() {
    check("# a comment\nuser = me\npassword = \"«x y»\"\nexport API_KEY='«z»'\n[section]\ntoken=«abc»\n");
    check("dsn_text: host=db user=me password=«x» dbname=a\n");
    check("endpoint: https://h/p?a=b&api_key=«x»&c=d\n");
    check("secret = \"\"\"\n«one»\n«two»\n\"\"\"\nnext = 1\n");
    check("condition: attributes[\"token\"] == \"x\"\n");
}

#[test]
fn s18_self_identifying_secrets_are_masked_under_any_key() {
    check("url: postgres://me:«p@ss/w»@db:5432/x\nother: https://host:8080/a@b\nthird: https://«me»@host/\n");
    check("brokers: amqp://a:5672,amqp://me:«pw»@b:5672\n");
    check("note: 'Bearer «abcdef0123456789»'\nplain: bearer of news\n");
    check(
        "pem: |\n  -----BEGIN RSA PRIVATE KEY-----\n  «abc»\n  «def»\n  -----END RSA PRIVATE KEY-----\nnext: kept\n",
    );
    check("pem: |\n  -----BEGIN CERTIFICATE-----\n  abc\n  -----END CERTIFICATE-----\n");
}

#[test]
fn s18_comments_tags_and_unusual_layouts_do_not_evade_masking() {
    check("#password: «x»\n# - token: «y»\n");
    check("password: !!str «x»\nsecret: &a «y»\n");
    check("- - token: «x»\n    name: kept\n");
    check("\"quo\\\"ted\": kept\n'api key': '«it''s»'\n");
    check("password: ${env:PW}\n".replace("${env:PW}", "«${env:PW}»").as_str());
    check("{password: «${env:PW}», a: b}\n");
    check("password: \"«open\nnext\"»\n".replace("«open\nnext\"»", "«open»\n«next»\"").as_str());
    check("msg: \"stray\npassword: «x»\nend: \"y\"\n");
    check("password: true\ntoken: \"\"\nsecret: null\n");
}

#[test]
fn credentials_of_collector_components_are_masked() {
    check(
        "datadog:\n  api:\n    site: datadoghq.eu\n# rotated yearly\n    key: «S»\n  other:\n    key: kept\n",
    );
    check("datadog: {api: {key: «S», site: kept}}\napi: {key: «S»}\ndatadog::api::key: «S»\n");
    check(r#"{"datadog": {"api": {"key": "«S»"}}, "actions": [{"key": "kept"}]}"#);
    for key in [
        "datasource",
        "instrumentation_key",
        "community",
        "application_key",
        "service_account_key",
        "client_certificate_key",
        "hmacKey",
        "Ocp-Apim-Subscription-Key",
        "SENTRY_DSN",
        "DB_PASS",
        "MINIO_ROOT_PASSWORD",
        "MAXMIND_LICENSE_KEY",
        "webhook_url",
        "jwt",
        "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
    ] {
        check(&format!("{key}: «S»\nflow: {{{key}: «S»}}\nlist:\n- name: {key}\n  value: «S»\n"));
    }
    check("routing_key: traceID\npartition_key: a\nbypass: b\nverbosity: basic\n");
}

#[test]
fn credentials_inside_a_value_are_masked_in_files_and_messages() {
    for text in [
        "u:«S@x»@tcp(db:3306)/x",
        "u:«S»@account/db",
        "u/«S»@db:1521/x",
        "postgres://u:«S»@db",
        "Server=db;Pwd={«a;b»};Uid=u",
        "InstrumentationKey=«S»;IngestionEndpoint=https://a.example",
        "OTEL_EXPORTER_OTLP_HEADERS=«k=S,other=Splunk T»",
        "https://«0123456789abcdef»@sentry.example/1",
        "https://a.example/c?sv=1&sig=«S»&key=«T»",
        "https://a.example/receiver/v1/http/«S»",
        "run --password «S» --verbose",
        "Basic «dXNlcjpwYXNz» for basic authentication",
        "«eyJhbGciOiJub25lIn0.e30.c2ln»",
        "app:1@sha256:ab me@a.example a.example/otelcol@v1.2.0/run.go:7",
    ] {
        check(&format!("setting: {text}\n"));
        check_with(redact_message, &format!("cannot start: cannot use \"{text}\": refused"));
    }
}

#[test]
fn ottl_literals_are_masked_unless_they_read_as_settings() {
    for statement in [
        r#"set(attributes["token"], "«plain»")"#,
        r#"set(resource.attributes["db"]["password"], "«a) b»") where name == "checkout""#,
        r#"set(attributes["auth"], Concat(["«Splunk»", attributes["kept"], "«plain»"], " "))"#,
        r#"set(attributes["http.request.header.x-custom"], "«plain»")"#,
        r#"set(attributes["upstream"], "«hunter2»")"#,
        r#"replace_pattern(body, "placeholder", "«Tr0ub4dor-3»")"#,
        r#"set(cache["ok"], true) where attributes["api_key"] == "«plain»""#,
        r#"set(attributes["token"], "${secret:A}")"#,
        r#"set(attributes["deployment.environment"], "production") where severity_text == "WARNING""#,
        r#"replace_pattern(attributes["url"], "^/users/[0-9]+", "/users/{id}")"#,
        r#"delete_key(attributes, "password")"#,
    ] {
        let escaped = statement.replace('"', "\\\"");
        check(&format!("statements:\n- {statement}\n- '{statement}'\n- \"{escaped}\"\n"));
        check_with(redact_message, &format!("cannot parse \"{escaped}\": unknown path"));
    }
    check("- set(attributes[\"token\"],\n    \"«plain»\")\n- set(name, \"kept\")\n");
}

#[test]
fn a_value_under_an_unknown_key_is_masked_unless_it_reads_as_a_setting() {
    check("client_assertion: «plain»\ntls:\n  tpm:\n    owner_auth: «plain»\n    path: /dev/tpmrm0\n");
    for secret in
        ["hunter2", "P@ssw0rd!", "CANARY-VALUE", "c2VjcmV0dmFsdWU=", "3f2b8c1e-7d4a-4b9e-a1c5-6e0f9d8b7a21"]
    {
        check(&format!(
            "a: «{secret}» # note\nb: {{c: '«{secret}»'}}\n{{\"d\":\"«{secret}»\"}}\ne = «{secret}»\n"
        ));
    }
    let token = "9f8A7b6C5d4E3f2a1B0c";
    check(&format!("list:\n- «sk_{token}»\nvalue: «a/{token}»\nblock: |\n  send «{token}» along\n"));
    check(&format!(
        "endpoint: https://{token}.example.com/in/«{token}»/v1\nclient_id: {token}\na: ${{secret:{token}}}\n"
    ));
    check(
        "a: [512MiB, k8s.pod.name]\nb: 1h30m15s\nc: eu-west-1\nd: 1024MiB\ne: Payments\nprotocol: rfc5424\n\
         auth_type: serviceAccount\nf: ${env:POD_NAME}\ng: [ProcessorQueueLength, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]\n",
    );
}

#[test]
fn a_command_line_keeps_all_but_its_secrets() {
    let words = ["env", "PGPASSWORD=a", "psql", "--password", "b", "pg://me:c@db", "-c", "select 1"];
    let masked = redact_arguments(&words.map(str::to_owned)).join(" ").replace(MASK, "?");
    assert_eq!(masked, "env PGPASSWORD=? psql --password ? pg://me:?@db -c select 1");
}

#[test]
fn a_message_loses_its_secrets_and_keeps_its_cause() {
    for text in [
        "failed to refresh token: connection refused",
        "extensions::bearertokenauth: no bearer token provided",
        "cannot load: bad password: «hunter2» in line 3",
        "got map[api:map[key:«S»] community:«T» port:161]",
        "cannot parse api: {site: a, key: «S»}",
        "sent Authorization: Splunk «abc-123»",
    ] {
        check_with(redact_message, text);
    }
}

#[test]
fn a_flattened_key_is_masked_like_nested_keys() {
    for key in [
        "exporters::otlp::headers::x-api-key",
        "exporters::otlphttp/a-name-that-makes-the-whole-key-longer-than-64-bytes::headers::x-team",
        "exporters::datadog::api::key",
        "receivers::sqlquery::datasource",
        "extensions::a::credentials::file",
        "exporters.otlp.headers.x-team",
    ] {
        check(&format!("{key}: «S»\nnext: kept\n"));
        check(&format!("{{\"{key}\": \"«S»\", \"next\": \"kept\"}}"));
        check(&format!("args: [--set={key}=«S»]\n"));
    }
    check("exporters::otlp::headers:\n  x-team: «S»\n  accept: kept\nexporters::otlp::endpoint: kept\n");
    check("a::headers::accept: kept\ndeployment.environment.name: kept\n");
}

#[test]
fn an_anchored_value_is_masked_if_an_alias_uses_it_as_a_secret() {
    check("x-a: &k «S»\nx-b: &other kept\ntoken: «*k»\nname: *other\n");
    check("a: &k \"«S»\" # note\nb: {password: «*k»}\n");
    check("a: {b: &k «S», c: kept}\nd: [&l «T», kept]\ntokens: [«*k», «*l»]\n");
    check("a:\n  - &k «S»\n  - kept\nb: &l !!str |\n  «one»\n  «two»\nc: kept\ntoken: «*k»\nsecret: «*l»\n");
    check("a: &h\n  x-team: «S»\n  accept: kept\nb: kept\nc:\n  headers: *h\n");
    check("a: &h {x-team: «S»}\nheaders:\n  <<: «*h»\n");
    check("a: &k «S»\nb: &m\n  c: «*k»\ncredentials: «*m»\n");
    check("a: &d\n  key: «S»\n  site: kept\napi:\n  <<: *d\n");
    check("a: &k «S»\n# b: &k\nenv:\n- name: X\n  value: «*k»\n");
    check("a: &n Authorization\nb:\n- name: *n\n  value: «S»\n");
    check("headers:\n- &h {name: x-team, value: «S»}\n");
    check("a: &t {insecure: true, ca_file: kept}\ntls: *t\nurl: http://a/?b=1&c=2\nglob: '*c'\n");
}

#[test]
fn a_user_name_without_a_password_is_masked_in_a_url() {
    for userinfo in ["S", "S:", "S:x-oauth-basic", "S%40x"] {
        check(&format!("endpoint: https://«{userinfo}»@otlp.example.org:4318/a@b\n"));
    }
    check("a: ssh://git@host/repo\nb: https://${secret:A}@host\nc: https://host/a@b\n");
}

#[test]
fn line_endings_and_document_markers_do_not_evade_masking() {
    let text = "a: &k «S»\nheaders:\n  x-team: «T»\ntoken: «*k»\npassword: |\n  «U»\nnext: kept\n";
    for end in ["\r", "\r\n"] {
        check(&text.replace('\n', end));
    }
    for end in ["\u{85}", "\u{2028}", "\u{2029}"] {
        let masked = redact(&text.replace(['«', '»'], "").replace('\n', end)).text;
        assert!(!masked.contains(['S', 'T', 'U']), "{masked}");
    }
    for start in ["\u{feff}", "--- ", "\u{feff}--- !!map "] {
        check(&format!("{start}{{headers: {{x-team: «S»}}, next: kept}}\n"));
    }
    assert_eq!(redact_file("text/plain", "port 1\rrequirepass S\r").text, "port 1\rrequirepass <redacted>\r");
}

#[test]
fn secret_references_stay_visible() {
    let text = "password: ${secret:A}\nauthorization: \"Bearer ${secret:A}\"\nurl: pg://u:${secret:A}@db?token=${secret:A}\n";
    check(text);
    check_with(redact_message, text);
    check("password: «${secret:A}-literal»\n");
}

#[test]
fn abbreviating_keeps_head_and_tail_within_the_limit() {
    let short = abbreviate(&format!("head {} tail", "é".repeat(4000)), 100);
    assert!(short.len() <= 100 && short.starts_with("head é") && short.ends_with("é tail"), "{short}");
    assert_eq!(abbreviate(&short, 100), short);
}

/// A generated document.
#[derive(Debug, Clone)]
enum Node {
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

fn key() -> impl Strategy<Value = String> {
    prop::sample::select(vec![
        "endpoint",
        "password",
        "nested",
        "api_key",
        "name",
        "value",
        "headers",
        "Authorization",
        "credentials",
        "a",
        "key",
        "client_secret",
        "auth",
    ])
    .prop_map(str::to_owned)
}

fn node() -> impl Strategy<Value = Node> {
    let leaf = prop::sample::select(vec!["plain", "Authorization", "two words", "x-api-key", "12"]);
    leaf.prop_map(|text| Node::Text(text.to_owned())).prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 1..4).prop_map(Node::List),
            prop::collection::vec((key(), inner), 1..4).prop_map(Node::Map),
        ]
    })
}

/// Inserts a unique secret under every key that should be masked.
fn insert_secrets(node: Node, is_secret: bool, count: &mut usize) -> Node {
    match node {
        Node::Text(_) if is_secret => {
            *count += 1;
            Node::Text(format!("hidden{count}"))
        }
        Node::Text(text) => Node::Text(text),
        Node::List(list) => {
            Node::List(list.into_iter().map(|one| insert_secrets(one, is_secret, count)).collect())
        }
        Node::Map(pairs) => {
            let named = pairs.iter().any(|(key, value)| {
                matches!(value, Node::Text(text) if names::is_name_key(key) && names::is_secret(text))
            });
            let plant_pair = |(key, value): (String, Node)| {
                let own = match names::secrecy(&key) {
                    names::Secrecy::All => true,
                    names::Secrecy::Scalar => matches!(value, Node::Text(_)),
                    names::Secrecy::None => named && names::is_value_key(&key),
                };
                (key, insert_secrets(value, is_secret || own, count))
            };
            Node::Map(pairs.into_iter().map(plant_pair).collect())
        }
    }
}

fn json(node: &Node) -> String {
    match node {
        Node::Text(text) => format!("\"{text}\""),
        Node::List(list) => format!("[{}]", list.iter().map(json).collect::<Vec<_>>().join(", ")),
        Node::Map(pairs) => {
            let pairs: Vec<_> =
                pairs.iter().map(|(key, value)| format!("\"{key}\": {}", json(value))).collect();
            format!("{{{}}}", pairs.join(","))
        }
    }
}

/// Renders block style. `style` selects plain, quoted or block scalars.
fn yaml(node: &Node, indent: usize, style: u8, out: &mut String) {
    let pad = " ".repeat(indent);
    match node {
        Node::Text(text) => {
            *out += &match style % 4 {
                0 => format!(" {text}\n"),
                1 => format!(" \"{text}\"\n"),
                2 => format!(" '{text}' # note\n"),
                _ => format!(" |-\n{pad}  {text}\n{pad}  {text}\n"),
            }
        }
        Node::List(list) => {
            *out += "\n";
            for one in list {
                *out += &format!("{pad}-");
                match one {
                    Node::Map(pairs) => yaml_pairs(pairs, indent + 2, style, out, true),
                    other => yaml(other, indent + 2, style, out),
                }
            }
        }
        Node::Map(pairs) => {
            *out += "\n";
            yaml_pairs(pairs, indent, style, out, false);
        }
    }
}

fn yaml_pairs(pairs: &[(String, Node)], indent: usize, style: u8, out: &mut String, first_inline: bool) {
    for (index, (key, value)) in pairs.iter().enumerate() {
        let pad = if index == 0 && first_inline { " ".to_owned() } else { " ".repeat(indent) };
        *out += &format!("{pad}{key}:");
        yaml(value, indent + 2, style, out);
    }
}

#[test]
fn s18_named_mapping_value_is_masked_recursively() {
    for text in [
        "name: Authorization\nvalue:\n  value: hidden1\n",
        "name: harmless\nvalue:\n  name: Authorization\n  value: hidden1\n",
        "- name: Authorization\n  value:\n    value:\n      value: hidden1\n",
        "value:\n  value: hidden1\nname: Authorization\n",
    ] {
        let masked = redact(text).text;
        assert!(!masked.contains("hidden"), "{masked}");
    }
}

proptest! {
    #[test]
    fn s18_no_planted_secret_survives_in_json_or_yaml(node in node(), style: u8) {
        let node = insert_secrets(node, false, &mut 0);
        let mut block = String::new();
        yaml(&node, 0, style, &mut block);
        for text in [json(&node), block] {
            let masked = redact(&text).text;
            prop_assert!(!masked.contains("hidden"), "{}\n---\n{}", text, masked);
            prop_assert_eq!(text.lines().count(), masked.lines().count());
        }
    }

    #[test]
    fn s18_malformed_input_keeps_its_line_count(
        text in "([\\[\\]{}:,\"'#|>=\\\\ \n-]|password|name|value|token|&a|\\*a|\r|::|Authorization|://|@|é|\u{a0}|-----BEGIN |PRIVATE KEY-----){0,40}"
    ) {
        let once = redact(&text).text;
        prop_assert_eq!(text.lines().count(), once.lines().count());
        redact(&once);
redact_message(&text);
    }

    #[test]
    fn any_arrangement_of_anchors_and_aliases_keeps_its_lines(
        text in "(a: &a| &a|token: \\*a|headers: \\*a|api: |\\*a|\n|\n |\r|- |[\\[\\]{},\"'#|\\\\ é]|x: y|\u{2028}|\u{feff}){0,30}"
    ) {
        prop_assert_eq!(text.matches('\n').count(), redact(&text).text.matches('\n').count());
    }

    #[test]
    fn s18_arbitrary_text_does_not_panic(text in ".{0,200}") {
        redact(&text);
    }
}

#[test]
fn s18_a_large_hostile_text_keeps_its_lines() {
    for unit in [
        "[",
        "{value:",
        "://",
        "-----BEGIN PRIVATE KEY-----",
        "token=\"",
        "a: \"\n",
        "- ",
        "'",
        "\"\\",
        "= ",
        "password: |\n ",
        "<token>",
        "<token a='",
        "</token>",
        "<a value='x' ",
        "? token\n",
        "token:",
        "headers=a=",
        "eyJ.",
        "--",
        "a:b@",
        "a: &a\n token: *a\n",
        "[&a ",
        "&a token: *a ",
        "a::",
        "pwd={",
        "set(a[\"",
        "a==\"",
        "headers: [{",
        "headers:\n - a: b\n",
    ] {
        let text = unit.repeat(100_000 / unit.len());
        assert_eq!(redact(&text).text.matches('\n').count(), text.matches('\n').count(), "{unit:?}");
        redact_message(&text);
    }
}
