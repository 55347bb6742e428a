//! Formats events for chat services. Text from an operator or a hook must not become a mention or a link.

use serde_json::{Value, json};
use sitegate_config::BodyFormat;

/// `text` in `format`; `None` for the format that sends the event itself.
pub(super) fn message(format: BodyFormat, text: &str) -> Option<Value> {
    Some(match format {
        BodyFormat::Json => return None,
        BodyFormat::Slack => {
            json!({ "text": text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"), "mrkdwn": false })
        }
        // Google Chat refuses unknown fields, and has no escape for the `<` that begins a mention.
        BodyFormat::GoogleChat => json!({ "text": text.replace('<', "‹").replace('>', "›") }),
        // Unlike a TextBlock, a TextRun is not read as Markdown.
        BodyFormat::Teams => json!({
            "type": "message",
            "attachments": [{
                "contentType": "application/vnd.microsoft.card.adaptive",
                "contentUrl": null,
                "content": {
                    "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                    "type": "AdaptiveCard",
                    "version": "1.2",
                    "body": [{ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": text }] }],
                },
            }],
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_triggers_no_mention() {
        let of = |format| message(format, "a & <!channel> <users/all>").unwrap();
        assert_eq!(of(BodyFormat::Slack)["text"], "a &amp; &lt;!channel&gt; &lt;users/all&gt;");
        assert_eq!(of(BodyFormat::GoogleChat), json!({ "text": "a & ‹!channel› ‹users/all›" }));
        let run = &of(BodyFormat::Teams)["attachments"][0]["content"]["body"][0]["inlines"][0];
        assert_eq!(*run, json!({ "type": "TextRun", "text": "a & <!channel> <users/all>" }));
    }
}
