//! Removes the marks from Latin and Greek letters.

use unicode_normalization::UnicodeNormalization;

/// Characters that Unicode does not decompose, each followed by its spelling in ASCII.
const SPELLINGS: &str = "ßss ẞSS ÆAE æae ŒOE œoe ØO øo ĐD đd ÐD ðd ÞTH þth ŁL łl ĿL ŀl ĦH ħh ıi ĸq \
    ŊN ŋn ŦT ŧt ƀb ƁB ƇC ƈc ƉD ƊD ƐE ƑF ƒf ƓG ƗI ɨi ƘK ƙk ƚl ƝN ƤP ƥp ƬT ƭt ƮT ƲV ƳY ƴy ƵZ ƶz \
    ɓb ɖd ɗd ɛe ɲn ʉu ЁЕ ёе ‘' ’' ‚, ‛' ′' “\" ”\" „,, ‟\" «<< »>> ‹< ›> \
    ‐- ‑- ‒- –- —- ―- −- ×* ÷/ ⁄/ ©(C) ®(R) ±+/- ¡! ¿?";

/// A text without its accents.
pub fn unaccented(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    text.chars().for_each(|c| push_plain(c, &mut plain));
    plain
}

fn is_accent(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{362}')
}

fn push_plain(c: char, out: &mut String) {
    if c.is_ascii() {
        return out.push(c);
    }
    crate::watchdog::step();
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
