//! Typed access to the members of a request.

use ringleader_api::{ApiError, ErrorKind, Place};
use ringleader_archive::bucket::check_prefix;
use ringleader_item::TableName;
use serde_json::Value;

pub(super) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorKind::Validation, message)
}

/// A JSON object of a request, from which nulls have been removed. An absent object behaves like an
/// empty one.
#[derive(Clone, Copy)]
pub(super) struct Input<'i> {
    pub(super) json: &'i Value,
    place: &'i Place,
}

impl<'i> Input<'i> {
    pub(super) fn new(json: &'i Value, place: &'i Place) -> Self {
        Self { json, place }
    }

    fn member<T>(
        self,
        name: &str,
        kind: &str,
        read: fn(&'i Value) -> Option<T>,
    ) -> Result<Option<T>, ApiError> {
        let wrong = || ApiError::new(ErrorKind::Serialization, format!("{name} is not {kind}"));
        self.json.get(name).map(|value| read(value).ok_or_else(wrong)).transpose()
    }

    pub(super) fn text(self, name: &str) -> Result<Option<&'i str>, ApiError> {
        self.member(name, "a string", Value::as_str)
    }

    pub(super) fn texts(self, name: &str) -> Result<Option<Vec<String>>, ApiError> {
        self.member(name, "a list of strings", |it| {
            it.as_array()?.iter().map(|it| it.as_str().map(str::to_owned)).collect()
        })
    }

    pub(super) fn boolean(self, name: &str) -> Result<Option<bool>, ApiError> {
        self.member(name, "a boolean", Value::as_bool)
    }

    pub(super) fn count(self, name: &str) -> Result<Option<usize>, ApiError> {
        self.member(name, "an integer", |it| u16::try_from(it.as_u64()?).ok().map(usize::from))
    }

    /// Returns a timestamp member, in milliseconds since 1970.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates"
    )]
    pub(super) fn time(self, name: &str) -> Result<Option<u64>, ApiError> {
        self.member(name, "a time", |it| Some((it.as_f64()? * 1_000.0).round() as u64))
    }

    pub(super) fn structure(self, name: &str) -> Result<Self, ApiError> {
        self.member(name, "a structure", Value::as_object)?;
        Ok(Self { json: &self.json[name], ..self })
    }

    /// Returns a member that holds a prefix of object keys, after validating it.
    pub(super) fn prefix(self, name: &str) -> Result<String, ApiError> {
        let prefix = self.text(name)?.unwrap_or_default();
        check_prefix(prefix).map_err(|rule| invalid(format!("Invalid {name}: {rule}")))?;
        Ok(prefix.to_owned())
    }

    /// Like `prefix`, but for objects that are read from S3, whose keys may have empty parts.
    pub(super) fn s3_prefix(self, name: &str) -> Result<String, ApiError> {
        let prefix = self.text(name)?.unwrap_or_default();
        let parts: Vec<_> = prefix.split('/').filter(|it| !it.is_empty()).collect();
        check_prefix(&parts.join("/"))
            .map_err(|rule| invalid(format!("Invalid {name}: {rule}")))?;
        Ok(prefix.to_owned())
    }

    /// Fails if the request has any of these members, which ask for features that this server does
    /// not support.
    pub(super) fn refuse(self, names: &[&str]) -> Result<(), ApiError> {
        let given = names.iter().find(|name| self.json.get(**name).is_some());
        given.map_or(Ok(()), |name| {
            Err(invalid(format!("The parameter {name} is not supported yet")))
        })
    }

    /// Returns the part of an ARN after `table/`, or `None` if the text is not such an ARN. Fails
    /// if the ARN belongs to another account.
    fn resource(self, arn: &'i str) -> Result<Option<&'i str>, ApiError> {
        let parts: Vec<_> = arn.splitn(6, ':').collect();
        let ["arn", _, "dynamodb", _, account, resource] = parts[..] else { return Ok(None) };
        let ours = &self.place.account;
        if account != ours {
            let message =
                format!("Access is denied: the resource is in account {account}, not in {ours}");
            return Err(ApiError::new(ErrorKind::AccessDenied, message));
        }
        Ok(resource.strip_prefix("table/"))
    }

    /// Returns the table that a member gives by name or by ARN.
    pub(super) fn table(self, name: &str) -> Result<Option<TableName>, ApiError> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let table = TableName::new(self.resource(text)?.unwrap_or(text));
        table.map(Some).map_err(|error| invalid(format!("Invalid {name}: {error}")))
    }

    /// Returns the ARN of a backup, an export or an import, with the table name and the id in it.
    /// For a malformed ARN the name and the id are empty, so they match no job.
    pub(super) fn job_arn(
        self,
        kind: &str,
        name: &str,
    ) -> Result<(&'i str, &'i str, &'i str), ApiError> {
        let arn = self.text(name)?.unwrap_or_default();
        let resource = self.resource(arn).ok().flatten().unwrap_or_default();
        let (table, id) =
            resource.split_once(&format!("/{}/", kind.to_lowercase())).unwrap_or_default();
        Ok((arn, table, id))
    }
}
