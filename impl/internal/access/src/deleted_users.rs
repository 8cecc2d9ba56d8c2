//! Takes a user's name out of the resource policies that favor it, before the user is deleted.
//! Otherwise a later user of the same name would inherit those rights. Denials keep the name.

use super::deleted_tables::DeletedTables;
use super::{Access, cached};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::router::Consistency;
use ringleader_item::{SecurityChange, TableChange, TableName};
use ringleader_table::request::Operation;
use serde_json::Value;
use tokio::time::sleep;

/// What is appended to the name. No user can have a name with a colon.
const MARK: &str = ":deleted";

/// Returns the elements of a list. A single value counts as a list of one.
fn elements(value: &mut Value) -> &mut [Value] {
    match value {
        Value::Array(all) => all,
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Object(_) => {
            std::slice::from_mut(value)
        }
    }
}

fn members(value: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    value.as_object_mut().into_iter().flatten()
}

/// Returns a policy with the user marked as deleted wherever the policy allows that user something,
/// or exempts that user from a denial. Returns `None` if it does neither.
fn without_user(policy: &str, name: &str, arn: &str) -> Option<String> {
    let (mut document, mut has_changed) = (serde_json::from_str::<Value>(policy).ok()?, false);
    let mut mark = |values: &mut Value, user: &str| {
        for value in elements(values) {
            if value == user {
                (*value, has_changed) = (format!("{user}{MARK}").into(), true);
            }
        }
    };
    for statement in elements(document.get_mut("Statement")?) {
        let allows = statement["Effect"] == "Allow";
        for (element, content) in members(statement) {
            if element == if allows { "Principal" } else { "NotPrincipal" } {
                members(content).for_each(|(_, principals)| mark(principals, arn));
            } else if element == "Condition" {
                let favoring = members(content).filter(|it| it.0.contains("Not") != allows);
                for (key, values) in favoring.flat_map(|it| members(it.1)) {
                    match &*key.to_lowercase() {
                        "aws:principalarn" => mark(values, arn),
                        "aws:username" => mark(values, name),
                        _ => {}
                    }
                }
            }
        }
    }
    has_changed.then(|| document.to_string())
}

impl Access {
    /// Marks a user as deleted in the policies of all tables and streams. Returns once no server uses
    /// an earlier version of those policies.
    pub(super) async fn withdraw_grants(&self, user: &str) -> Result<(), ApiError> {
        let arn = self.site.principal_arn(Some(user));
        let rewrite = |text: &str| without_user(text, user, &arn);
        let mut has_changed = false;
        for name in self.service.table_names().await? {
            match self.rewrite_policies(&name, &rewrite).await {
                Err(error) if error.kind() == ErrorKind::ResourceNotFound => {}
                result => has_changed |= result?,
            }
        }
        for (name, tables) in &self.directory.latest().await?.deleted {
            if tables.iter().flat_map(|it| it.policies.values()).any(|it| rewrite(it).is_some()) {
                let change = |all: &mut DeletedTables| {
                    let tables = all.get_mut(name).into_iter().flatten();
                    for text in tables.flat_map(|it| it.policies.values_mut()) {
                        *text = rewrite(text).unwrap_or_else(|| text.clone());
                    }
                    Ok(())
                };
                self.directory.update_deleted(name, &change).await?;
            }
        }
        if has_changed {
            sleep(cached::AGE_MAX).await;
        }
        Ok(())
    }

    /// Rewrites the policies of a table and its streams, and returns whether any has changed.
    async fn rewrite_policies(
        &self,
        name: &TableName,
        rewrite: &dyn Fn(&str) -> Option<String>,
    ) -> Result<bool, ApiError> {
        let (table, mut has_changed) =
            (self.service.table(name, Consistency::Strong).await?, false);
        for (label, (revision, text)) in table.options.security.policies {
            let Some(text) = rewrite(&text) else { continue };
            let mut change = TableChange::of(name.clone());
            change.security =
                Some(SecurityChange::Policy { label, text: Some(text), expected: Some(revision) });
            let changed = self.service.change(name, Operation::UpdateTable(Box::new(change))).await;
            self.tables.changed(name, true);
            changed?;
            has_changed = true;
        }
        Ok(has_changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_deleted_user_loses_what_favors_it_and_keeps_its_denials() {
        const ANN: &str = "arn:aws:iam::000000000000:user/ann";
        let principals = json!({"AWS": [ANN, format!("{ANN}e")]});
        let test = |operator: &str, key: &str, value| json!({operator: {key: value}});
        for (element, content, favors_if) in [
            ("Principal", principals.clone(), "Allow"),
            ("NotPrincipal", principals, "Deny"),
            ("Condition", test("ArnEquals", "aws:PrincipalArn", ANN), "Allow"),
            ("Condition", test("StringNotEquals", "aws:username", "ann"), "Deny"),
            ("Condition", test("StringEquals", "dynamodb:LeadingKeys", "ann"), "never"),
        ] {
            for effect in ["Allow", "Deny"] {
                let policy = json!({"Statement": {"Effect": effect, element: content}}).to_string();
                let expected = policy.replace("ann\"", "ann:deleted\"");
                assert_eq!(
                    without_user(&policy, "ann", ANN),
                    (effect == favors_if).then_some(expected)
                );
            }
        }
    }
}
