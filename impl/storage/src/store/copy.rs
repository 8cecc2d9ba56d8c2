//! Copies a store of either engine into an encrypted B-tree.

use std::sync::Arc;

use super::Store;
use super::backend::Backend;
use super::backend::btree::BTree;
use super::error::{Result, StoreError, guarded};
use super::layer::Row;
use super::layout::Space;
use super::span::{Direction, Span};
use crate::disk::DiskFile;
use crate::encryption::Key;

impl Store {
    /// Durably copies the whole store into an empty file, encrypted with `key`, and verifies the
    /// copy by reading it back. Once that file is renamed to
    /// [`ENCRYPTED_FILE`](super::ENCRYPTED_FILE), it opens as the same store, with the same id.
    /// `progress` is called with the number of bytes copied so far.
    ///
    /// # Errors
    /// When this store is damaged, or a disk fails or is full.
    pub fn copy_encrypted(
        &self,
        file: &Arc<dyn DiskFile>,
        key: &Key,
        progress: &mut dyn FnMut(u64),
    ) -> Result<()> {
        self.flush()?;
        let state = self.0.state.borrow();
        let open = || BTree::in_file(Arc::clone(file), Some(key), state.options.backend_bytes());
        guarded(|| {
            let (copy, batch_bytes) = (open()?, state.options.delta_bytes());
            let mut copied = 0;
            let mut write = |rows: Vec<(Space, Row)>| {
                for (_, (key, value)) in &rows {
                    copied += (size_of::<Space>() + key.len() + value.as_ref().map_or(0, Vec::len))
                        as u64;
                }
                progress(copied);
                copy.write(
                    &mut rows.iter().map(|(space, row)| (*space, &row.0[..], row.1.as_deref())),
                )
            };
            let (mut batch, mut bytes) = (Vec::new(), 0);
            for space in 0..state.catalog.next_space {
                let mut rest = Some(Span::ALL);
                while let Some(span) = rest {
                    let chunk = state
                        .checkpoint
                        .chunk((space, &span, Direction::Ascending), batch_bytes - bytes)?;
                    rest = span.after(chunk.span, Direction::Ascending);
                    batch.extend(chunk.rows.into_iter().map(|row| (space, row)));
                    bytes += chunk.bytes;
                    if bytes >= batch_bytes {
                        write(std::mem::take(&mut batch))?;
                        bytes = 0;
                    }
                }
            }
            write(batch)?;
            drop(copy);
            match open()?.scrub(u64::MAX)?.bytes {
                found if found == copied => Ok(()),
                found => {
                    Err(StoreError::internal(format!("the copy has {found} of {copied} bytes")))
                }
            }
        })
    }
}
