//! The types of error responses, with their names and HTTP statuses.

/// The type of an error response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A parameter is wrong, alone or together with others.
    Validation,
    /// The body is not the JSON of this operation.
    Serialization,
    /// The operation does not exist, or this server does not support it.
    UnknownOperation,
    /// There is no such table.
    ResourceNotFound,
    /// There is such a table already.
    ResourceInUse,
    /// The condition does not hold.
    ConditionalCheckFailed,
    /// Too many tables, indexes or changes at once.
    LimitExceeded,
    /// The total size of the items with one partition key is too large.
    ItemCollectionSizeLimitExceeded,
    /// A part of the transaction failed; nothing was done.
    TransactionCanceled,
    /// A transaction is in progress on the item.
    TransactionConflict,
    /// A transaction with the same token is not finished.
    TransactionInProgress,
    /// A different transaction has already used the same token.
    IdempotentParameterMismatch,
    /// The request exceeds the table's provisioned throughput.
    ProvisionedThroughputExceeded,
    /// The request exceeds the server's capacity.
    Throttling,
    /// The request is not signed.
    MissingAuthenticationToken,
    /// The signature lacks a part.
    IncompleteSignature,
    /// The access key is unknown.
    UnrecognizedClient,
    /// The signature is wrong, too old, or dated in the future.
    InvalidSignature,
    /// The signer may not do this.
    AccessDenied,
    /// The body is above 16 MB.
    RequestTooLarge,
    /// The outcome is unknown, or the server failed.
    InternalServer,
    /// The request certainly had no effect; it may be sent again.
    ServiceUnavailable,
    /// An `INSERT` statement names an item that exists.
    DuplicateItem,
    /// The table does not exist. Backup operations use this type.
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
    /// The request exceeds a table's quota.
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
    /// The table cannot be restored to the requested time.
    InvalidRestoreTime,
    /// The table cannot be exported as of the requested time.
    InvalidExportTime,
    /// The target of a restore exists.
    TableAlreadyExists,
    /// The table is being created or deleted. Backup operations use this type.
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
    pub(crate) fn status(self) -> u16 {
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
