//! Files and rows: what is written is read back, however the bytes are cut.

use proptest::prelude::*;
use quorate_commands::copy::options::{CopyOptions, Given, Unsettled};
use quorate_types::encodings::TextEncoding;
use quorate_types::error::SqlResult;

use super::binary::BinaryRecords;
use super::fields::split;
use super::records::Records;

type Record = Vec<Option<String>>;

fn options(given: &[(&str, &str)]) -> CopyOptions {
    let mut options = Unsettled::default();
    for (name, value) in given {
        options.take(name, Given::Text((*value).into())).expect("an option");
    }
    options.settle(true).expect("they go together")
}

/// The records of a file that comes in pieces of this size.
fn read(bytes: &[u8], options: &CopyOptions, piece: usize) -> SqlResult<Vec<Record>> {
    let mut records = Records::new(options);
    let mut found = Vec::new();
    for (piece, last) in bytes.chunks(piece).map(|piece| (piece, false)).chain([(&[][..], true)]) {
        records.push(piece, last)?;
        while let Some(line) = records.next(last)? {
            let mut fields = Vec::new();
            split(std::str::from_utf8(line).expect("decoded text"), options, &mut fields)?;
            found.push(fields.into_iter().map(|field| field.map(String::from)).collect());
        }
    }
    Ok(found)
}

fn texts(records: &[Record]) -> Vec<Vec<&str>> {
    fn text(field: &Option<String>) -> &str {
        field.as_deref().unwrap_or("∅")
    }
    records.iter().map(|record| record.iter().map(text).collect()).collect()
}

#[test]
fn text_has_backslashes() {
    let file = b"a\\tb\t\\N\t\n\\\\N\t\\101\\x42\\x\t\\,x\n1\t2\t3\n\\.\nbehind the end\n";
    let found = read(file, &options(&[]), 3).expect("records");
    assert_eq!(texts(&found), [["a\tb", "∅", ""], ["\\N", "ABx", ",x"], ["1", "2", "3"]]);
    for file in [&b"a\\.b\n"[..], b"a\t\\.\n"] {
        assert_eq!(read(file, &options(&[]), 3).expect_err("a marker").sqlstate.code(), "22P04");
    }
}

#[test]
fn csv_has_quotes() {
    let file = b"a,b,c\r\n1,,\"\"\r\n\"x\"\"y\",\" z \r\n,\",q\"r\"s\r\n";
    for piece in 1..file.len() {
        let given = [("format", "csv"), ("header", "true")];
        let found = read(file, &options(&given), piece).expect("records");
        assert_eq!(texts(&found), [["1", "∅", ""], ["x\"y", " z \r\n,", "qrs"]], "{piece}");
    }
    let other = [("format", "csv"), ("delimiter", ";"), ("quote", "'"), ("escape", "\\")];
    let found = read(b"'a\\'b';NULL;'c\\d'", &options(&other), 4).expect("records");
    assert_eq!(texts(&found), [["a'b", "NULL", "c\\d"]]);
    let open = read(b"a,\"b\nc\n", &options(&[("format", "csv")]), 9).expect_err("it is open");
    assert_eq!(open.message, "unterminated CSV quoted field");
}

#[test]
fn files_come_as_people_save_them() {
    let csv = options(&[("format", "csv")]);
    let utf16: Vec<u8> =
        "\u{FEFF}ä,1\r\nb,2\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [&b"\xEF\xBB\xBF\xC3\xA4,1\nb,2"[..], b"\xC3\xA4,1\rb,2\r", &utf16] {
        for piece in [1, 2, 5, 100] {
            let found = read(file, &csv, piece).expect("records");
            assert_eq!(texts(&found), [["ä", "1"], ["b", "2"]], "{file:?}");
        }
    }
    let windows = [("format", "csv"), ("encoding", "WIN1252")];
    let found = read(b"\xE4\x80,1", &options(&windows), 1).expect("records");
    assert_eq!(texts(&found), [["ä€", "1"]]);
    for (name, letter) in [("LATIN1", "ð"), ("LATIN5", "ğ")] {
        let (file, text) = (b"\x80\x9F\xF0", format!("\u{80}\u{9F}{letter}"));
        let found = read(file, &options(&[("encoding", name)]), 2).expect("records");
        assert_eq!(texts(&found), [[&text]]);
        assert_eq!(TextEncoding::named(name).unwrap().encode(&text).unwrap(), &file[..]);
    }
    let error = read(b"a,1\n\xE4,2\n", &csv, 100).expect_err("no UTF-8");
    assert_eq!(error.sqlstate.code(), "22021");
    assert!(error.hint.as_deref().is_some_and(|hint| hint.contains("WIN1252")), "{error:?}");
}

#[test]
fn a_binary_file_has_a_head_and_an_end() {
    let mut file = super::binary::SIGNATURE.to_vec();
    file.extend([0; 8]);
    file.extend([0, 2, 0, 0, 0, 1, b'x', 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]);
    for piece in 1..file.len() {
        let mut records = BinaryRecords::default();
        let mut found = Vec::new();
        for piece in file.chunks(piece) {
            records.push(piece);
            found.extend(records.next(false).expect("a record"));
        }
        found.extend(records.next(true).expect("the end"));
        assert_eq!(found, [vec![Some(b"x".to_vec()), None]]);
    }
    let mut cut = BinaryRecords::default();
    cut.push(&file[..file.len() - 4]);
    assert!(cut.next(false).expect("it may go on").is_none());
    assert_eq!(cut.next(true).expect_err("it is cut off").sqlstate.code(), "22P04");
    let mut other = BinaryRecords::default();
    other.push(b"a,b\n");
    assert!(other.next(false).is_err());
}

#[test]
fn a_binary_file_drops_no_rows() {
    let header = [super::binary::SIGNATURE, &[0; 8]].concat();
    let (row, trailer) = (&[0, 1, 0, 0, 0, 1, b'x'][..], &[0xFF, 0xFF][..]);
    let whole = [&header, row, trailer].concat();
    let negative_count = [&header, row, &[0xFF, 0xFE], row, trailer].concat();
    for file in [whole.repeat(2), [&whole, &b"\n"[..]].concat(), negative_count] {
        for piece in 1..=file.len() {
            let mut records = BinaryRecords::default();
            let read = file.chunks(piece).try_for_each(|piece| {
                records.push(piece);
                while records.next(false)?.is_some() {}
                SqlResult::Ok(())
            });
            assert_eq!(read.expect_err("it has more").sqlstate.code(), "22P04");
        }
    }
}

/// Letters that mean something in one of the formats.
fn field() -> impl Strategy<Value = Option<String>> {
    let letters = prop::sample::select("ab\\\"',;\t\n\r.N\u{8}ä€1 ".chars().collect::<Vec<_>>());
    prop::option::of(prop::collection::vec(letters, 0..6).prop_map(String::from_iter))
}

fn letter() -> impl Strategy<Value = u8> {
    prop::sample::select(b"a,\"\\\n\r\t.N\xE4\0x1".to_vec())
}

proptest! {
    #[test]
    fn what_is_written_is_read_back(
        rows in prop::collection::vec(prop::collection::vec(field(), 2), 1..5),
        csv in any::<bool>(),
        piece in 1usize..40,
    ) {
        use quorate_types::keyenc::Datum;
        use quorate_types::PgType::Text;
        let mut given = Unsettled::default();
        if csv {
            given.take("format", Given::Text("csv".into())).expect("a format");
        }
        let options = given.settle(true).expect("options");

        let columns = vec![("a".to_owned(), Text), ("b".to_owned(), Text)];
        let mut writer = super::write::RowWriter::new(&options, columns);
        let mut file = Vec::new();
        for row in &rows {
            let values = row.iter().map(|field| field.clone().map_or(Datum::Null, Datum::from));
            let values: Vec<_> = values.collect();
            writer.row(values.iter(), &mut file).expect("written");
        }
        prop_assert_eq!(read(&file, &options, piece).expect("read"), rows);
    }

    #[test]
    fn whatever_comes_gives_records_or_an_error(
        file in prop::collection::vec(letter(), 0..60),
        csv in any::<bool>(),
        piece in 1usize..20,
    ) {
        let given: &[(&str, &str)] = if csv { &[("format", "csv")] } else { &[] };
        let (whole, cut) = (read(&file, &options(given), 100), read(&file, &options(given), piece));
        prop_assert_eq!(whole.map_err(drop), cut.map_err(drop));
    }
}
