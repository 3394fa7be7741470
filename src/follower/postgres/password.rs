//! The password of a login. The password file is read each time, so a new password needs no restart.

use std::path::Path;

use super::address::{Address, Host};
use crate::error::{Error, Result};

/// Splits a line at the colons that no backslash escapes. Each field comes as it is written, and without its escapes.
fn split_fields(line: &[u8]) -> Vec<(&[u8], Vec<u8>)> {
    let mut fields = Vec::new();
    let mut start = 0;
    let mut value = Vec::new();
    let mut bytes = line.iter().enumerate();
    while let Some((index, &byte)) = bytes.next() {
        match byte {
            b'\\' => value.push(bytes.next().map_or(byte, |(_, escaped)| *escaped)),
            b':' => {
                fields.push((&line[start..index], std::mem::take(&mut value)));
                start = index + 1;
            }
            _ => value.push(byte),
        }
    }
    fields.push((&line[start..], value));
    fields
}

/// The password of the first line `HOST:PORT:DATABASE:USER:PASSWORD` that matches the login.
fn find_in_lines(contents: &[u8], login: [&str; 4]) -> Option<Vec<u8>> {
    let lines = contents.split(|byte| *byte == b'\n');
    lines
        .filter(|line| !line.starts_with(b"#"))
        .find_map(|line| {
            let mut fields = split_fields(line.strip_suffix(b"\r").unwrap_or(line)).into_iter();
            for wanted in login {
                let (written, value) = fields.next()?;
                if written != b"*" && value != wanted.as_bytes() {
                    return None;
                }
            }
            fields.next().map(|(_, password)| password)
        })
}

#[cfg(unix)]
fn is_shared(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;

    path.metadata()
        .is_ok_and(|metadata| metadata.permissions().mode() & 0o077 != 0)
}

#[cfg(not(unix))]
fn is_shared(_: &Path) -> bool {
    false
}

/// Finds the password for a host that has asked for one. Errors: `InvalidRequest`.
pub(super) fn find(address: &Address, host: &Host) -> Result<Vec<u8>> {
    if let Some(password) = &address.password {
        return Ok(password.clone().into_bytes());
    }
    if let Some(path) = address.password_file.as_ref().filter(|path| path.is_file()) {
        if is_shared(path) {
            return Err(Error::invalid(format!(
                "{host} asks for a password, and others have access to the password file: run chmod 600 {}",
                path.display()
            )));
        }
        let contents = std::fs::read(path).map_err(|error| {
            Error::invalid(format!("cannot read `{}`", path.display())).with_source(error)
        })?;
        let port = host.port.to_string();
        let login = [&*host.name, &*port, &*address.database, &*address.user];
        if let Some(password) = find_in_lines(&contents, login).filter(|found| !found.is_empty()) {
            return Ok(password);
        }
    }
    Err(Error::invalid(format!(
        "{host} asks for a password: put it in the URL, in PGPASSWORD or in the password file"
    )))
}
