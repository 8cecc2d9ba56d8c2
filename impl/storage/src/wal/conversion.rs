//! Encrypts a closed log, by replacing one file at a time. Every record keeps its position.

use std::io;
use std::sync::Arc;

use super::encrypted::encrypt_group;
use super::error::{Damage, OpenError};
use super::files::{self, IDENTITY_NAME, open_io};
use super::record::Kind;
use super::{BLOCK, Lsn, Options, recovery};
use crate::disk::{Disk, with_key};
use crate::encryption::Key;

/// Encrypts the log on `plain`, a disk without a key. The log must have been opened since its last
/// write, so that it has no torn end. If a crash interrupts this call, the log cannot be opened
/// until the call has been repeated.
///
/// # Errors
/// When the log is damaged, or the disk fails.
pub fn encrypt_log(plain: &Arc<dyn Disk>, options: Options, key: &Key) -> Result<(), OpenError> {
    let keyed = &with_key(Arc::clone(plain), Some(key));
    let names = plain.list().map_err(|error| open_io("list", "the directory", error))?;
    let numbers = match recovery::check_files(plain, &options, &names) {
        Err(OpenError::Version { .. }) => recovery::check_files(keyed, &options, &names),
        numbers => numbers,
    }?;
    for name in &names {
        let is_trimmed = files::segment_number(name).is_some_and(|it| it < *numbers.start());
        if is_trimmed || files::is_unfinished(name) {
            plain.remove(name).map_err(|error| open_io("remove", name, error))?;
        }
    }
    files::begin_with(keyed, &options, *numbers.start())
        .map_err(|(action, error)| open_io(action, IDENTITY_NAME, error))?;
    for number in numbers {
        let mut bytes = match recovery::load(plain, &options, number) {
            // This segment is already encrypted.
            Err(OpenError::Version { .. }) => continue,
            bytes => bytes?,
        };
        encrypt_segment(key, &options, number, &mut bytes)?;
        let name = files::unfinished_name(number);
        let file = plain.create(&name).map_err(|error| open_io("create", &name, error))?;
        file.write_at(0, &bytes).map_err(|error| open_io("write", &name, error))?;
        files::finish_segment(keyed, &options, number, &file)
            .map_err(|(action, error)| open_io(action, &name, error))?;
    }
    Ok(())
}

fn encrypt_segment(
    key: &Key,
    options: &Options,
    number: u64,
    bytes: &mut [u8],
) -> Result<(), OpenError> {
    let (start, mut offset) = (files::segment_start(options, number), BLOCK);
    // Recovery has zeroed what follows the last group.
    while bytes[offset..].iter().any(|&byte| byte != 0) {
        let encrypted = encrypt_group(key, Lsn(start.0 + offset as u64), &mut bytes[offset..]);
        let (length, kind) = encrypted.map_err(|error| {
            let (file, expected) = (files::segment_name(number), "a complete group".to_owned());
            if error.kind() != io::ErrorKind::InvalidData {
                return open_io("encrypt", &file, error);
            }
            Damage { file, offset: offset as u64, expected, found: error.to_string() }.into()
        })?;
        // Zero the bytes after the group. A recycled segment still has old records after its seal.
        // If a crash interrupted a group's write, old records may also remain in its padding.
        let next = match kind {
            Kind::Seal => bytes.len(),
            Kind::Payload => offset + length.next_multiple_of(BLOCK),
        };
        bytes[offset + length..next].fill(0);
        offset = next;
    }
    Ok(())
}
