//! The fields of an X.509 certificate that Quorate uses: identity, hosts, validity, and the hash
//! for channel binding.

use std::net::IpAddr;

use sha2::{Digest as _, Sha224, Sha256, Sha384, Sha512};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::signature_algorithm::SignatureAlgorithm;

/// The common name in the certificates of nodes.
pub const NODE: &str = "node";

/// The holder of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Identity {
    /// A node: the common name is [`NODE`], and the certificate is valid for a server.
    Node,
    /// The user with this name.
    User(String),
}

/// A parsed certificate. Parsing does not verify its signature.
#[derive(Debug, Clone)]
pub struct Certificate {
    /// The subject's common name, if it has exactly one.
    pub name: Option<String>,
    /// The DNS names and IP addresses among its subject alternative names.
    pub hosts: Vec<String>,
    /// Whether its extended key usage, if it has one, includes server authentication.
    pub may_serve: bool,
    /// The start of its validity, in seconds since 1970.
    pub not_before: i64,
    /// The end of its validity, in seconds since 1970.
    pub not_after: i64,
    subject: Vec<u8>,
    issuer: Vec<u8>,
}

impl Certificate {
    /// Parses DER; `None` if it is not a certificate.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let mut names = parsed.subject().iter_common_name();
        let name = names.next().and_then(|name| name.as_str().ok()).map(str::to_owned);
        let usage = parsed.extended_key_usage();
        Some(Self {
            name: name.filter(|_| names.next().is_none()),
            hosts: hosts(&parsed),
            may_serve: usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth)),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
        })
    }

    /// The holder. The name alone does not make a node: a user can be called `node`, too.
    pub fn identity(&self) -> Option<Identity> {
        let name = self.name.clone()?;
        let is_node = name == NODE && self.may_serve && !self.hosts.is_empty();
        Some(if is_node { Identity::Node } else { Identity::User(name) })
    }

    /// Whether it names the subject of `authority` as its issuer.
    pub fn names_as_issuer(&self, authority: &Self) -> bool {
        self.issuer == authority.subject
    }
}

fn hosts(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(host).collect()
}

/// A time in seconds since 1970, as text for the log.
pub(super) fn date(seconds: i64) -> String {
    let time = x509_parser::time::ASN1Time::from_timestamp(seconds);
    time.map_or_else(|_| seconds.to_string(), |time| time.to_string())
}

/// The `tls-server-end-point` data of a server's certificate (RFC 5929, section 4.1): its hash by
/// the function of its signature, with SHA-256 in the place of MD5 and SHA-1. `None` if the
/// signature names no such function (Ed25519): channel binding is not defined then.
pub fn channel_binding(der: &[u8]) -> Option<Vec<u8>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
    let signature = &parsed.signature_algorithm;
    let oid = match SignatureAlgorithm::try_from(signature).ok()? {
        SignatureAlgorithm::RSASSA_PSS(params) => params.hash_algorithm_oid().to_id_string(),
        _ => signature.algorithm.to_id_string(),
    };
    // Each arm has the object identifiers of the hash itself, with RSA, and with ECDSA.
    Some(match oid.as_str() {
        // MD5 with RSA, and SHA-1
        "1.2.840.113549.1.1.4" | "1.3.14.3.2.26" | "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => {
            Sha256::digest(der).to_vec()
        }
        "2.16.840.1.101.3.4.2.4" | "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => {
            Sha224::digest(der).to_vec()
        }
        "2.16.840.1.101.3.4.2.1" | "1.2.840.113549.1.1.11" | "1.2.840.10045.4.3.2" => {
            Sha256::digest(der).to_vec()
        }
        "2.16.840.1.101.3.4.2.2" | "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => {
            Sha384::digest(der).to_vec()
        }
        "2.16.840.1.101.3.4.2.3" | "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => {
            Sha512::digest(der).to_vec()
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    #[test]
    fn channel_binding_uses_the_hash_of_the_signature() {
        let der = |pem: &[u8]| CertificateDer::from_pem_slice(pem).expect("a certificate");
        let pss = der(include_bytes!("testdata/rsa_pss_sha384.crt"));
        assert_eq!(channel_binding(&pss), Some(Sha384::digest(&pss).to_vec()));
        let ecdsa = der(include_bytes!("testdata/ecdsa_sha224.crt"));
        assert_eq!(channel_binding(&ecdsa), Some(Sha224::digest(&ecdsa).to_vec()));
        assert_eq!(channel_binding(&der(include_bytes!("testdata/ed25519.crt"))), None);
    }
}
