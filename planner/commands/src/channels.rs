//! `LISTEN`, `UNLISTEN` and `NOTIFY`.

use quorate_catalog::names::reader::Reader;
use quorate_types::error::SqlResult;
use sqlparser::tokenizer::Token;

use crate::kind::StatementKind;

/// A command on a notification channel.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ChannelCommand {
    /// `LISTEN`: subscribes the session to a channel.
    Listen(String),
    /// `UNLISTEN`; `None`: all channels.
    Unlisten(Option<String>),
    /// `NOTIFY`, with the channel and the payload.
    Notify(String, String),
}

impl ChannelCommand {
    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Listen(_) => "LISTEN",
            Self::Unlisten(_) => "UNLISTEN",
            Self::Notify(..) => "NOTIFY",
        }
    }
}

/// The command after its first word.
pub(crate) fn command(verb: &str, r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    let command = match verb {
        "listen" => ChannelCommand::Listen(r.name()?),
        "unlisten" if r.take_token(&Token::Mul) => ChannelCommand::Unlisten(None),
        "unlisten" => ChannelCommand::Unlisten(Some(r.name()?)),
        _ => {
            let channel = r.name()?;
            let mut payload = String::new();
            if r.take_token(&Token::Comma) {
                let error = r.error();
                payload = match r.advance().map(|token| &token.token) {
                    Some(Token::SingleQuotedString(text)) => text.clone(),
                    _ => return Err(error),
                };
            }
            ChannelCommand::Notify(channel, payload)
        }
    };
    r.end()?;
    Ok(StatementKind::Channel(command))
}
