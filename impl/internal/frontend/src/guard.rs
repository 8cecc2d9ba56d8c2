//! The checks between parsing a call and executing it: access control, and the validation of
//! security settings.

use super::output::Output;
use super::session;
use super::state::{Context, Server};
use ringleader_access::need;
use ringleader_api::{ApiError, Call, ErrorKind, Request};
use ringleader_cluster::router::Consistency;
use ringleader_item::{SecurityChange, TableName};
use ringleader_system::workers;
use serde_json::Value;

/// Returns the table that a call may change, and whether the call may attach a policy to it.
///
/// The caller uses this to invalidate cached data. A client that changes a table has seen that
/// table, so it must not be served from an earlier table of the same name afterwards.
#[expect(clippy::wildcard_enum_match_arm, reason = "most calls change no table")]
fn changed_table(call: &Call) -> Option<(TableName, bool)> {
    let name = match call {
        Call::InAccount { call, .. } => return changed_table(call),
        Call::CreateTable(table) => {
            return Some((table.0.name.clone(), !table.1.security.policies.is_empty()));
        }
        Call::UpdateTable(change) => &change.update.table,
        Call::Request(Request::DeleteTable(name)) => name,
        Call::Request(Request::UpdateTimeToLive(change)) => &change.table,
        Call::Request(Request::TagResource(tag)) => &tag.table,
        Call::Request(Request::UntagResource(untag)) => &untag.table,
        _ => return None,
    };
    Some((name.clone(), false))
}

/// Parses the body of a backup request in the same way as the backup coordinator will.
async fn backup_body(call: &Call) -> Result<Value, ApiError> {
    let Call::Feature(request) = call else { return Ok(Value::Null) };
    let body = request.backup_body().unwrap_or(b"null").to_vec();
    let parsed = workers::run(body.len(), move || serde_json::from_slice(&body)).await;
    parsed.map_err(|it| ApiError::new(ErrorKind::Serialization, it.to_string()))
}

impl Server {
    /// Authorizes a call, executes it, and writes its audit record.
    pub(super) async fn guarded(
        &self,
        mut call: Call,
        context: Context<'_>,
    ) -> Result<Output, ApiError> {
        context.caller.operation.set(call.operation());
        let is_on_items = call.is_on_items();
        let answering = async {
            self.confirm_open().await?;
            let body = backup_body(&call).await?;
            context.caller.authorize(&need::of_call(&call, &body)).await?;
            context.caller.note_call(&call, &body);
            self.check_security(&mut call, &body, context).await?;
            if let Some(name) = need::created_table(&call, &body) {
                Box::pin(self.access.outwait_predecessor(&name)).await;
            }
            let changed = changed_table(&call);
            let answer = self.call(call, context).await;
            if let Some((name, may_add_policy)) = changed {
                self.access.tables.changed(&name, may_add_policy || self.cache.is_some());
                // Keep the cache if the request was refused, because programs often try to create a
                // table that already exists.
                let is_refused = answer
                    .as_ref()
                    .is_err_and(|it| it.status() < 500 && it.kind() != ErrorKind::ResourceNotFound);
                if let Some(cache) = self.cache.as_ref().filter(|_| !is_refused) {
                    cache.forget(&name);
                }
            }
            answer
        };
        let answer = answering.await;
        session::conclude(context.caller, is_on_items, answer.as_ref().err());
        context.caller.finish(answer.as_ref().err()).await;
        answer
    }

    /// Keeps the denials of a table that is about to be deleted. If there is no room for them, drops
    /// those of tables that have left nothing to protect.
    pub(super) async fn keep_denials(&self, name: &TableName) -> Result<(), ApiError> {
        let mut kept = self.access.keep_denials(name).await;
        let is_full = |kept: &Result<(), ApiError>| {
            kept.as_ref().is_err_and(|it| it.kind() == ErrorKind::Validation)
        };
        let candidates =
            if is_full(&kept) { self.access.long_deleted_beside(name) } else { Vec::new() };
        for old in candidates {
            let body = serde_json::json!({ "TableName": old, "BackupType": "ALL", "Limit": 1 });
            let has_backups =
                match self.backups.answer("ListBackups", body.to_string().as_bytes()).await {
                    Ok(list) => String::from_utf8_lossy(&list).contains("\"BackupArn\""),
                    Err(error) => error.status() >= 500,
                };
            if !has_backups {
                self.access.forget_table(&old).await?;
                kept = self.access.keep_denials(name).await;
            }
            if !is_full(&kept) {
                break;
            }
        }
        kept
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "few calls have such settings")]
    async fn check_security(
        &self,
        call: &mut Call,
        body: &Value,
        context: Context<'_>,
    ) -> Result<(), ApiError> {
        let enables =
            |it: &Value| it.is_object() && it["Enabled"] != false && it != &serde_json::json!({});
        let asks_for_encryption = match call {
            // Give a user the validation error directly. The error that the service would choose
            // reveals whether the table exists.
            Call::Invalid { error, .. } if context.caller.from.is_user() => {
                return Err(error.clone());
            }
            Call::CreateTable(table) => {
                for (label, (_, text)) in &table.1.security.policies {
                    context.caller.check_resource_policy(text, &table.0.name, *label)?;
                }
                table.1.security.is_encrypted
            }
            Call::UpdateTable(change) if change.security.is_some() => {
                let table = self.service.table(&change.update.table, Consistency::Strong).await;
                if !table.map_err(ApiError::of_table)?.options.security.is_encrypted {
                    ringleader_api::security::skip_disabling(change)?;
                }
                change.security == Some(SecurityChange::Encryption(true))
            }
            Call::Feature(it) if it.operation() == "ImportTable" => {
                enables(&body["TableCreationParameters"]["SSESpecification"])
            }
            Call::Feature(it) if it.operation().starts_with("Restore") => {
                enables(&body["SSESpecificationOverride"])
            }
            _ => false,
        };
        if asks_for_encryption {
            Box::pin(self.settings.require_encryption()).await
        } else {
            Ok(())
        }
    }
}
