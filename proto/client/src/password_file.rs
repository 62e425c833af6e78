//! libpq's password file, whose lines are `host:port:database:user:password`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::encryption::variable;

/// `PGPASSFILE`, or `~/.pgpass`.
pub(crate) fn usual_path() -> Option<PathBuf> {
    let in_home = || Some(Path::new(&variable("HOME")?).join(".pgpass"));
    variable("PGPASSFILE").map(PathBuf::from).or_else(in_home)
}

/// The fields of a line; `None` stands for `*`. A backslash escapes the next byte.
fn fields(line: &[u8]) -> Vec<Option<Vec<u8>>> {
    let mut all = vec![(Vec::new(), false)];
    let mut bytes = line.iter().copied();
    while let Some(byte) = bytes.next() {
        let last = all.len() - 1;
        match byte {
            b':' => all.push((Vec::new(), false)),
            b'\\' => {
                all[last].0.push(bytes.next().unwrap_or(byte));
                all[last].1 = true;
            }
            _ => all[last].0.push(byte),
        }
    }
    let field = |(text, is_escaped): (Vec<u8>, bool)| (is_escaped || text != b"*").then_some(text);
    all.into_iter().map(field).collect()
}

fn password_in(file: &[u8], wanted: [&str; 4]) -> Option<Vec<u8>> {
    let lines = file.split(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"#"));
    lines.map(|line| fields(line.strip_suffix(b"\r").unwrap_or(line))).find_map(|fields| {
        let password = fields.get(4)?.clone().unwrap_or_else(|| b"*".to_vec());
        let mut pairs = fields.iter().zip(wanted);
        pairs
            .all(|(field, wanted)| field.as_ref().is_none_or(|text| text == wanted.as_bytes()))
            .then_some(password)
    })
}

/// The password for a host, a port, a database and a user. As in libpq, a file that others can
/// read does not count.
pub(crate) fn find(path: &Path, wanted: [&str; 4]) -> Option<Vec<u8>> {
    let about = std::fs::metadata(path).ok()?;
    let is_private = about.is_file() && about.permissions().mode() & 0o077 == 0;
    password_in(&is_private.then(|| std::fs::read(path).ok())??, wanted)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_first_line_that_fits_counts() {
        let file =
            b"#h:1:d:u:no\nh:1:d\nh:2:*:u:port\r\n\\*:1:d:u:star\n*:*:d:u:a\\:b\\\\\n*:*:*:*:last";
        let found =
            |wanted| password_in(file, wanted).map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!(found(["h", "2", "x", "u"]).as_deref(), Some("port"));
        assert_eq!(found(["h", "1", "d", "u"]).as_deref(), Some(r"a:b\"));
        assert_eq!(found(["h", "1", "d", "v"]).as_deref(), Some("last"));
    }

    proptest! {
        #[test]
        fn any_password_comes_back_from_its_line(password in "[a:*\\\\é ]{0,8}") {
            let line = format!("h:*:d:u:{}", password.replace('\\', r"\\").replace(':', r"\:"));
            let found = password_in(line.as_bytes(), ["h", "1", "d", "u"]);
            prop_assert_eq!(found, Some(password.into_bytes()));
        }
    }
}
