//! Removes the marks from Latin and Greek letters, and spells ligatures and symbols in ASCII. Most
//! results follow from Unicode's decompositions.

use std::collections::HashMap;
use std::sync::LazyLock;

use unicode_normalization::{UnicodeNormalization, is_nfc};

/// Letters with hooks, strokes and tails, small capitals and digraphs, which Unicode does not
/// decompose. Each word is a spelling in ASCII, followed by the characters that have it.
const LETTERS: &str = "\
    'nŉ AȺᴀ aᶏẚⱥ AAꜲ aaꜳ AEÆᴁ aeæ AOꜴ aoꜵ AUꜶ auꜷ AVꜸꜺ avꜹꜻ AYꜼ ayꜽ BƁƂɃʙᴃ bƀƃɓᵬᶀ \
    CƇȻᴄꞒ cƈȼɕꞓ DÐĐƉƊƋᴅᴆꝹ dðđƌȡɖɗᵭᶁᶑꝱꝺ dbȸ dzʣʥ EƐɆᴇ eɇɛᶒᶓⱸ FƑꜰꝻ fƒᵮᶂꝼ GƓǤɢʛꞠ gǥɠɡᶃꞡ \
    HĦʜⱧꞪ hħɦɧⱨ hvƕ IƖƗɪᵻ iıɨᶖ JɈᴊ jȷɉɟʝ KƘᴋⱩꝀꝂꝄꞢ kƙᶄⱪꝁꝃꝅꞣ LĿŁȽʟᴌⱠⱢꝆꝈ lŀłƚȴɫɬɭᶅⱡꝇꝉꝲ \
    LLỺ llỻ lsʪ lzʫ MᴍⱮ mɱᵯᶆꝳ NŊƝɴꞐꞤ nŋƞȵɲɳᵰᶇꝴꞑꞥ OØᴏꝊꝌ oøⱺꝋꝍ OEŒɶ oeœ OIƢ oiƣ OOꝎ \
    ooꝏ PƤᴘ℘ⱣꝐꝒꝔ pƥᵱᵽᶈꝑꝓꝕ QꝖꝘ qĸʠꝗꝙ qpȹ RɌʀⱤꝶꞦ rɍɼɽɾᵲᵳᶉꝵꞧ SⱾꜱꞨ sȿʂᵴᶊẜẝꞩ SSẞ ssß \
    TŦƬƮȾᴛꞆ tŧƫƭȶʈᵵⱦꝷꞇ THÞꝤꝦ thþᵺꝥꝧ tsʦ UɄᴜᵾ uʉᶙ ueᵫ VƲᴠỼꝞ vʋᶌỽⱱⱴꝟ VYꝠ vyꝡ WᴡⱲ wⱳ \
    xᶍℌ YƳɎʏỾ yƴɏỿ ZƵȤᴢⱫⱿ zƶȥɀʐʑᵶᶎⱬ";

/// The same for punctuation and signs.
const SIGNS: &str = "\
    !¡ \"ʺ“”‟″〝〞 'ʹʻʼʽˈ‘’‛′ ((⦅｟ (C)© (P)℗ (R)® ))⦆｠ *×⁎ +˖ +/-± ,‚、︑﹑､ ,,„ \
    -\u{ad}˗‐‑‒–—―−︱︲﹘ ->￫ .。︒｡ /÷∕ 0〇 :ː <˂‹〈︿ <-￩ <<«≪《︽ >˃›〉﹀ >>»≫》︾ ?¿ CE₠ Cr₢ \
    Fr.₣ L.₤ Pts₧ Rs₹ Rx℞ TL₺ [⁅〔〘〚︹﹝ \\∖ ]⁆〕〙〛︺﹞ ^˄ˆ `ˋ pH㏗ |∣ ||‖∥ ~˜";

static SPELLINGS: LazyLock<HashMap<char, &str>> = LazyLock::new(|| {
    let words = LETTERS.split(' ').chain(SIGNS.split(' '));
    let words = words.map(|word| word.split_at(word.bytes().take_while(u8::is_ascii).count()));
    words.flat_map(|(spelling, all)| all.chars().map(move |c| (c, spelling))).collect()
});

/// A text without its accents.
pub fn unaccented(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    text.chars().for_each(|c| push_plain(c, &mut plain));
    plain
}

/// Whether a character is a mark on the one before it, or around it.
fn is_accent(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{362}' | '\u{20dd}'..='\u{20e0}' | '\u{20e2}'..='\u{20e4}')
}

/// Whether a character is a Latin or Greek letter, other than a second code for another one.
fn is_letter(c: char) -> bool {
    matches!(u32::from(c), 0xC0..=0x24F | 0x386..=0x3CE | 0x1E00..=0x1E99 | 0x1EA0..=0x1FFC)
        && c.is_alphabetic()
        && is_nfc(c.encode_utf8(&mut [0; 4]))
}

/// Whether a character stands for others. Raised, lowered and circled ones keep their form.
fn is_abbreviation(c: char) -> bool {
    let code = u32::from(c);
    let is_punctuation = matches!(code, 0x2024..=0x2026 | 0x203C | 0x2044..=0x2049);
    let is_number = matches!(code, 0xBC..=0xBE | 0x2150..=0x2189);
    let is_like_letters = matches!(code, 0x2100..=0x211D | 0x2121 | 0x2124..=0x2128)
        || matches!(code, 0x212C..=0x214F | 0xFB00..=0xFB06);
    let is_label = matches!(code, 0x2474..=0x24B5 | 0x1_F100..=0x1_F129);
    let is_unit = matches!(code, 0x3371..=0x3377 | 0x337A..=0x3395 | 0x3399..=0x339E | 0x33A7)
        || matches!(code, 0x33A9..=0x33AE | 0x33B0..=0x33DF);
    let is_other_form = matches!(code, 0x2A74..=0x2A76 | 0xFE10..=0xFE30 | 0xFE35..=0xFE48)
        || matches!(code, 0xFE50..=0xFE6B | 0xFF01..=0xFF5E);
    is_punctuation || is_number || is_like_letters || is_label || is_unit || is_other_form
}

/// What is left of a character's decomposition, if that is plain.
fn decomposed(c: char) -> Option<String> {
    let is_plain: fn(char) -> bool = match c {
        'Ё' | 'ё' => char::is_alphabetic,
        _ if is_letter(c) => |part| part.is_ascii() || ('Α'..='ω').contains(&part),
        _ if is_abbreviation(c) => |part| part.is_ascii() || part == '°',
        _ => return None,
    };
    let parts = c.nfkd().filter(|part| !is_accent(*part));
    let parts = parts.map(|part| if matches!(part, '⁄' | '∕') { '/' } else { part });
    parts.map(|part| is_plain(part).then_some(part)).collect()
}

fn push_plain(c: char, out: &mut String) {
    if c.is_ascii() {
        return out.push(c);
    }
    crate::watchdog::step();
    if let Some(spelling) = SPELLINGS.get(&c) {
        out.push_str(spelling);
    } else if let Some(plain) = decomposed(c) {
        out.push_str(&plain);
    } else if !is_accent(c) {
        out.push(c);
    }
}
