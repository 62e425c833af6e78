//! `inet`, `cidr`, `macaddr` and `macaddr8`.
//!
//! An address is kept as its family (4 or 6), its network without the bits of hosts, the length of
//! that, and the address itself: so bytes order as PostgreSQL orders addresses.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::{Simple, damaged, wrong};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::watchdog::Reported as _;

/// PostgreSQL's numbers of the families on the wire.
const WIRE_V4: u8 = 2;
const WIRE_V6: u8 = 3;

/// An address and how many of its bits name the network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// 4 or 16 bytes.
    pub bytes: Vec<u8>,
    /// `masklen`
    pub bits: u8,
}

impl Address {
    /// The most bits that its network can have.
    pub fn bits_max(&self) -> u8 {
        if self.bytes.len() == 4 { 32 } else { 128 }
    }

    /// 4 or 6.
    pub fn family(&self) -> u8 {
        if self.bytes.len() == 4 { 4 } else { 6 }
    }

    /// The mask of its network.
    pub fn mask(&self) -> Vec<u8> {
        let byte = |i: usize| {
            let left = usize::from(self.bits).saturating_sub(i * 8).min(8);
            0xFFu8.checked_shl(8 - left as u32).unwrap_or(0)
        };
        (0..self.bytes.len()).map(byte).collect()
    }

    /// A copy of the address with other bytes.
    #[must_use]
    pub fn with(&self, bytes: impl Iterator<Item = u8>) -> Self {
        Self { bytes: bytes.collect(), bits: self.bits }
    }

    /// The address's network.
    #[must_use]
    pub fn network(&self) -> Self {
        self.with(self.bytes.iter().zip(self.mask()).map(|(byte, mask)| byte & mask))
    }

    /// Whether another address, with its network, is in this one's.
    pub fn contains(&self, other: &Self) -> bool {
        let inside = Self { bits: self.bits, ..other.clone() };
        self.family() == other.family()
            && self.bits <= other.bits
            && inside.network() == self.network()
    }

    /// Encodes the address for rows and keys.
    pub fn to_bytes(&self) -> Vec<u8> {
        let network = self.network().bytes;
        let mut out = vec![self.family()];
        out.extend_from_slice(&network);
        out.push(self.bits);
        out.extend_from_slice(&self.bytes);
        out
    }

    /// Decodes a stored address.
    ///
    /// # Errors
    /// `XX001`
    pub fn from_bytes(bytes: &[u8]) -> SqlResult<Self> {
        let length = match bytes.first() {
            Some(4) => 4,
            Some(6) => 16,
            _ => return Err(damaged(Simple::Inet)),
        };
        match bytes.get(length + 1..) {
            Some([bits, address @ ..]) if address.len() == length => {
                Ok(Self { bytes: address.to_vec(), bits: *bits })
            }
            _ => Err(damaged(Simple::Inet)),
        }
    }

    /// The address without its network.
    pub fn host(&self) -> String {
        if let Ok(bytes) = <[u8; 4]>::try_from(self.bytes.as_slice()) {
            return Ipv4Addr::from(bytes).to_string();
        }
        let bytes = <[u8; 16]>::try_from(self.bytes.as_slice()).unwrap_or_default();
        if bytes[..12] == [0; 12] && bytes[12..14] != [0, 0] {
            return format!("::{}.{}.{}.{}", bytes[12], bytes[13], bytes[14], bytes[15]);
        }
        Ipv6Addr::from(bytes).to_string()
    }

    /// The address with the length of its network, which `inet` leaves out if it covers the whole
    /// address.
    pub fn text(&self, always: bool) -> String {
        match always || self.bits != self.bits_max() {
            true => format!("{}/{}", self.host(), self.bits),
            false => self.host(),
        }
    }
}

/// Up to four numbers between dots.
fn octets(text: &str) -> Option<Vec<u8>> {
    let octet = |part: &str| {
        let digits = (1..=3).contains(&part.len()) && part.bytes().all(|b| b.is_ascii_digit());
        digits.then(|| part.parse().ok()).flatten()
    };
    let octets: Vec<u8> = text.split('.').map(octet).collect::<Option<_>>()?;
    (octets.len() <= 4).then_some(octets)
}

fn address(text: &str, is_cidr: bool) -> Option<Address> {
    let (host, bits) = match text.split_once('/') {
        Some((host, bits)) => {
            let digits = (1..=3).contains(&bits.len()) && bits.bytes().all(|b| b.is_ascii_digit());
            (host, Some(bits.parse::<u8>().ok().filter(|_| digits)?))
        }
        None => (text, None),
    };
    let address = if host.contains(':') {
        let bytes = host.parse::<Ipv6Addr>().ok()?.octets().to_vec();
        Address { bytes, bits: bits.unwrap_or(128) }
    } else {
        let mut bytes = octets(host)?;
        let given = bytes.len() as u8 * 8;
        if given < 32 && !is_cidr && bits.is_none_or(|bits| bits / 8 > given / 8) {
            return None;
        }
        // In classful addressing the first octet determines the prefix length.
        let class = match bytes[0] {
            240.. => 32,
            224.. => 8,
            192.. => 24,
            128.. => 16,
            _ => 8,
        };
        let class = if given == 32 { 32 } else { given.max(class) };
        bytes.resize(4, 0);
        Address { bytes, bits: bits.unwrap_or(class) }
    };
    (address.bits <= address.bits_max()).then_some(address)
}

pub(super) fn parse_inet(text: &str) -> SqlResult<Vec<u8>> {
    let address = address(text.trim(), false).ok_or_else(|| wrong(Simple::Inet, text))?;
    Ok(address.to_bytes())
}

pub(super) fn parse_cidr(text: &str) -> SqlResult<Vec<u8>> {
    let address = address(text.trim(), true).ok_or_else(|| wrong(Simple::Cidr, text))?;
    if address.network() != address {
        let message = format!("invalid cidr value: \"{text}\"");
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
            .with_detail("Value has bits set to right of mask."));
    }
    Ok(address.to_bytes())
}

pub(super) fn write_inet(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(Address::from_bytes(bytes)?.text(false).as_bytes());
    Ok(())
}

pub(super) fn write_cidr(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(Address::from_bytes(bytes)?.text(true).as_bytes());
    Ok(())
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    let [family, bits, _, length, address @ ..] = bytes else { return None };
    let wanted = match *family {
        WIRE_V4 => 4,
        WIRE_V6 => 16,
        _ => return None,
    };
    let address = Address { bytes: address.to_vec(), bits: *bits };
    let whole = address.bytes.len() == wanted && usize::from(*length) == wanted;
    (whole && address.bits <= address.bits_max()).then(|| address.to_bytes())
}

pub(super) fn receive_cidr(bytes: &[u8]) -> Option<Vec<u8>> {
    let value = receive(bytes)?;
    let address = Address::from_bytes(&value).ok()?;
    (address.network() == address).then_some(value)
}

fn send(bytes: &[u8], is_cidr: bool, out: &mut Vec<u8>) -> SqlResult<()> {
    let address = Address::from_bytes(bytes)?;
    let family = if address.family() == 4 { WIRE_V4 } else { WIRE_V6 };
    out.extend_from_slice(&[family, address.bits, u8::from(is_cidr), address.bytes.len() as u8]);
    out.extend_from_slice(&address.bytes);
    Ok(())
}

pub(super) fn send_inet(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    send(bytes, false, out)
}

pub(super) fn send_cidr(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    send(bytes, true, out)
}

/// The bytes of `08:00:2b:01:02:03` in any of the ways it is written.
fn mac(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let separator = text.chars().find(|c| !c.is_ascii_hexdigit());
    if separator.is_some_and(|c| !matches!(c, ':' | '-' | '.')) {
        return None;
    }
    let parts: Vec<&str> = match separator {
        Some(separator) => text.split(separator).reported().collect(),
        None => vec![text],
    };
    let width = parts.first()?.len();
    let digits = parts.concat();
    let even = parts.iter().all(|part| part.len() == width) && digits.len() % 2 == 0;
    if !even || !digits.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).ok();
    (0..digits.len()).step_by(2).map(byte).collect()
}

pub(super) fn parse_mac(text: &str) -> SqlResult<Vec<u8>> {
    let bytes = mac(text).filter(|mac| mac.len() == 6 && has_usual_groups(text));
    bytes.ok_or_else(|| wrong(Simple::MacAddr, text))
}

/// Whether the digits of a `macaddr` are grouped in one of the ways that PostgreSQL reads.
fn has_usual_groups(text: &str) -> bool {
    let counts = [':', '-', '.'].map(|separator| text.matches(separator).count());
    matches!(counts, [0 | 1 | 5, 0, 0] | [0, 1 | 2 | 5, 0] | [0, 0, 2])
}

/// The digits of a `macaddr` that is grouped in another way.
pub fn ungrouped_mac(text: &str) -> Option<String> {
    mac(text).filter(|_| !has_usual_groups(text)).map(|_| text.replace([':', '-', '.'], ""))
}

/// The longer form of an address.
pub fn longer_mac(mac: &[u8]) -> Vec<u8> {
    [&mac[..3], &[0xFF, 0xFE], &mac[3..]].concat()
}

pub(super) fn parse_mac8(text: &str) -> SqlResult<Vec<u8>> {
    match mac(text) {
        Some(mac) if mac.len() == 6 => Ok(longer_mac(&mac)),
        Some(mac) if mac.len() == 8 => Ok(mac),
        _ => Err(wrong(Simple::MacAddr8, text)),
    }
}

pub(super) fn write_mac(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let bytes: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    out.extend_from_slice(bytes.join(":").as_bytes());
    Ok(())
}
