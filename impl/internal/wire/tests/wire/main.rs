//! The integration tests of the wire and record formats.

mod golden;
mod hostile;
