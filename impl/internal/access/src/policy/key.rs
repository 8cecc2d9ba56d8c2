//! The condition keys, and their values in a request.

use super::Effect;
use std::borrow::Cow;
use std::cell::Cell;

/// The maximum number of comparison steps for evaluating the policies of one request, which take
/// about 20 ms.
const STEPS_MAX: usize = 2_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Attributes,
    EnclosingOperation,
    FullTableScan,
    LeadingKeys,
    ReturnConsumedCapacity,
    ReturnValues,
    Select,
    /// The account of the principal and of the resource, which are always the same.
    Account,
    CurrentTime,
    EpochTime,
    PrincipalArn,
    PrincipalTag(String),
    PrincipalType,
    RequestTag(String),
    RequestedRegion,
    ResourceTag(String),
    SecureTransport,
    SourceIp,
    TagKeys,
    UserAgent,
    UserId,
    UserName,
}

impl Key {
    /// Parses the name of a condition key. Names are case-insensitive, so the name of a tag is
    /// stored in lower case.
    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let lower = name.to_lowercase();
        let (start, tag) = lower.split_at(lower.find('/').map_or(lower.len(), |it| it + 1));
        let is_tag = !tag.is_empty() && !tag.contains(['*', '?', '$']);
        Ok(match start {
            "dynamodb:attributes" => Self::Attributes,
            "dynamodb:enclosingoperation" => Self::EnclosingOperation,
            "dynamodb:fulltablescan" => Self::FullTableScan,
            "dynamodb:leadingkeys" | "dynamodb:firstpartitionkeyvalues" => Self::LeadingKeys,
            "dynamodb:returnconsumedcapacity" => Self::ReturnConsumedCapacity,
            "dynamodb:returnvalues" => Self::ReturnValues,
            "dynamodb:select" => Self::Select,
            "aws:principalaccount" | "aws:resourceaccount" => Self::Account,
            "aws:currenttime" => Self::CurrentTime,
            "aws:epochtime" => Self::EpochTime,
            "aws:principalarn" => Self::PrincipalArn,
            "aws:principaltag/" if is_tag => Self::PrincipalTag(tag.to_owned()),
            "aws:principaltype" => Self::PrincipalType,
            "aws:requesttag/" if is_tag => Self::RequestTag(tag.to_owned()),
            "aws:requestedregion" => Self::RequestedRegion,
            "aws:resourcetag/" if is_tag => Self::ResourceTag(tag.to_owned()),
            "aws:securetransport" => Self::SecureTransport,
            "aws:sourceip" => Self::SourceIp,
            "aws:tagkeys" => Self::TagKeys,
            "aws:useragent" => Self::UserAgent,
            "aws:userid" => Self::UserId,
            "aws:username" => Self::UserName,
            _ => return Err(format!("the condition key {name:?} is not supported")),
        })
    }

    pub(super) fn is_multivalued(&self) -> bool {
        matches!(self, Self::Attributes | Self::LeadingKeys | Self::TagKeys)
    }
}

/// The values that a request has for a condition key.
#[derive(Debug)]
pub(crate) enum Values<'a> {
    One(Cow<'a, str>),
    /// A list of values, which is empty if the key is absent.
    Many(Vec<Cow<'a, str>>),
    /// The request could touch any value, as with the keys of a scan. A condition on it is decided
    /// against the caller.
    Unbounded,
    /// The values are not known until a later check. A condition on them is decided in the caller's
    /// favor.
    Undetermined,
}

impl Values<'_> {
    pub(crate) const ABSENT: Self = Self::Many(Vec::new());

    /// Returns the same values, without copying any text.
    pub(crate) fn borrowed(&self) -> Values<'_> {
        match self {
            Self::One(value) => Values::One(Cow::Borrowed(value)),
            Self::Many(values) => values.iter().map(|it| &**it).collect(),
            Self::Unbounded => Values::Unbounded,
            Self::Undetermined => Values::Undetermined,
        }
    }

    pub(super) fn listed(&self) -> &[Cow<'_, str>] {
        match self {
            Self::One(value) => std::slice::from_ref(value),
            Self::Many(values) => values,
            Self::Unbounded | Self::Undetermined => &[],
        }
    }
}

impl<'a, T: Into<Cow<'a, str>>> From<Option<T>> for Values<'a> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::ABSENT, |it| Self::One(it.into()))
    }
}

impl<'a, T: Into<Cow<'a, str>>> FromIterator<T> for Values<'a> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Self::Many(values.into_iter().map(Into::into).collect())
    }
}

/// A request, as conditions see it.
pub(crate) trait Context {
    /// Returns the values of a key, as a statement with the given effect should see them.
    fn values(&self, key: &Key, effect: Effect) -> Values<'_>;
}

/// Limits the work of evaluating policies for one request. Without a limit, the work would grow
/// with the length of the patterns times the number of attributes.
#[derive(Debug, Default)]
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    /// Spends steps from the budget, and returns whether the work may continue.
    pub(crate) fn spend(&self, steps: usize) -> bool {
        self.0.update(|it| it.saturating_add(steps));
        !self.is_spent()
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.0.get() > STEPS_MAX
    }
}

/// The environment in which the parts of one statement are evaluated.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) context: &'a dyn Context,
    pub(super) budget: &'a Budget,
    pub(super) effect: Effect,
}

impl<'a> Scope<'a> {
    pub(super) fn values(self, key: &Key) -> Values<'a> {
        if !self.budget.spend(16) {
            return Values::Unbounded;
        }
        let values = self.context.values(key, self.effect);
        // Charge more for a text that had to be built than for one that is only borrowed.
        let steps = |it: &Cow<'_, str>| if let Cow::Owned(text) = it { 32 + text.len() } else { 4 };
        self.budget.spend(values.listed().iter().map(steps).sum());
        values
    }
}
