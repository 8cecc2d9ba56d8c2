//! The query of an administrative request. It is parsed once, and used for both the route and the
//! audit record.

use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::collections::BTreeMap;

/// The maximum number of parameters and, below, the maximum length of each. A query is refused if
/// an audit record could not hold all of it.
const PARAMETERS_MAX: usize = 128;
const PARAMETER_BYTES_MAX: usize = 300;

/// The name of the cursor parameter. A cursor contains a key, so it is exempt from the length limit
/// and is never written to the audit log.
const CURSOR: &str = "cursor";

/// The decoded parameters in their order. A flag has no value.
#[derive(Debug, Default)]
pub(super) struct Query(Vec<(String, Option<String>)>);

impl Query {
    /// Parses a query string. The `X-Amz-` parameters, which hold the signature of a presigned URL,
    /// are left out.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let mut all = Vec::new();
        for pair in text.split('&').filter(|it| !it.is_empty() && !it.starts_with("X-Amz-")) {
            let pair = decode(pair);
            let (name, value) =
                pair.split_once('=').map_or((&*pair, None), |it| (it.0, Some(it.1)));
            if all.len() == PARAMETERS_MAX || pair.len() > PARAMETER_BYTES_MAX && name != CURSOR {
                return Err(format!(
                    "a query has at most {PARAMETERS_MAX} parameters of {PARAMETER_BYTES_MAX} bytes each"
                ));
            }
            all.push((name.to_owned(), value.map(str::to_owned)));
        }
        Ok(Self(all))
    }

    /// Keeps only the parameters in `names` that have a value. Fails if one of them occurs more
    /// than once.
    pub(super) fn only(mut self, names: &[&str]) -> Result<Self, String> {
        self.0.retain(|it| names.contains(&it.0.as_str()) && it.1.is_some());
        let is_repeated = |name: &&&str| self.0.iter().filter(|it| it.0 == **name).count() > 1;
        match names.iter().find(is_repeated) {
            Some(name) => Err(format!("the parameter {name} is given twice")),
            None => Ok(self),
        }
    }

    pub(super) fn pairs(&self) -> Vec<(&str, Option<&str>)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect()
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|it| it.0 == name)?.1.as_deref()
    }

    /// Returns the first `count` parameters in the form for an audit record. A repeated parameter
    /// becomes a list of its values.
    pub(super) fn recorded(&self, count: usize) -> impl Iterator<Item = (&str, Value)> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in self.pairs().into_iter().filter(|it| it.0 != CURSOR).take(count) {
            all.entry(name).or_default().push(value.unwrap_or("true"));
        }
        all.into_iter()
            .map(|(name, it)| (name, if let [one] = it[..] { one.into() } else { it.into() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_record_has_all_that_a_route_reads() {
        let recorded = |it: Query| it.recorded(usize::MAX).collect::<Value>();
        let query = Query::parse("lost=1&l%6Fst=2&confirm&cursor=key&X-Amz-Signature=0").unwrap();
        assert_eq!(recorded(query), json!({"lost": ["1", "2"], "confirm": "true"}));
        let only_table = |text| Query::parse(text).unwrap().only(&["table"]);
        assert_eq!(
            recorded(only_table("tableName=a&table&table=b").unwrap()),
            json!({"table": "b"})
        );
        assert!(only_table("table=a&table=b").unwrap_err().contains("twice"));
        assert!(Query::parse(&format!("signatures={}false", "%20".repeat(300))).is_err());
        assert!(Query::parse(&"copies=3&".repeat(129)).is_err());
    }
}
