//! Log lines for certificates that have expired, or soon will.

#![expect(clippy::disallowed_methods, reason = "TLS checks validity against the system's clock")]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::certs::{Certs, Validity};
use super::x509::date;

/// How often the folder and the dates are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const DAY_S: i64 = 86_400;
/// Warnings begin this long before a certificate expires.
const WARNING_S: i64 = 30 * DAY_S;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    NotYetValid,
    Valid,
    ExpiresSoon,
    Expired,
}

fn status(validity: &Validity, now: i64) -> Status {
    if now > validity.not_after {
        Status::Expired
    } else if now < validity.not_before {
        Status::NotYetValid
    } else if validity.not_after - now < WARNING_S {
        Status::ExpiresSoon
    } else {
        Status::Valid
    }
}

fn log(certs: &Certs, validity: &Validity, status: Status) {
    let path = certs.dir().join(format!("{}.crt", validity.name));
    let (path, from, until) = (path.display(), date(validity.not_before), date(validity.not_after));
    let advice = "renew it with `quorate cert create`";
    match status {
        Status::Valid => tracing::info!("the certificate {path} is valid until {until}"),
        Status::ExpiresSoon => tracing::warn!("the certificate {path} expires {until}: {advice}"),
        Status::Expired => tracing::error!("the certificate {path} expired {until}: {advice}"),
        Status::NotYetValid => {
            tracing::error!("the certificate {path} is not valid before {from}: check the clock");
        }
    }
}

/// Logs the status of each certificate at once, whenever it changes, and once a day. It also loads
/// renewed files without waiting for a connection. Runs until it is dropped.
pub async fn watch(certs: Arc<Certs>) {
    let mut logged = HashMap::new();
    loop {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        for validity in &certs.configs().validity {
            let status = status(validity, now);
            let entry = (status, validity.not_after, now / DAY_S);
            if logged.insert(validity.name.clone(), entry) != Some(entry) {
                log(&certs, validity, status);
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_begin_thirty_days_before_the_end() {
        let validity = Validity { name: "node".into(), not_before: 0, not_after: 100 * DAY_S };
        let on = |day: i64| status(&validity, day * DAY_S);
        use Status::{Expired, ExpiresSoon, NotYetValid, Valid};
        assert_eq!([-1, 70, 71, 101].map(on), [NotYetValid, Valid, ExpiresSoon, Expired]);
    }
}
