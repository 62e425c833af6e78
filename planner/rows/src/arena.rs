//! Keys and values that are cut from shared chunks, so that none needs an allocation of its own.

use bytes::{Bytes, BytesMut};
use quorate_types::error::SqlResult;

/// A chunk lives as long as any of its pieces, so it is small.
const CHUNK_BYTES: usize = 2 << 10;
/// A longer piece gets its own allocation.
const PIECE_BYTES_MAX: usize = CHUNK_BYTES / 4;
/// A longer piece is not copied out of the buffer in which it was built.
const SCRATCH_BYTES_MAX: usize = 4 << 10;

/// The chunk that is being filled. It is used again if all its pieces are dropped when it is full.
#[derive(Debug, Default)]
pub struct Arena {
    chunk: BytesMut,
    scratch: Vec<u8>,
    is_unshared: bool,
}

impl Arena {
    /// Gives each piece its own allocation, for a statement that may drop most of them. The few
    /// that it keeps would hold whole chunks, whose memory is not counted.
    pub(crate) fn stop_sharing(&mut self) {
        self.is_unshared = true;
    }

    /// A copy of some bytes.
    pub fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if self.is_unshared || bytes.len() > PIECE_BYTES_MAX {
            return Bytes::copy_from_slice(bytes);
        }
        if !self.chunk.try_reclaim(bytes.len()) {
            self.chunk = BytesMut::with_capacity(CHUNK_BYTES);
        }
        self.chunk.extend_from_slice(bytes);
        self.chunk.split().freeze()
    }

    /// The bytes that `write` appends to an empty buffer.
    pub fn build(&mut self, write: impl FnOnce(&mut Vec<u8>) -> SqlResult<()>) -> SqlResult<Bytes> {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        write(&mut scratch)?;
        if scratch.len() > SCRATCH_BYTES_MAX {
            return Ok(scratch.into());
        }
        let piece = self.copy(&scratch);
        self.scratch = scratch;
        Ok(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_keep_their_bytes_and_a_free_chunk_is_used_again() {
        let (mut arena, bytes) = (Arena::default(), |n: u8| vec![n; usize::from(n) * 20]);
        let build = |n| {
            arena.build(|out| {
                out.extend(bytes(n));
                Ok(())
            })
        };
        let pieces: Vec<Bytes> = (0..=u8::MAX).map(build).collect::<SqlResult<_>>().unwrap();
        assert!(pieces.iter().eq(&Vec::from_iter((0..=u8::MAX).map(bytes))));

        let mut arena = Arena::default();
        let places = Vec::from_iter((0..5).map(|_| arena.copy(&[1; PIECE_BYTES_MAX]).as_ptr()));
        assert_eq!(places[0], places[4]);
        assert!(!arena.copy(b"shared").is_unique());
        arena.stop_sharing();
        assert!(arena.copy(b"alone").is_unique());
    }
}
