//! Converts the answers to commands from and to each version.

use super::{NEEDS_V3, NeedsVersion, v1, v2, v3};
use crate::request::Answer;
use crate::request::partition::Redirect;
use ringleader_item::{ReadError, Refusal, Rejection, TableReport, TableStatus};

impl From<v1::Answer> for Answer {
    fn from(answer: v1::Answer) -> Self {
        match answer {
            v1::Answer::Written(written) => Self::Written(written),
            v1::Answer::AllWritten { consumed, collections } => {
                Self::AllWritten { consumed, collections }
            }
            v1::Answer::Created(table) => {
                Self::Table(Box::new(TableReport::creating(table).into()))
            }
            v1::Answer::Changed(report) => Self::Table(Box::new((*report).into())),
            v1::Answer::Done => Self::Done,
            v1::Answer::Repeated => Self::Repeated,
            v1::Answer::Refused(refusal) => Self::Rejected(refusal.into()),
        }
    }
}

impl From<v2::Answer> for Answer {
    fn from(answer: v2::Answer) -> Self {
        match answer {
            v2::Answer::Base(answer) => answer.into(),
            v2::Answer::Table(table) => Self::Table(table),
            v2::Answer::Rejected(rejection) => Self::Rejected(rejection),
            v2::Answer::Moved(redirect) => Self::Moved(redirect),
        }
    }
}

impl From<v3::Answer> for Answer {
    fn from(answer: v3::Answer) -> Self {
        match answer {
            v3::Answer::Base(it) => it.into(),
            v3::Answer::SessionExpired { floor } => Self::SessionExpired { floor },
            v3::Answer::Partition(it) => Self::Partition(it),
            v3::Answer::Changes(it) => Self::Changes(it),
            v3::Answer::Backup(it) => Self::Backup(it),
            v3::Answer::Global(it) => Self::Global(it),
            v3::Answer::Check(it) => Self::Check(it),
            v3::Answer::TwoPhase(it) => Self::TwoPhase(it),
        }
    }
}

impl From<Answer> for v3::Answer {
    fn from(answer: Answer) -> Self {
        let of_v1 = |answer| Self::Base(v2::Answer::Base(answer));
        match answer {
            Answer::Written(written) => of_v1(v1::Answer::Written(written)),
            Answer::AllWritten { consumed, collections } => {
                of_v1(v1::Answer::AllWritten { consumed, collections })
            }
            Answer::Done => of_v1(v1::Answer::Done),
            Answer::Repeated => of_v1(v1::Answer::Repeated),
            Answer::Table(table) => Self::Base(v2::Answer::Table(table)),
            Answer::Rejected(rejection) => Self::Base(v2::Answer::Rejected(rejection)),
            Answer::Moved(redirect) => Self::Base(v2::Answer::Moved(redirect)),
            Answer::SessionExpired { floor } => Self::SessionExpired { floor },
            Answer::Partition(it) => Self::Partition(it),
            Answer::Changes(it) => Self::Changes(it),
            Answer::Backup(it) => Self::Backup(it),
            Answer::Global(it) => Self::Global(it),
            Answer::Check(it) => Self::Check(it),
            Answer::TwoPhase(it) => Self::TwoPhase(it),
        }
    }
}

impl TryFrom<Answer> for v2::Answer {
    type Error = NeedsVersion;

    fn try_from(answer: Answer) -> Result<Self, NeedsVersion> {
        if let v3::Answer::Base(it) = answer.into() { Ok(it) } else { Err(NEEDS_V3) }
    }
}

impl TryFrom<Answer> for v1::Answer {
    type Error = NeedsVersion;

    fn try_from(answer: Answer) -> Result<Self, NeedsVersion> {
        Ok(match answer.try_into()? {
            v2::Answer::Base(answer) => answer,
            v2::Answer::Table(table) if table.report.extent.status == TableStatus::Creating => {
                Self::Created(table.report.description)
            }
            v2::Answer::Table(table) => Self::Changed(Box::new(table.report)),
            v2::Answer::Rejected(rejection) => Self::Refused(refusal_of(rejection)),
            v2::Answer::Moved(redirect) => Self::Refused(redirect.into_refusal()),
        })
    }
}

impl From<v1::Answer> for v2::Answer {
    fn from(answer: v1::Answer) -> Self {
        Answer::from(answer).try_into().expect("version 2 has every answer of version 1")
    }
}

impl Redirect {
    /// The refusal that stands for a redirect in version 1, which has none.
    pub(crate) fn into_refusal(self) -> Refusal {
        Refusal::TableBusy(self.schema.description.definition.name)
    }
}

/// Converts a rejection to a refusal that version 1 can express. Of the rejections that version 1
/// has no variant for, only an invalid key condition can arise under its semantics.
pub(crate) fn refusal_of(rejection: Rejection) -> Refusal {
    if let Rejection::Refused(refusal) = rejection {
        return refusal;
    }
    ReadError::KeyConditionNotSupported.into()
}
