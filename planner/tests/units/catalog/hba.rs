//! Authentication rules.

use proptest::prelude::*;
use quorate_catalog::roles::Access;
use quorate_catalog::roles::hba::{Client, Method, Rules};

#[test]
fn the_first_rule_that_fits_decides() {
    let text = "\u{feff}# ours\r\nlocal all all peer\r\n\
        host all \"a #b\",bob 10.0.0.0/8 cert\r\n\
                host\tsameuser all ::1/128 trust # tests\r\nhostssl shop all all md5";
    let rules = Rules::parse(text).expect("they are rules");
    for (database, user, address, wanted) in [
        ("shop", "a #b", "10.1.2.3", Method::Certificate),
        ("shop", "bob", "::ffff:10.1.2.3", Method::Certificate),
        ("shop", "bob", "11.1.2.3", Method::Password),
        ("bob", "bob", "::1", Method::Trust),
        ("bank", "bob", "::1", Method::Reject),
    ] {
        let client = Client { database, user, address: address.parse().ok(), is_encrypted: true };
        assert_eq!(rules.method(client, &Access::default()), wanted, "{client:?}");
    }
    let wrong = Rules::parse("\nhost all all db.example cert").expect_err("no network");
    assert!(wrong.message.starts_with("line 2 of hba"), "{wrong}");
}

#[test]
fn an_invalid_stored_rule_for_clients_without_tls_rejects_only_those() {
    let text = "hostnossl all all all peer\nhost all all all trust";
    assert!(Rules::parse(text).is_err());
    for (is_encrypted, wanted) in [(false, Method::Reject), (true, Method::Trust)] {
        let client = Client { database: "d", user: "u", address: None, is_encrypted };
        assert_eq!(Rules::stored(text).method(client, &Access::default()), wanted);
    }
}

proptest! {
    #[test]
    fn nothing_but_trust_trusts(text in "(host |all |,|\"|#|\\+|é|\n|cert |::/0 ){0,24}") {
        let address = "::1".parse().ok();
        let client = Client { database: "d", user: "u", address, is_encrypted: true };
        if let Ok(rules) = Rules::parse(&text) {
            prop_assert_ne!(rules.method(client, &Access::default()), Method::Trust);
        }
    }
}
