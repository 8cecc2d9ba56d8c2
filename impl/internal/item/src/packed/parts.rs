//! Applies a projection to a packed item in one pass, without unpacking any value.

use super::{PackedError, PackedItem, Reader, TAG_L, TAG_M, VERSION, push_bytes, push_varint};
use crate::projection::Part;
use std::collections::BTreeMap;

impl PackedItem {
    /// Returns the item that holds only these parts of the top-level attributes.
    pub(crate) fn parts(&self, parts: &BTreeMap<String, Part>) -> Self {
        let mut bytes = vec![VERSION];
        Reader::start(&self.bytes)
            .and_then(|mut reader| reader.keep_entries(parts, &mut bytes))
            .and_then(|_| Self::from_bytes(bytes))
            .expect("the bytes were checked when this was built")
    }
}

/// Whether anything was selected. If not, the caller discards what was appended to the output.
type Kept = Result<bool, PackedError>;

impl Reader<'_> {
    /// Passes the next value, and appends its selected parts to `out`.
    fn keep(&mut self, part: Option<&Part>, out: &mut Vec<u8>) -> Kept {
        let start = self.offset;
        match (part, self.byte()?) {
            (Some(Part::Map(parts)), TAG_M) => {
                out.push(TAG_M);
                self.keep_entries(parts, out)
            }
            (Some(Part::List(parts)), TAG_L) => {
                out.push(TAG_L);
                self.keep_children(out, &|reader, at, out| reader.keep(parts.get(&at), out))
            }
            _ => {
                self.offset = start;
                self.skip_value(0)?;
                let is_whole = matches!(part, Some(Part::Whole));
                if is_whole {
                    out.extend_from_slice(&self.bytes[start..self.offset]);
                }
                Ok(is_whole)
            }
        }
    }

    fn keep_entries(&mut self, parts: &BTreeMap<String, Part>, out: &mut Vec<u8>) -> Kept {
        self.keep_children(out, &|reader, _, out| {
            let name = reader.text()?;
            push_bytes(out, name.as_bytes());
            reader.keep(parts.get(name), out)
        })
    }

    /// Passes the entries of a map or the elements of a list. Appends the number of those that
    /// `keep` selects, followed by what it has appended for them.
    fn keep_children(
        &mut self,
        out: &mut Vec<u8>,
        keep: &impl Fn(&mut Self, usize, &mut Vec<u8>) -> Kept,
    ) -> Kept {
        let (start, mut kept) = (out.len(), 0);
        for at in 0..self.count()? {
            let before = out.len();
            if keep(self, at, out)? { kept += 1 } else { out.truncate(before) }
        }
        let end = out.len();
        push_varint(out, kept);
        let count_length = out.len() - end;
        out[start..].rotate_right(count_length);
        Ok(kept > 0)
    }
}
