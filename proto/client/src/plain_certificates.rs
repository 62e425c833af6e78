//! The certificates of servers that libpq accepts and `rustls` refuses: those of version 1, those
//! of an authority that serves itself, and those that name their host only in the common name.
//! PostgreSQL's manual shows how to make all three.

use rustls::DigitallySignedStruct;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

/// The most authorities between a server and a trusted one.
const BETWEEN_MAX: u32 = 6;

fn parsed<'d>(der: &'d CertificateDer<'_>) -> Option<X509Certificate<'d>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Whether `rustls` refuses a certificate for its form alone.
pub(crate) fn is_plain(der: &CertificateDer<'_>) -> bool {
    parsed(der).is_some_and(|of| of.version() == X509Version::V1 || of.is_ca())
}

/// Whether a certificate is valid now, may be used for servers, and has no limit that we ignore.
fn is_usable(certificate: &X509Certificate<'_>, now: ASN1Time) -> bool {
    certificate.validity().is_valid_at(now)
        && certificate.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::ExtendedKeyUsage(usage) => usage.server_auth,
            ParsedExtension::NameConstraints(_) => false,
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_) => true,
            _ => !extension.critical,
        })
}

/// Whether an authority has signed a certificate, below which so many other authorities stand.
fn has_signed(authority: &X509Certificate<'_>, signed: &X509Certificate<'_>, below: u32) -> bool {
    let limit =
        authority.basic_constraints().ok().flatten().and_then(|of| of.value.path_len_constraint);
    let is_weak =
        [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&signed.signature_algorithm.algorithm);
    authority.subject().as_raw() == signed.issuer().as_raw()
        && limit.is_none_or(|limit| below <= limit)
        && authority.key_usage().is_ok_and(|of| of.is_none_or(|usage| usage.value.key_cert_sign()))
        && !is_weak
        && signed.verify_signature(Some(authority.public_key())).is_ok()
}

/// Whether a server's certificate is a trusted one, or is signed by one through some others.
pub(crate) fn is_trusted(
    (server, between): (&CertificateDer<'_>, &[CertificateDer<'_>]),
    roots: &[CertificateDer<'_>],
    now: UnixTime,
) -> bool {
    let Ok(now) = ASN1Time::from_timestamp(now.as_secs().cast_signed()) else { return false };
    let usable = |der| parsed(der).filter(|certificate| is_usable(certificate, now));
    let Some(mut signed) = usable(server) else { return false };
    if roots.iter().any(|root| root.as_ref() == server.as_ref()) {
        return true;
    }
    let may_sign = |root: &X509Certificate<'_>| root.is_ca() || root.version() == X509Version::V1;
    let roots = Vec::from_iter(
        roots.iter().filter_map(parsed).filter(|root| is_usable(root, now) && may_sign(root)),
    );
    for below in 0..=BETWEEN_MAX {
        if roots.iter().any(|root| has_signed(root, &signed, below)) {
            return true;
        }
        let mut authorities =
            between.iter().filter_map(parsed).filter(|of| is_usable(of, now) && of.is_ca());
        match authorities.find(|authority| has_signed(authority, &signed, below)) {
            Some(authority) => signed = authority,
            None => break,
        }
    }
    false
}

/// Whether a certificate names a host. The common name counts if it has no alternative names.
pub(crate) fn names_host(der: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
    let Some(certificate) = quorate_proto::tls::x509::Certificate::parse(der) else { return false };
    let is_address = matches!(host, ServerName::IpAddress(_));
    let host = host.to_str();
    let fits = |name: &String| match name.strip_prefix("*.").filter(|_| !is_address) {
        Some(domain) => {
            host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        None => name.eq_ignore_ascii_case(&host),
    };
    match &certificate.hosts[..] {
        [] => certificate.name.iter().any(fits),
        hosts => hosts.iter().any(fits),
    }
}

/// The public key of a certificate of version 1, as `SubjectPublicKeyInfo`.
pub(crate) fn key_of_version_1<'d>(der: &'d CertificateDer<'_>) -> Option<&'d [u8]> {
    parsed(der)
        .filter(|of| of.version() == X509Version::V1)
        .map(|of| of.tbs_certificate.subject_pki.raw)
}

/// Whether the holder of a certificate has signed a message of TLS 1.2.
pub(crate) fn has_signed_message(
    der: &CertificateDer<'_>,
    (message, signed): (&[u8], &DigitallySignedStruct),
    algorithms: &WebPkiSupportedAlgorithms,
) -> bool {
    let Some(certificate) = parsed(der) else { return false };
    let key = &certificate.public_key().subject_public_key.data;
    let of_scheme = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
    let mut candidates = of_scheme.flat_map(|(_, all)| *all);
    candidates.any(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    #[test]
    fn only_an_authority_vouches_for_a_plain_certificate() {
        // Two authorities of one name, a server that the first signed, and what the server signed.
        let all = CertificateDer::pem_slice_iter(include_bytes!("plain_certificates.pem"));
        let [root, other, server, forged] = Vec::from_iter(all.flatten()).try_into().unwrap();
        let year =
            |year: u64| UnixTime::since_unix_epoch(Duration::from_hours((year - 1970) * 8766));
        let trusts = |roots: &CertificateDer<'_>, server, at| {
            is_trusted((server, &[]), std::slice::from_ref(roots), year(at))
        };
        assert!(is_plain(&root) && is_plain(&server));
        assert!(trusts(&root, &server, 2050) && trusts(&root, &root, 2050));
        assert!(!trusts(&other, &server, 2050) && !trusts(&other, &root, 2050));
        assert!(!trusts(&root, &server, 2200));
        assert!(!is_trusted((&forged, std::slice::from_ref(&server)), &[root], year(2050)));
        let names = |der, host: &'static str| names_host(der, &host.try_into().unwrap());
        assert!(names(&server, "LocalHost") && !names(&server, "127.0.0.1"));
        assert!(names(&forged, "db.example") && !names(&forged, "a.db.example"));
    }
}
