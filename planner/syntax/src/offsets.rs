//! Places in a text as offsets.
//!
//! sqlparser gives a token a line and a column, and finding these in the text takes as long as the
//! text is. So [`crate::tokens::tokenize`] converts all places in one pass: afterwards the `line`
//! of a place is its byte and the `column` is its character, both counted from 1.

use std::str::Chars;

use sqlparser::tokenizer::Location;

/// Converts places in ascending order.
pub struct Offsets<'a> {
    rest: Chars<'a>,
    place: Location,
    offsets: Location,
}

impl<'a> Offsets<'a> {
    /// A converter for the places in a text.
    pub fn of(text: &'a str) -> Self {
        let start = Location { line: 1, column: 1 };
        Self { rest: text.chars(), place: start, offsets: start }
    }

    /// The offsets of a line and column.
    pub fn at(&mut self, place: Location) -> Location {
        while self.place < place
            && let Some(next) = self.rest.next()
        {
            self.place = match next {
                '\n' => Location { line: self.place.line + 1, column: 1 },
                _ => Location { column: self.place.column + 1, ..self.place },
            };
            self.offsets.line += next.len_utf8() as u64;
            self.offsets.column += 1;
        }
        self.offsets
    }
}

/// A converted place as a number of characters from the start, counted from 1.
pub fn position(place: Location) -> usize {
    usize::try_from(place.column).unwrap_or(1)
}

/// A converted position as a byte offset, counted from 0.
pub fn byte_at(place: Location) -> usize {
    usize::try_from(place.line.saturating_sub(1)).unwrap_or(0)
}
