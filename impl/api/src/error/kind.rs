//! The types of error answers, with their names and statuses.

/// The types of error answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A parameter is wrong, alone or together with others.
    Validation,
    /// The body is not the JSON of this operation.
    Serialization,
    /// There is no such operation, or not here.
    UnknownOperation,
    /// There is no such table.
    ResourceNotFound,
    /// There is such a table already.
    ResourceInUse,
    /// The condition does not hold.
    ConditionalCheckFailed,
    /// Too many tables, indexes or changes at once.
    LimitExceeded,
    /// The items of one partition key are too large together.
    ItemCollectionSizeLimitExceeded,
    /// A part of the transaction failed; nothing was done.
    TransactionCanceled,
    /// A transaction works on the item.
    TransactionConflict,
    /// A transaction with the same token is not finished.
    TransactionInProgress,
    /// A transaction with the same token asked for something else.
    IdempotentParameterMismatch,
    /// More than the table's throughput.
    ProvisionedThroughputExceeded,
    /// More than the server can take.
    Throttling,
    /// The request is not signed.
    MissingAuthenticationToken,
    /// The signature lacks a part.
    IncompleteSignature,
    /// The access key is unknown.
    UnrecognizedClient,
    /// The signature is wrong, or too old, or of a time to come.
    InvalidSignature,
    /// The signer may not do this.
    AccessDenied,
    /// The body is above 16 MB.
    RequestTooLarge,
    /// The outcome is unknown, or we failed.
    InternalServer,
    /// The request certainly had no effect; it may be sent again.
    ServiceUnavailable,
    /// An `INSERT` statement names an item that exists.
    DuplicateItem,
    /// There is no such table, as the backup operations say it.
    TableNotFound,
    /// The resource has no policy.
    PolicyNotFound,
    /// There is no such backup.
    BackupNotFound,
    /// There is no such export.
    ExportNotFound,
    /// There is no such import.
    ImportNotFound,
    /// There is no such global table.
    GlobalTableNotFound,
    /// More than the quota of a table.
    RequestLimitExceeded,
    /// The shard iterator is older than 15 minutes.
    ExpiredIterator,
    /// The stream record is past its retention.
    TrimmedDataAccess,
    /// The backup is being created, restored or deleted.
    BackupInUse,
    /// The table cannot be backed up now.
    ContinuousBackupsUnavailable,
    /// The table has no point-in-time recovery.
    PointInTimeRecoveryUnavailable,
    /// That time cannot be restored.
    InvalidRestoreTime,
    /// That time cannot be exported.
    InvalidExportTime,
    /// The target of a restore exists.
    TableAlreadyExists,
    /// The table is being created or deleted, as the backup operations say it.
    TableInUse,
    /// Another export has the client token.
    ExportConflict,
    /// Another import has the client token.
    ImportConflict,
}

impl ErrorKind {
    /// The `__type` of the error document.
    #[must_use]
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Validation => "com.amazon.coral.validate#ValidationException",
            Self::Serialization => "com.amazon.coral.service#SerializationException",
            Self::UnknownOperation => "com.amazon.coral.service#UnknownOperationException",
            Self::ResourceNotFound => "com.amazonaws.dynamodb.v20120810#ResourceNotFoundException",
            Self::ResourceInUse => "com.amazonaws.dynamodb.v20120810#ResourceInUseException",
            Self::ConditionalCheckFailed => {
                "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException"
            }
            Self::LimitExceeded => "com.amazonaws.dynamodb.v20120810#LimitExceededException",
            Self::ItemCollectionSizeLimitExceeded => {
                "com.amazonaws.dynamodb.v20120810#ItemCollectionSizeLimitExceededException"
            }
            Self::TransactionCanceled => {
                "com.amazonaws.dynamodb.v20120810#TransactionCanceledException"
            }
            Self::TransactionConflict => {
                "com.amazonaws.dynamodb.v20120810#TransactionConflictException"
            }
            Self::TransactionInProgress => {
                "com.amazonaws.dynamodb.v20120810#TransactionInProgressException"
            }
            Self::IdempotentParameterMismatch => {
                "com.amazonaws.dynamodb.v20120810#IdempotentParameterMismatchException"
            }
            Self::ProvisionedThroughputExceeded => {
                "com.amazonaws.dynamodb.v20120810#ProvisionedThroughputExceededException"
            }
            Self::RequestLimitExceeded => "com.amazonaws.dynamodb.v20120810#RequestLimitExceeded",
            Self::Throttling => "com.amazon.coral.availability#ThrottlingException",
            Self::MissingAuthenticationToken => {
                "com.amazon.coral.service#MissingAuthenticationTokenException"
            }
            Self::IncompleteSignature => "com.amazon.coral.service#IncompleteSignatureException",
            Self::UnrecognizedClient => "com.amazon.coral.service#UnrecognizedClientException",
            Self::InvalidSignature => "com.amazon.coral.service#InvalidSignatureException",
            Self::AccessDenied => "com.amazon.coral.service#AccessDeniedException",
            Self::RequestTooLarge => "com.amazon.coral.service#RequestEntityTooLargeException",
            Self::InternalServer => "com.amazonaws.dynamodb.v20120810#InternalServerError",
            Self::ServiceUnavailable => "com.amazon.coral.service#ServiceUnavailableException",
            Self::DuplicateItem => "com.amazonaws.dynamodb.v20120810#DuplicateItemException",
            Self::TableNotFound => "com.amazonaws.dynamodb.v20120810#TableNotFoundException",
            Self::PolicyNotFound => "com.amazonaws.dynamodb.v20120810#PolicyNotFoundException",
            Self::BackupNotFound => "com.amazonaws.dynamodb.v20120810#BackupNotFoundException",
            Self::BackupInUse => "com.amazonaws.dynamodb.v20120810#BackupInUseException",
            Self::ContinuousBackupsUnavailable => {
                "com.amazonaws.dynamodb.v20120810#ContinuousBackupsUnavailableException"
            }
            Self::PointInTimeRecoveryUnavailable => {
                "com.amazonaws.dynamodb.v20120810#PointInTimeRecoveryUnavailableException"
            }
            Self::InvalidRestoreTime => {
                "com.amazonaws.dynamodb.v20120810#InvalidRestoreTimeException"
            }
            Self::InvalidExportTime => {
                "com.amazonaws.dynamodb.v20120810#InvalidExportTimeException"
            }
            Self::TableAlreadyExists => {
                "com.amazonaws.dynamodb.v20120810#TableAlreadyExistsException"
            }
            Self::TableInUse => "com.amazonaws.dynamodb.v20120810#TableInUseException",
            Self::ExportConflict => "com.amazonaws.dynamodb.v20120810#ExportConflictException",
            Self::ImportConflict => "com.amazonaws.dynamodb.v20120810#ImportConflictException",
            Self::ExportNotFound => "com.amazonaws.dynamodb.v20120810#ExportNotFoundException",
            Self::ImportNotFound => "com.amazonaws.dynamodb.v20120810#ImportNotFoundException",
            Self::GlobalTableNotFound => {
                "com.amazonaws.dynamodb.v20120810#GlobalTableNotFoundException"
            }
            Self::ExpiredIterator => "com.amazonaws.dynamodb.v20120810#ExpiredIteratorException",
            Self::TrimmedDataAccess => {
                "com.amazonaws.dynamodb.v20120810#TrimmedDataAccessException"
            }
        }
    }

    /// The HTTP status.
    #[must_use]
    pub fn status(self) -> u16 {
        match self {
            Self::RequestTooLarge => 413,
            Self::InternalServer => 500,
            Self::ServiceUnavailable => 503,
            Self::Validation
            | Self::Serialization
            | Self::UnknownOperation
            | Self::ResourceNotFound
            | Self::ResourceInUse
            | Self::ConditionalCheckFailed
            | Self::LimitExceeded
            | Self::ItemCollectionSizeLimitExceeded
            | Self::TransactionCanceled
            | Self::TransactionConflict
            | Self::TransactionInProgress
            | Self::IdempotentParameterMismatch
            | Self::ProvisionedThroughputExceeded
            | Self::Throttling
            | Self::RequestLimitExceeded
            | Self::MissingAuthenticationToken
            | Self::IncompleteSignature
            | Self::UnrecognizedClient
            | Self::InvalidSignature
            | Self::AccessDenied
            | Self::DuplicateItem
            | Self::TableNotFound
            | Self::PolicyNotFound
            | Self::BackupNotFound
            | Self::BackupInUse
            | Self::ContinuousBackupsUnavailable
            | Self::PointInTimeRecoveryUnavailable
            | Self::InvalidRestoreTime
            | Self::InvalidExportTime
            | Self::TableAlreadyExists
            | Self::TableInUse
            | Self::ExportConflict
            | Self::ImportConflict
            | Self::ExportNotFound
            | Self::ImportNotFound
            | Self::GlobalTableNotFound
            | Self::ExpiredIterator
            | Self::TrimmedDataAccess => 400,
        }
    }
}
