//! Alert messages in the formats of chat and paging services. Summaries can quote an agent, so each format uses the
//! service's plain-text element and stays within its length limit.

use model::alert::Severity;
use model::alert::notify::Message;
use serde_json::{Value, json};
use url::Url;

const TRUNCATION_NOTE: &str = "The list is too long to show in full.";

/// Slack reads `<...>` as a link or a mention.
pub(super) fn slack_escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// An incoming webhook with Block Kit. A text object has at most 3,000 characters.
pub(super) fn slack(message: &Message, link: &str) -> Value {
    let section =
        |text: &str| json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}});
    let title = slack_escape(&message.title);
    let lines = fit_lines(message.lines.iter().map(|it| slack_escape(it)), 3_000).join("\n");
    let footer = json!({"type": "context", "elements": [{"type": "mrkdwn", "text": format!("<{}|Alerts in Muster>", slack_escape(link))}]});
    json!({"text": title, "mrkdwn": false, "blocks": [section(&title), section(&lines), footer]})
}

/// A Workflows webhook with an Adaptive Card of at most 28 KB. Unlike a TextBlock, a TextRun is not Markdown.
pub(super) fn teams(message: &Message, link: &str) -> Value {
    // `{{DATE(...)}}` would be evaluated.
    let block = |text: &str, weight: &str| {
        let run =
            json!({"type": "TextRun", "text": text.replace('{', "(").replace('}', ")"), "weight": weight});
        json!({"type": "RichTextBlock", "inlines": [run]})
    };
    let mut body = vec![block(&message.title, "Bolder")];
    body.extend(fit_lines(message.lines.iter().cloned(), 6_000).iter().map(|it| block(it, "Default")));
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2",
        "body": body, "actions": [{"type": "Action.OpenUrl", "title": "Alerts in Muster", "url": link}],
    });
    let attachment = json!({"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card});
    json!({"type": "message", "attachments": [attachment]})
}

/// A webhook message of at most 2,000 characters, in a code block that its text cannot close.
pub(super) fn discord(message: &Message, link: &str) -> Value {
    let lines = [&message.title].into_iter().chain(&message.lines).map(|it| it.replace('`', "'"));
    let text = fit_lines(lines, 1_980_usize.saturating_sub(link.len())).join("\n");
    json!({"content": format!("```\n{text}\n```\n<{link}>"), "allowed_mentions": {"parse": []}})
}

/// Splits a topic's URL into the server's URL, to which JSON is published, and the topic.
pub(super) fn ntfy_topic(url: &str) -> Option<(Url, String)> {
    let mut url = Url::parse(url).ok()?;
    let (root, topic) =
        url.path().rsplit_once('/').map(|(root, topic)| (format!("{root}/"), topic.to_owned()))?;
    url.set_path(&root);
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    ((1..=64).contains(&topic.len()) && topic.chars().all(is_allowed)).then_some((url, topic))
}

/// A message of more than 4,096 bytes would become an attachment, and the JSON may be twice as long.
pub(super) fn ntfy(message: &Message, link: &str, topic: &str) -> Value {
    let (priority, tag) = match severity(message) {
        _ if message.resolved => (3, "white_check_mark"),
        Some(Severity::Critical) => (5, "rotating_light"),
        Some(Severity::Warning) => (4, "warning"),
        None => (3, "bell"),
    };
    let (title, text) =
        (truncate(&message.title, 250), fit_lines(message.lines.iter().cloned(), 3_000).join("\n"));
    json!({"topic": topic, "title": title, "message": text, "priority": priority, "tags": [tag], "click": link})
}

/// Events API v2. A summary has at most 1,024 characters.
pub(super) fn pagerduty(message: &Message, link: &str, key: &str) -> Value {
    if message.resolved {
        return json!({"routing_key": key, "event_action": "resolve", "dedup_key": message.thread});
    }
    let source = Url::parse(link).ok().and_then(|it| it.host_str().map(str::to_owned));
    let payload = json!({
        "summary": truncate(&message.title, 1_024), "source": source.as_deref().unwrap_or("muster"),
        "severity": severity(message).map_or("info", Severity::as_str),
        "class": message.rule.map_or("test", |it| it.as_str()), "custom_details": {"alerts": message.lines},
    });
    json!({
        "routing_key": key, "event_action": "trigger", "dedup_key": message.thread, "payload": payload,
        "client": "Muster", "client_url": link,
    })
}

fn severity(message: &Message) -> Option<Severity> {
    message.rule.map(|it| it.severity())
}

fn truncate(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// The first lines that fit into this many bytes with their line breaks, and a note if there are more.
fn fit_lines(lines: impl Iterator<Item = String>, bytes: usize) -> Vec<String> {
    let (mut remaining, mut fitting) = (bytes.saturating_sub(TRUNCATION_NOTE.len()), Vec::new());
    for line in lines {
        let Some(rest) = remaining.checked_sub(line.len() + 1) else {
            fitting.push(TRUNCATION_NOTE.to_owned());
            break;
        };
        remaining = rest;
        fitting.push(line);
    }
    fitting
}
