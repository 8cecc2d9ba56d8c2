//! Compares and normalizes decimals without rounding. Two decimals are the same value only if they
//! are exactly the same number.

/// Splits a decimal into its sign, its significant digits, and the power of ten of its first digit.
fn parts(literal: &str) -> Option<(bool, String, i64)> {
    let unsigned = literal.strip_prefix('-').unwrap_or(literal);
    let (mantissa, power) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let significant = all.trim_start_matches('0');
    let first = i64::try_from(significant.len()).ok()? - i64::try_from(fraction.len()).ok()? - 1;
    let power = if significant.is_empty() { 0 } else { first.checked_add(power.parse().ok()?)? };
    Some((unsigned != literal, significant.trim_end_matches('0').to_owned(), power))
}

/// Whether two JSON numbers are exactly equal.
pub(super) fn are_equal(one: &str, other: &str) -> bool {
    parts(one).is_some_and(|one| Some(one) == parts(other))
}

/// Returns the canonical spelling of a JSON decimal. `rounded` is the spelling of the nearest
/// 64-bit float, and is used if it is exactly the same number.
pub(super) fn spelling(literal: &str, rounded: String) -> String {
    if are_equal(literal, &rounded) {
        return rounded;
    }
    let Some((is_negative, digits, power)) = parts(literal) else { return literal.to_owned() };
    let (first, rest) = digits.split_at(digits.len().min(1));
    let sign = if is_negative { "-" } else { "" };
    let rest = if rest.is_empty() { "0" } else { rest };
    if power == 0 {
        format!("{sign}{first}.{rest}")
    } else {
        format!("{sign}{first}.{rest}e{power}")
    }
}

#[cfg(test)]
mod tests {
    use crate::format::datum::Datum;

    #[test]
    fn decimals_are_equal_exactly_if_they_are_the_same_number() {
        let classes: [&[&str]; 7] = [
            &["1.0", "1.00", "1e0", "10E-1", "0.1e+1"],
            &["1.00000000000000000001", "100000000000000000001e-20", "1.000000000000000000010"],
            &["1.00000000000000000002"],
            &["-1.00000000000000000001"],
            &["0.0", "0e7"],
            &["1e-400", "0.1e-399"],
            &["1"],
        ];
        let all = || {
            classes.iter().enumerate().flat_map(|(class, it)| it.iter().map(move |it| (class, *it)))
        };
        for ((class, one), (other_class, other)) in
            all().flat_map(|one| all().map(move |it| (one, it)))
        {
            let values = [one, other].map(|it| Datum::of_json(it).unwrap());
            assert_eq!(values[0] == values[1], class == other_class, "{one} and {other}");
            let [one_written, other_written] = values.each_ref().map(serde_json::Value::from);
            assert_eq!(one_written == other_written, class == other_class, "{one} and {other}");
        }
    }
}
