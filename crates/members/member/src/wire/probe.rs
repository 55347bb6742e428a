//! Probes and echoes, which show that a connection works from one daemon to the other. Since version 2.
//!
//! A probe takes the place of a packet. Its length has the highest bit set, and the bytes that follow are
//! padding. The other side answers on the same connection with one byte. It may also send that byte unasked,
//! while it is too busy to read.

/// The first version with probes.
pub const VERSION_PROBES: u16 = 2;
/// The answer to a probe.
pub const ECHO: [u8; 1] = [0];
/// The most padding of a probe, in bytes: more than a jumbo frame.
pub const PADDING_BYTES_MAX: u16 = 16_000;

const PROBE_BIT: u32 = 1 << 31;

/// A probe with `padding` bytes, at most [`PADDING_BYTES_MAX`], and with its length in front.
#[must_use]
pub fn probe(padding: u16) -> Vec<u8> {
    let mut message = (PROBE_BIT | u32::from(padding)).to_be_bytes().to_vec();
    message.resize(message.len() + usize::from(padding), 0);
    message
}

/// The bytes of padding that follow, if `length` begins a probe.
#[must_use]
pub fn padding_of(length: usize) -> Option<usize> {
    length.checked_sub(PROBE_BIT as usize)
}
