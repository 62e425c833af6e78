//! `unaccent`: a text without the marks on its Latin and Greek letters.

use quorate_types::error::{SqlError, SqlState};
use unicode_normalization::UnicodeNormalization;

use crate::cast::{of_string, string};
use crate::registry::Registry;

/// Characters that Unicode does not decompose, each followed by its spelling in ASCII.
const SPELLINGS: &str = "ßss ẞSS ÆAE æae ŒOE œoe ØO øo ĐD đd ÐD ðd ÞTH þth ŁL łl ĿL ŀl ĦH ħh ıi ĸq \
    ŊN ŋn ŦT ŧt ƀb ƁB ƇC ƈc ƉD ƊD ƐE ƑF ƒf ƓG ƗI ɨi ƘK ƙk ƚl ƝN ƤP ƥp ƬT ƭt ƮT ƲV ƳY ƴy ƵZ ƶz \
    ɓb ɖd ɗd ɛe ɲn ʉu ЁЕ ёе ‘' ’' ‚, ‛' ′' “\" ”\" „,, ‟\" «<< »>> ‹< ›> \
    ‐- ‑- ‒- –- —- ―- −- ×* ÷/ ⁄/ ©(C) ®(R) ±+/- ¡! ¿?";

pub(super) fn define(all: &mut Registry) {
    all.add(["unaccent(text) text", "unaccent(text, text) text"], |_, v| {
        if let [dictionary, _] = v
            && string(dictionary)?.rsplit('.').next() != Some("unaccent")
        {
            let message =
                format!("text search dictionary \"{}\" does not exist", string(dictionary)?);
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        let mut out = String::new();
        string(&v[v.len() - 1])?.chars().for_each(|c| push_plain(c, &mut out));
        Ok(of_string(out))
    });
}

fn is_accent(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{362}')
}

fn push_plain(c: char, out: &mut String) {
    if c.is_ascii() {
        return out.push(c);
    }
    quorate_types::watchdog::step();
    if let Some(spelling) = SPELLINGS.split(' ').find_map(|entry| entry.strip_prefix(c)) {
        return out.push_str(spelling);
    }
    let plain = String::from_iter(c.nfkd().filter(|part| !is_accent(*part)));
    match c {
        _ if is_accent(c) => {}
        // Letters with accents
        'À'..='ɏ' | 'Ά'..='ϔ' | 'Ḁ'..='ῼ' if c.is_alphabetic() => out.push_str(&plain),
        // Ligatures, Roman numerals, wide forms and some punctuation
        'ﬀ'..='ﬆ' | 'Ⅰ'..='ⅿ' | '！'..='～' | '․'..='…' | '№' => {
            out.push_str(&plain)
        }
        _ => out.push(c),
    }
}
