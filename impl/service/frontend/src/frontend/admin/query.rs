//! The query of an administrative request. It is read once, for the route and for the audit record.

use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::collections::BTreeMap;

/// A query with more than an audit record keeps is refused.
const PARAMETERS_MAX: usize = 128;
const PARAMETER_BYTES_MAX: usize = 300;

/// It holds a key, so it is long and never recorded.
const CURSOR: &str = "cursor";

/// The decoded parameters in their order. A flag has no value.
#[derive(Debug, Default)]
pub(super) struct Query(Vec<(String, Option<String>)>);

impl Query {
    /// Leaves out the signature of a presigned URL.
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

    /// Keeps only the parameters that a route reads by name, each of which may occur once.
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

    /// The first `count` parameters as an audit record has them. A repeated one is the list of its values.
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
