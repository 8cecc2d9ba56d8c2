//! Converts the answers to commands from and to each version.

use super::{NEEDS_V3, NeedsVersion, v1, v2, v3};
use crate::request::TableAnswer;
use crate::request::partition::Redirect;
use ringleader_item::{ReadError, Refusal, Rejection, TableReport, TableStatus};

impl From<v1::AnswerV1> for TableAnswer {
    fn from(answer: v1::AnswerV1) -> Self {
        match answer {
            v1::AnswerV1::Written(written) => Self::Written(written),
            v1::AnswerV1::AllWritten { consumed, collections } => {
                Self::AllWritten { consumed, collections }
            }
            v1::AnswerV1::Created(table) => {
                Self::Table(Box::new(TableReport::creating(table).into()))
            }
            v1::AnswerV1::Changed(report) => Self::Table(Box::new((*report).into())),
            v1::AnswerV1::Done => Self::Done,
            v1::AnswerV1::Repeated => Self::Repeated,
            v1::AnswerV1::Refused(refusal) => Self::Rejected(refusal.into()),
        }
    }
}

impl From<v2::AnswerV2> for TableAnswer {
    fn from(answer: v2::AnswerV2) -> Self {
        match answer {
            v2::AnswerV2::Base(answer) => answer.into(),
            v2::AnswerV2::Table(table) => Self::Table(table),
            v2::AnswerV2::Rejected(rejection) => Self::Rejected(rejection),
            v2::AnswerV2::Moved(redirect) => Self::Moved(redirect),
        }
    }
}

impl From<v3::AnswerV3> for TableAnswer {
    fn from(answer: v3::AnswerV3) -> Self {
        match answer {
            v3::AnswerV3::Base(it) => it.into(),
            v3::AnswerV3::SessionExpired { floor } => Self::SessionExpired { floor },
            v3::AnswerV3::Partition(it) => Self::Partition(it),
            v3::AnswerV3::Changes(it) => Self::Changes(it),
            v3::AnswerV3::Backup(it) => Self::Backup(it),
            v3::AnswerV3::Global(it) => Self::Global(it),
            v3::AnswerV3::Check(it) => Self::Check(it),
            v3::AnswerV3::TwoPhase(it) => Self::TwoPhase(it),
        }
    }
}

impl From<TableAnswer> for v3::AnswerV3 {
    fn from(answer: TableAnswer) -> Self {
        let of_v1 = |answer| Self::Base(v2::AnswerV2::Base(answer));
        match answer {
            TableAnswer::Written(written) => of_v1(v1::AnswerV1::Written(written)),
            TableAnswer::AllWritten { consumed, collections } => {
                of_v1(v1::AnswerV1::AllWritten { consumed, collections })
            }
            TableAnswer::Done => of_v1(v1::AnswerV1::Done),
            TableAnswer::Repeated => of_v1(v1::AnswerV1::Repeated),
            TableAnswer::Table(table) => Self::Base(v2::AnswerV2::Table(table)),
            TableAnswer::Rejected(rejection) => Self::Base(v2::AnswerV2::Rejected(rejection)),
            TableAnswer::Moved(redirect) => Self::Base(v2::AnswerV2::Moved(redirect)),
            TableAnswer::SessionExpired { floor } => Self::SessionExpired { floor },
            TableAnswer::Partition(it) => Self::Partition(it),
            TableAnswer::Changes(it) => Self::Changes(it),
            TableAnswer::Backup(it) => Self::Backup(it),
            TableAnswer::Global(it) => Self::Global(it),
            TableAnswer::Check(it) => Self::Check(it),
            TableAnswer::TwoPhase(it) => Self::TwoPhase(it),
        }
    }
}

impl TryFrom<TableAnswer> for v2::AnswerV2 {
    type Error = NeedsVersion;

    fn try_from(answer: TableAnswer) -> Result<Self, NeedsVersion> {
        if let v3::AnswerV3::Base(it) = answer.into() { Ok(it) } else { Err(NEEDS_V3) }
    }
}

impl TryFrom<TableAnswer> for v1::AnswerV1 {
    type Error = NeedsVersion;

    fn try_from(answer: TableAnswer) -> Result<Self, NeedsVersion> {
        Ok(match answer.try_into()? {
            v2::AnswerV2::Base(answer) => answer,
            v2::AnswerV2::Table(table) if table.report.extent.status == TableStatus::Creating => {
                Self::Created(table.report.description)
            }
            v2::AnswerV2::Table(table) => Self::Changed(Box::new(table.report)),
            v2::AnswerV2::Rejected(rejection) => Self::Refused(refusal_of(rejection)),
            v2::AnswerV2::Moved(redirect) => Self::Refused(redirect.into_refusal()),
        })
    }
}

impl From<v1::AnswerV1> for v2::AnswerV2 {
    fn from(answer: v1::AnswerV1) -> Self {
        TableAnswer::from(answer).try_into().expect("version 2 has every answer of version 1")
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
