//! Fatal errors and their exit codes.

use std::process::ExitCode;

/// A fatal error of the program. Each kind has its own exit code.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The arguments, the configuration or something that they refer to cannot be used. The exit
    /// code is 2.
    #[error("{0}")]
    Configuration(String),
    /// No node answered. The exit code is 3.
    #[error("{0}")]
    NoAnswer(String),
    /// The storage failed, or lacks data that it must hold. The exit code is 4.
    #[error("{0}")]
    Storage(String),
}

impl Failure {
    pub fn code(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Configuration(_) => 2,
            Self::NoAnswer(_) => 3,
            Self::Storage(_) => 4,
        })
    }
}
