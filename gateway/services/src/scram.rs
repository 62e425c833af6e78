//! The server's side of SCRAM-SHA-256 (RFC 5802 and 7677): the client proves that it knows the
//! password without sending it, and the server proves that it has the verifier.
//!
//! An unknown role, or one without a password, goes through the same exchange and fails at the end,
//! so that role names cannot be discovered.

use std::num::NonZeroU32;
use std::sync::LazyLock;

use base64::engine::general_purpose::{GeneralPurpose, PAD};
use base64::{Engine as _, alphabet};
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::saslprep;
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, hmac, pbkdf2};

/// The mechanism with channel binding, which is offered first.
pub const BOUND: &str = "SCRAM-SHA-256-PLUS";
/// The mechanism without channel binding.
pub const PLAIN: &str = "SCRAM-SHA-256";
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("it is not zero");
/// A verifier from a client is tested against the empty password only up to this cost.
const ITERATIONS_TESTED_MAX: u32 = 1 << 16;
const SALT_BYTES: usize = 16;
const NONCE_BYTES: usize = 18;

/// The stored verifier of a password.
struct Proof {
    iterations: NonZeroU32,
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

/// Padded base64. Like PostgreSQL, it accepts input whose unused last bits are set.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

fn base64(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    BASE64.decode(digits).ok()
}

impl Proof {
    /// `SCRAM-SHA-256$4096:salt$stored:server`
    fn parse(text: &str) -> Option<Self> {
        let (iterations, rest) = text.strip_prefix("SCRAM-SHA-256$")?.split_once(':')?;
        let (salt, keys) = rest.split_once('$')?;
        let (stored, server) = keys.split_once(':')?;
        let (stored_key, server_key) = (from_base64(stored)?, from_base64(server)?);
        let right =
            [&stored_key, &server_key].iter().all(|key| key.len() == digest::SHA256_OUTPUT_LEN);
        let iterations = iterations.parse().ok()?;
        right.then_some(Self { iterations, salt: from_base64(salt)?, stored_key, server_key })
    }

    /// Derives the keys of a password (RFC 5802, section 3).
    fn derive(password: &str, salt: Vec<u8>, iterations: NonZeroU32) -> Self {
        let password = saslprep::prepare(password);
        let mut salted = [0; digest::SHA256_OUTPUT_LEN];
        let hash = pbkdf2::PBKDF2_HMAC_SHA256;
        pbkdf2::derive(hash, iterations, &salt, password.as_bytes(), &mut salted);
        let salted = hmac::Key::new(hmac::HMAC_SHA256, &salted);
        let client_key = hmac::sign(&salted, b"Client Key");
        let stored_key = digest::digest(&digest::SHA256, client_key.as_ref()).as_ref().to_vec();
        let server_key = hmac::sign(&salted, b"Server Key").as_ref().to_vec();
        Self { iterations, salt, stored_key, server_key }
    }

    /// A mock verifier that no password matches. For a given secret and name it is the same on
    /// every node.
    fn of_nobody(secret: &str, name: &str) -> Self {
        static OWN: LazyLock<[u8; NONCE_BYTES]> = LazyLock::new(|| {
            let mut nonce = [0; NONCE_BYTES];
            SystemRandom::new().fill(&mut nonce).expect("the system gives random numbers");
            nonce
        });
        let secret = if secret.is_empty() { &OWN[..] } else { secret.as_bytes() };
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let salt = hmac::sign(&secret, name.as_bytes()).as_ref()[..SALT_BYTES].to_vec();
        let key = hmac::sign(&secret, &salt).as_ref().to_vec();
        Self { iterations: ITERATIONS, salt, stored_key: key.clone(), server_key: key }
    }
}

/// The verifier of a password, in PostgreSQL's format. An existing verifier is returned unchanged.
///
/// # Errors
/// `0A000` for an MD5 hash.
pub fn proof_of(password: &str) -> Result<String, SqlError> {
    let md5 = password.strip_prefix("md5").filter(|rest| rest.len() == 32);
    if md5.is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        return Err(SqlError::unsupported("a password that is hashed by MD5")
            .with_hint("Set the password itself: it is kept as SCRAM-SHA-256."));
    }
    if Proof::parse(password).is_some() {
        return Ok(password.to_owned());
    }
    let mut salt = vec![0; SALT_BYTES];
    SystemRandom::new().fill(&mut salt).map_err(|_| SqlError::internal("no random numbers"))?;
    let Proof { iterations, salt, stored_key, server_key } =
        Proof::derive(password, salt, ITERATIONS);
    let [salt, stored_key, server_key] = [salt, stored_key, server_key].map(|part| base64(&part));
    Ok(format!("SCRAM-SHA-256${iterations}:{salt}${stored_key}:{server_key}"))
}

/// Whether a password matches a verifier. Without one, the check fails after the usual time.
pub fn verifies(kept: Option<&str>, password: &str) -> bool {
    let kept = kept.and_then(Proof::parse).unwrap_or_else(|| Proof::of_nobody("", ""));
    same(&Proof::derive(password, kept.salt, kept.iterations).stored_key, &kept.stored_key)
}

/// Whether a password is empty, or is the verifier of the empty password, which psql's `\password`
/// sends.
pub fn is_empty(password: &str) -> bool {
    let proof = Proof::parse(password);
    let proof = proof.filter(|proof| proof.iterations.get() <= ITERATIONS_TESTED_MAX);
    password.is_empty()
        || proof.is_some_and(|proof| {
            Proof::derive("", proof.salt, proof.iterations).stored_key == proof.stored_key
        })
}

/// The channel binding data: the hash of the server's certificate.
#[derive(Debug, Clone)]
pub struct Binding(pub Vec<u8>);

/// An exchange with one client.
pub struct Exchange {
    proof: Proof,
    is_somebody: bool,
    binding: Option<Binding>,
    uses_binding: bool,
    client_first: String,
    server_first: String,
    header: String,
    nonce: String,
}

/// Compares two byte strings in a time that does not reveal where they differ.
pub fn same(a: &[u8], b: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"only to compare");
    hmac::verify(&key, a, hmac::sign(&key, b).as_ref()).is_ok()
}

fn malformed() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "malformed SCRAM message")
}

fn attribute(part: Option<&str>, name: char) -> Result<&str, SqlError> {
    let value = part.and_then(|part| part.strip_prefix(name)?.strip_prefix('='));
    value.ok_or_else(malformed)
}

impl Exchange {
    /// Takes the client's first message; the server's answer is [`Exchange::challenge`]. Without
    /// the secret, a name that has no password is indistinguishable from one that has.
    ///
    /// # Errors
    /// `08P01`
    pub fn begin(
        (name, kept, secret): (&str, Option<&str>, &str),
        (mechanism, binding): (&str, Option<Binding>),
        message: &[u8],
    ) -> Result<Self, SqlError> {
        let text = std::str::from_utf8(message).map_err(|_| malformed())?;
        let bound = mechanism == BOUND;
        if !bound && mechanism != PLAIN || bound && binding.is_none() {
            let message = "the client selected a SASL mechanism that is not offered";
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        // gs2-header: flag "," [authzid] ","
        let mut parts = text.splitn(3, ',');
        let (flag, identity) = (parts.next(), parts.next().ok_or_else(malformed)?);
        let bare = parts.next().ok_or_else(malformed)?;
        let fits = match flag {
            Some("p=tls-server-end-point") => bound,
            Some("n") => !bound,
            // The client supports binding but believes it was not offered, which is an error if it
            // was.
            Some("y") => !bound && binding.is_none(),
            _ => false,
        };
        if !fits || !identity.is_empty() {
            return Err(malformed());
        }
        let mut parts = bare.split(',');
        attribute(parts.next(), 'n')?;
        let nonce = attribute(parts.next(), 'r')?;
        let plain = |byte: u8| byte.is_ascii_graphic() && byte != b',';
        if nonce.is_empty() || !nonce.bytes().all(plain) {
            return Err(malformed());
        }
        let mut random = [0; NONCE_BYTES];
        SystemRandom::new()
            .fill(&mut random)
            .map_err(|_| SqlError::internal("no random numbers"))?;
        let nonce = format!("{nonce}{}", base64(&random));
        let known = kept.and_then(Proof::parse);
        let is_somebody = known.is_some();
        let proof = known.unwrap_or_else(|| Proof::of_nobody(secret, name));
        let server_first = format!("r={nonce},s={},i={}", base64(&proof.salt), proof.iterations);
        Ok(Self {
            proof,
            is_somebody,
            binding,
            uses_binding: bound,
            client_first: bare.to_owned(),
            server_first,
            header: format!("{},,", flag.unwrap_or_default()),
            nonce,
        })
    }

    /// The server's first message.
    pub fn challenge(&self) -> &str {
        &self.server_first
    }

    /// Verifies the client's proof, and returns the server's signature if it is right.
    ///
    /// # Errors
    /// `08P01` for a malformed message.
    pub fn finish(&self, message: &[u8]) -> Result<Option<String>, SqlError> {
        let text = std::str::from_utf8(message).map_err(|_| malformed())?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or_else(malformed)?;
        let mut parts = without_proof.split(',');
        let channel = from_base64(attribute(parts.next(), 'c')?).ok_or_else(malformed)?;
        let nonce = attribute(parts.next(), 'r')?;
        let proof = from_base64(proof).filter(|proof| proof.len() == digest::SHA256_OUTPUT_LEN);
        let proof = proof.ok_or_else(malformed)?;
        let mut wanted = self.header.clone().into_bytes();
        if let (true, Some(Binding(hash))) = (self.uses_binding, &self.binding) {
            wanted.extend_from_slice(hash);
        }
        let whole = format!("{},{},{without_proof}", self.client_first, self.server_first);
        let sign =
            |key: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), whole.as_bytes());
        let signature = sign(&self.proof.stored_key);
        let key: Vec<u8> = proof.iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let hash = digest::digest(&digest::SHA256, &key);
        let right = same(hash.as_ref(), &self.proof.stored_key)
            & same(&channel, &wanted)
            & (nonce == self.nonce)
            & self.is_somebody;
        Ok(right.then(|| format!("v={}", base64(sign(&self.proof.server_key).as_ref()))))
    }
}

#[cfg(test)]
mod tests {
    use postgres_protocol::authentication::sasl::{ChannelBinding, ScramSha256};
    use postgres_protocol::password::scram_sha_256;

    use super::*;

    fn login(kept: Option<&str>, password: impl AsRef<[u8]>, bound: bool) -> Result<bool, String> {
        let hash = b"the hash of a certificate".to_vec();
        let binding = match bound {
            true => ChannelBinding::tls_server_end_point(hash.clone()),
            false => ChannelBinding::unsupported(),
        };
        let mut client = ScramSha256::new(password.as_ref(), binding);
        let mechanism = if bound { BOUND } else { PLAIN };
        let offer = (mechanism, bound.then_some(Binding(hash)));
        let exchange = Exchange::begin(("ann", kept, ""), offer, client.message());
        let exchange = exchange.map_err(|error| error.to_string())?;
        client.update(exchange.challenge().as_bytes()).map_err(|error| error.to_string())?;
        let done = exchange.finish(client.message()).map_err(|error| error.to_string())?;
        let Some(done) = done else { return Ok(false) };
        client.finish(done.as_bytes()).map_err(|error| error.to_string())?;
        Ok(true)
    }

    #[test]
    fn who_knows_the_password_is_let_in_and_nobody_else() {
        let kept = proof_of("sesame").expect("kept");
        assert!(!kept.contains("sesame"));
        for bound in [false, true] {
            assert_eq!(login(Some(&kept), "sesame", bound), Ok(true));
            assert_eq!(login(Some(&kept), "Sesame", bound), Ok(false));
            assert_eq!(login(None, "sesame", bound), Ok(false));
        }
        assert_eq!(proof_of(&kept).expect("a proof stays"), kept);
        assert!(proof_of(&format!("md5{}", "0".repeat(32))).is_err());
    }

    #[test]
    fn a_client_is_not_told_that_a_connection_cannot_be_bound() {
        let kept = proof_of("sesame").expect("kept");
        let offered = Some(Binding(vec![1]));
        // A man in the middle has removed the mechanism with binding.
        let first = b"y,,n=,r=abc";
        assert!(Exchange::begin(("ann", Some(&kept), ""), (PLAIN, offered), first).is_err());
        assert!(Exchange::begin(("ann", Some(&kept), ""), (PLAIN, None), first).is_ok());
        for wrong in [&b"n,,n=,r="[..], b"n,a=x,n=,r=abc", b"p=x,,n=,r=abc", b"", b"\xff"] {
            assert!(Exchange::begin(("ann", Some(&kept), ""), (PLAIN, None), wrong).is_err());
        }
    }

    #[test]
    fn passwords_that_libpq_does_not_normalize_are_stored_unchanged() {
        for password in ["pwᵃ", "\u{ad}", &"⅐".repeat(30)] {
            let kept = proof_of(password).expect("kept");
            let as_libpq = saslprep::equivalent_for_rfc_client(password.as_bytes());
            assert_eq!(login(Some(&kept), as_libpq.expect("they differ"), false), Ok(true));
            assert_eq!(login(Some(&kept), password, false), Ok(false));
        }
    }

    #[test]
    fn base64_is_one_line_and_its_decoder_skips_white_space() {
        assert_eq!(base64(&[0; 90]), "A".repeat(120));
        assert_eq!(from_base64("YW\nJ="), Some(b"ab".to_vec()));
        assert_eq!(from_base64("YWI"), None);
    }

    #[test]
    fn the_empty_password_is_recognized_in_a_verifier() {
        assert!(is_empty("") && is_empty(&scram_sha_256(b"")));
        assert!(!is_empty(" ") && !is_empty(&scram_sha_256(b" ")));
    }
}
