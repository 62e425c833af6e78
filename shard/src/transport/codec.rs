//! The frames of a connection: a length of four bytes, then a message. An empty frame is a *ping*
//! or its answer, and carries no message.

use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{BufMut as _, Bytes, BytesMut};
use prost::Message;
use quorate_proto::client::MESSAGE_BYTES_MAX;
use tokio::sync::Notify;
use tokio_util::codec::{Decoder, LengthDelimitedCodec};

/// The size of the buffers that a connection keeps. A larger frame gets one of its own.
pub(super) const BUFFER_BYTES: usize = 64 << 10;

/// Appends the frame of a message.
pub(super) fn encode(message: &impl Message, buffer: &mut BytesMut) -> io::Result<()> {
    let bytes = message.encoded_len();
    let length = u32::try_from(bytes).ok().filter(|_| bytes <= MESSAGE_BYTES_MAX);
    let length = length.ok_or_else(|| io::Error::other(format!("a message of {bytes} bytes")))?;
    buffer.reserve(size_of::<u32>() + bytes);
    buffer.put_u32(length);
    message.encode_raw(buffer);
    Ok(())
}

/// What the reader of a connection tells its keepalive.
#[derive(Default)]
pub(super) struct Arrivals {
    any: AtomicBool,
    /// An empty frame has been read.
    pub ping: Notify,
}

impl Arrivals {
    /// Whether any byte has been read since the last call.
    pub fn take(&self) -> bool {
        self.any.swap(false, Ordering::Relaxed)
    }
}

/// Decodes the messages of a connection.
pub(super) struct Messages<M> {
    frames: LengthDelimitedCodec,
    arrivals: Arc<Arrivals>,
    kind: PhantomData<fn() -> M>,
}

impl<M> Messages<M> {
    pub fn new(arrivals: Arc<Arrivals>) -> Self {
        let frames =
            LengthDelimitedCodec::builder().max_frame_length(MESSAGE_BYTES_MAX).new_codec();
        Self { frames, arrivals, kind: PhantomData }
    }
}

impl<M: Message + Default> Decoder for Messages<M> {
    type Item = M;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<M>> {
        self.arrivals.any.store(true, Ordering::Relaxed);
        while let Some(frame) = self.frames.decode(buffer)? {
            // A message's keys and values point into its bytes, and may be kept for long. So no
            // message shares the connection's buffer.
            let bytes = match frame.len() {
                0 => {
                    self.arrivals.ping.notify_one();
                    continue;
                }
                1..=BUFFER_BYTES => Bytes::copy_from_slice(&frame),
                _ => {
                    *buffer = BytesMut::from(&buffer[..]);
                    frame.freeze()
                }
            };
            return M::decode(bytes).map(Some).map_err(io::Error::other);
        }
        if buffer.is_empty() {
            buffer.reserve(BUFFER_BYTES);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb;
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    fn decode_in_pieces(mut bytes: &[u8], rng: &mut StdRng) -> io::Result<Vec<pb::KeyValue>> {
        let mut decoder = Messages::new(Arc::default());
        let mut buffer = BytesMut::new();
        let mut messages = Vec::new();
        while !bytes.is_empty() {
            let most = bytes.len().min(1 << rng.random_range(0..18));
            let (piece, rest) = bytes.split_at(rng.random_range(1..=most));
            buffer.extend_from_slice(piece);
            bytes = rest;
            while let Some(message) = decoder.decode(&mut buffer)? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn messages_survive_any_cuts_and_damage_causes_no_panic() {
        for seed in 0..100 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut bytes = BytesMut::new();
            let mut messages = Vec::new();
            for number in 0..10_u8 {
                let length = (1_usize << rng.random_range(0..18)) - 1;
                let value = vec![number; length].into();
                let message = pb::KeyValue { key: Bytes::new(), value };
                encode(&message, &mut bytes).unwrap();
                messages.extend((length > 0).then_some(message));
            }
            assert!(decode_in_pieces(&bytes, &mut rng).unwrap() == messages, "seed {seed}");
            bytes[rng.random_range(0..12_usize)] = rng.random::<u8>();
            drop(decode_in_pieces(&bytes, &mut rng));
        }
    }

    #[test]
    fn a_message_above_the_limit_is_neither_sent_nor_awaited() {
        let value = vec![0; MESSAGE_BYTES_MAX].into();
        let mut buffer = BytesMut::new();
        encode(&pb::KeyValue { key: Bytes::new(), value }, &mut buffer).unwrap_err();
        assert!(buffer.is_empty());
        buffer.put_u32(u32::try_from(MESSAGE_BYTES_MAX + 1).unwrap());
        Messages::<pb::KeyValue>::new(Arc::default()).decode(&mut buffer).unwrap_err();
    }
}
