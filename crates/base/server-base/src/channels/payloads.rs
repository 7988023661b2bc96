//! Messages in the formats of chat and paging services. Summaries can quote an agent, so each format uses the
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
    let lines = body(message, 3_000, slack_escape).join("\n");
    let footer = json!({"type": "context", "elements": [{"type": "mrkdwn", "text": format!("<{}|Open in Muster>", slack_escape(link))}]});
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
    let mut blocks = vec![block(&message.title, "Bolder")];
    blocks.extend(body(message, 6_000, str::to_owned).iter().map(|it| block(it, "Default")));
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2",
        "body": blocks, "actions": [{"type": "Action.OpenUrl", "title": "Open in Muster", "url": link}],
    });
    let attachment = json!({"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card});
    json!({"type": "message", "attachments": [attachment]})
}

/// A webhook message of at most 2,000 characters, in a code block that its text cannot close.
pub(super) fn discord(message: &Message, link: &str) -> Value {
    let escape = |text: &str| text.replace('`', "'");
    let title = escape(truncate(&message.title, 300));
    let text = body(message, 1_980_usize.saturating_sub(title.len() + link.len()), escape).join("\n");
    json!({"content": format!("```\n{title}\n{text}\n```\n<{link}>"), "allowed_mentions": {"parse": []}})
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
    let (title, text) = (truncate(&message.title, 250), body(message, 3_000, str::to_owned).join("\n"));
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
        "class": message.rule.map_or("test", |it| it.as_str()), "custom_details": {"alerts": message.lines, "next_step": message.next_step},
    });
    json!({
        "routing_key": key, "event_action": "trigger", "dedup_key": message.thread, "payload": payload,
        "client": "Muster", "client_url": link,
    })
}

fn severity(message: &Message) -> Option<Severity> {
    message.rule.map(|it| it.severity()).or(message.event.map(|_| Severity::Warning))
}

fn truncate(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// The first lines that fit into this many bytes with their line breaks, a note if there are more, and the next step.
pub(super) fn body(message: &Message, bytes: usize, escape: impl Fn(&str) -> String) -> Vec<String> {
    let next_step = message.next_step.as_ref().map(|command| escape(&format!("Next: {command}")));
    let reserved = TRUNCATION_NOTE.len() + next_step.as_ref().map_or(0, |line| line.len() + 1);
    let (mut remaining, mut fitting) = (bytes.saturating_sub(reserved), Vec::new());
    for line in message.lines.iter().map(|line| escape(line)) {
        let Some(rest) = remaining.checked_sub(line.len() + 1) else {
            fitting.push(TRUNCATION_NOTE.to_owned());
            break;
        };
        remaining = rest;
        fitting.push(line);
    }
    fitting.extend(next_step);
    fitting
}
