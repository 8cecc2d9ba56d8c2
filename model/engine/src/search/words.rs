//! The encoding that a space uses in checkpoints: little-endian 64-bit words, and length-prefixed
//! lists.

#[derive(Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn word(&mut self, word: u64) {
        self.0.extend(word.to_le_bytes());
    }

    pub(crate) fn list(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    pub(crate) fn rows<const N: usize>(&mut self, rows: impl ExactSizeIterator<Item = [u64; N]>) {
        self.word((8 * N * rows.len()) as u64);
        rows.flatten().for_each(|word| self.word(word));
    }
}

/// Reads what a [`Writer`] wrote. Each method returns `None` if the bytes end too early.
pub(crate) struct Reader<'b>(pub(crate) &'b [u8]);

impl<'b> Reader<'b> {
    pub(crate) fn word(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.0.split_off(..8)?.try_into().ok()?))
    }

    pub(crate) fn list(&mut self) -> Option<&'b [u8]> {
        let length = usize::try_from(self.word()?).ok()?;
        self.0.split_off(..length)
    }

    pub(crate) fn rows<const N: usize>(
        &mut self,
    ) -> Option<impl Iterator<Item = [u64; N]> + use<'b, N>> {
        let (words, []) = self.list()?.as_chunks() else { return None };
        let (rows, []) = words.as_chunks::<N>() else { return None };
        Some(rows.iter().map(|row| row.map(u64::from_le_bytes)))
    }
}

/// Puts two numbers into one word.
pub(crate) fn join(high: u32, low: u32) -> u64 {
    u64::from(high) << 32 | u64::from(low)
}

/// The inverse of [`join`].
#[expect(clippy::cast_possible_truncation, reason = "each half has 32 bits")]
pub(crate) fn split(word: u64) -> (u32, u32) {
    ((word >> 32) as u32, word as u32)
}
