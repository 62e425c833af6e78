//! `LISTEN` and `NOTIFY`.

use quorate_commands::{ChannelCommand, StatementKind, parse};

#[test]
fn channels_are_names() {
    let kind = |text: &str| parse(text).map(|mut all| all.remove(0).kind);
    let notify = ChannelCommand::Notify("orders".into(), "it's 7".into());
    assert_eq!(kind("NOTIFY Orders, 'it''s 7'"), Ok(StatementKind::Channel(notify)));
    let listen = ChannelCommand::Listen("Orders".into());
    assert_eq!(kind("listen \"Orders\""), Ok(StatementKind::Channel(listen)));
    assert_eq!(kind("UNLISTEN *"), Ok(StatementKind::Channel(ChannelCommand::Unlisten(None))));
    assert!(kind("NOTIFY orders, 7").is_err() && kind("LISTEN").is_err());
}
