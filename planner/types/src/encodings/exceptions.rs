//! The codes that mean other characters in PostgreSQL than in the library, which has the tables of
//! the WHATWG.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The exceptions of one encoding. A code is its bytes as a big-endian number.
#[derive(Debug)]
pub(super) struct Exceptions {
    characters: BTreeMap<u32, char>,
    codes: BTreeMap<char, u32>,
    /// The number of bytes in a code that begins with a byte outside ASCII.
    width: fn(u8) -> usize,
}

/// The library takes these encodings for code pages of Windows, which print these codes.
static CONTROLS: LazyLock<Exceptions> = LazyLock::new(|| {
    Exceptions::new(|_| 1, (0x80..=0x9F).map(|byte: u8| (byte.into(), byte.into())))
});

static KOI8U: LazyLock<Exceptions> =
    LazyLock::new(|| Exceptions::new(|_| 1, [(0xAE, '╝'), (0xBE, '╬')]));

static EUC_CN: LazyLock<Exceptions> =
    LazyLock::new(|| Exceptions::new(|_| 2, [(0xA1A4, '\u{30FB}'), (0xA1AA, '\u{2015}')]));

static EUC_JP: LazyLock<Exceptions> = LazyLock::new(|| {
    let width = |first| if first == 0x8F { 3 } else { 2 };
    let mut exceptions = Exceptions::new(width, [(0x8F_A2C3, '\u{FFE4}')]);
    // The library reads JIS X 0212, but does not write it.
    let library = encoding_rs::EUC_JP;
    for bytes in (0xA1..=0xFE).flat_map(|row| (0xA1..=0xFE).map(move |cell| [0, 0x8F, row, cell])) {
        let text = library.decode_without_bom_handling_and_without_replacement(&bytes[1..]);
        let Some(text) = text else { continue };
        let (written, _, is_unmapped) = library.encode(&text);
        if is_unmapped || written[0] >= EUC_JP_PRIVATE {
            exceptions.codes.extend(text.chars().map(|c| (c, u32::from_be_bytes(bytes))));
        }
    }
    exceptions
});

/// The first of the rows that EUC-JP leaves to its users.
pub(super) const EUC_JP_PRIVATE: u8 = 0xF5;

static BIG5: LazyLock<Exceptions> = LazyLock::new(|| {
    let signs = [
        (0xA145, '\u{2022}'),
        (0xA14E, '\u{FF64}'),
        (0xA1C2, '\u{203E}'),
        (0xA1E3, '\u{223C}'),
        (0xA1F2, '\u{2641}'),
        (0xA1F3, '\u{2609}'),
        (0xA241, '\u{FF0F}'),
        (0xA242, '\u{FF3C}'),
        (0xA244, '¥'),
        (0xA246, '¢'),
        (0xA247, '£'),
        (0xA2A4, '═'),
        (0xA2A5, '╞'),
        (0xA2A6, '╪'),
        (0xA2A7, '╡'),
        (0xC969, '仝'),
    ];
    let block = ("ヾゝゞ々".chars().chain('ぁ'..='ん').chain('ァ'..='ヶ'))
        .chain("ДЕЁЖЗИЙКЛМУФХЦЧШЩЪЫЬЭЮЯабвгдеё".chars().chain('ж'..='я'))
        .chain(('①'..='⑩').chain('⑴'..='⑽'));
    let codes = (0xC6A1..=0xC6FE).chain(0xC740..=0xC77E).chain(0xC7A1..=0xC7FC);
    Exceptions::new(|_| 2, signs.into_iter().chain(codes.zip(block)))
});

impl Exceptions {
    fn new(width: fn(u8) -> usize, pairs: impl IntoIterator<Item = (u32, char)>) -> Self {
        let characters = BTreeMap::from_iter(pairs);
        let codes = characters.iter().map(|(code, c)| (*c, *code)).collect();
        Self { characters, codes, width }
    }

    /// The exceptions of an encoding, by its name in PostgreSQL.
    pub(super) fn of(name: &str) -> Option<&'static Self> {
        Some(match name {
            "LATIN1" | "LATIN5" => &CONTROLS,
            "KOI8U" => &KOI8U,
            "EUC_CN" => &EUC_CN,
            "EUC_JP" => &EUC_JP,
            "BIG5" => &BIG5,
            _ => return None,
        })
    }

    /// The bytes of a character that is an exception.
    pub(super) fn bytes_of(&self, c: char) -> Option<impl Iterator<Item = u8>> {
        Some(self.codes.get(&c)?.to_be_bytes().into_iter().skip_while(|byte| *byte == 0))
    }

    /// Whether a code of the library means something else here. In the rows of punctuation the
    /// two characters look alike, so both are written with that code.
    pub(super) fn redefines(&self, code: &[u8]) -> bool {
        let number = code.iter().fold(0, |number, byte| number << 8 | u32::from(*byte));
        !(0xA100..0xA300).contains(&number) && self.characters.contains_key(&number)
    }

    /// Takes the next byte of a text. Returns the character of an exception that ends there.
    pub(super) fn scan(&self, code: &mut PartialCode, byte: u8) -> Option<char> {
        if code.lacking == 0 {
            if byte.is_ascii() {
                return None;
            }
            *code = PartialCode { bytes: 0, lacking: (self.width)(byte) };
        }
        code.bytes = code.bytes << 8 | u32::from(byte);
        code.lacking -= 1;
        self.characters.get(&code.bytes).copied().filter(|_| code.lacking == 0)
    }
}

/// The part of a code that has been read.
#[derive(Debug, Default)]
pub(super) struct PartialCode {
    bytes: u32,
    lacking: usize,
}
