//! Transactions.
//!
//! | module | holds |
//! |---|---|
//! | `write`, `read` | a transaction within one group: one log entry, or one read |
//! | `tokens` | request tokens, which make a repeated transaction harmless |
//! | [`two_phase`] | a transaction that spans groups |

mod read;
mod tokens;
pub mod two_phase;
mod write;
