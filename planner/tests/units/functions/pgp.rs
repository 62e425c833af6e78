//! Messages that are encrypted with a password.

use quorate_functions::REGISTRY;
use quorate_functions::call::Call;
use quorate_functions::registry::Code;
use quorate_types::PgType::{self, Bytea, Text};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

fn call(name: &'static str, first: (&[u8], PgType)) -> SqlResult<Datum<'static>> {
    let types = [first.1, Text, Text];
    let Code::Row(code) = REGISTRY.find(name, &types).unwrap().code else { panic!("{name}") };
    let args = [first.0, b"password", b"compress-algo=1"].map(|bytes| Datum::from(bytes.to_vec()));
    code(&Call { name, types: &types, ret: Bytea }, &args)
}

#[test]
fn every_changed_or_cut_message_is_refused() {
    let message = call("pgp_sym_encrypt", (b"secret", Text)).unwrap().bytes().unwrap().to_vec();
    let read = |bytes: &[u8]| call("pgp_sym_decrypt", (bytes, Bytea));
    assert_eq!(read(&message), Ok(b"secret".to_vec().into()));
    for place in 0..message.len() {
        let mut changed = message.clone();
        changed[place] ^= 1;
        assert!(read(&changed).is_err() && read(&message[..place]).is_err(), "{place}");
    }
}
