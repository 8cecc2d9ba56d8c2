//! The region and the account that resource names contain.

use ringleader_item::TableName;

/// The AWS region and account that this cluster reports in its ARNs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The region's name.
    pub region: String,
    /// The account's twelve digits.
    pub account: String,
}

impl Place {
    /// The resource name of a table.
    #[must_use]
    pub fn table(&self, name: &TableName) -> String {
        let Self { region, account } = self;
        format!("arn:aws:dynamodb:{region}:{account}:table/{name}")
    }
}

/// The placeholder region and account for a single machine without an account.
impl Default for Place {
    fn default() -> Self {
        Self { region: "local".into(), account: "000000000000".into() }
    }
}
