//! The settings of backups, exports and imports.

use super::Config;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// A folder, or a prefix in an S3 bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    Folder(PathBuf),
    S3 { bucket: String, prefix: String },
}

fn is_bucket_name(name: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_alphanumeric();
    name.starts_with(is_plain)
        && name.ends_with(is_plain)
        && name.chars().all(|it| is_plain(it) || "._-".contains(it))
}

impl FromStr for Location {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("{text:?} is neither a folder nor s3://BUCKET or s3://BUCKET/PREFIX");
        match text.split_once("://") {
            Some(("s3", rest)) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let (bucket, prefix) = (bucket.to_owned(), prefix.trim_end_matches('/').to_owned());
                is_bucket_name(&bucket).then_some(Self::S3 { bucket, prefix }).ok_or_else(invalid)
            }
            Some(_) => Err(invalid()),
            None => std::path::absolute(text).map(Self::Folder).map_err(|_| invalid()),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => path.display().fmt(f),
            Self::S3 { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

/// The S3 service to use. Settings that are not given come from AWS's environment variables.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct S3 {
    /// The address of an S3-compatible service, in place of AWS's.
    #[arg(
        id = "s3_endpoint",
        long = "s3-endpoint",
        value_name = "URL",
        env = "RINGLEADER_S3_ENDPOINT"
    )]
    pub endpoint: Option<String>,
    /// The region of the S3 buckets.
    #[arg(id = "s3_region", long = "s3-region", value_name = "NAME", env = "RINGLEADER_S3_REGION")]
    pub region: Option<String>,
}

impl S3 {
    pub fn check_endpoint(text: &str) -> Result<(), String> {
        let url = text
            .parse::<hyper::Uri>()
            .ok()
            .filter(|it| matches!(it.scheme_str(), Some("http" | "https")));
        url.map(drop)
            .ok_or_else(|| format!("the S3 endpoint {text:?} is no http:// or https:// URL"))
    }
}

/// A bucket that exports and imports may name: `s3://NAME`, `NAME=LOCATION`, or `*=FOLDER` for any subfolder.
#[derive(Clone, Debug)]
pub struct NamedBucket {
    name: String,
    pub location: Location,
}

impl FromStr for NamedBucket {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is none of s3://NAME, NAME=LOCATION and *=FOLDER");
        let own_name = || Some((text.strip_prefix("s3://")?.trim_end_matches('/'), text));
        let (name, location) = text.split_once('=').or_else(own_name).ok_or_else(invalid)?;
        let location = location.parse()?;
        let is_valid =
            is_bucket_name(name) || (name == "*" && matches!(location, Location::Folder(_)));
        is_valid.then(|| Self { name: name.to_owned(), location }).ok_or_else(invalid)
    }
}

impl fmt::Display for NamedBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.location)
    }
}

impl NamedBucket {
    /// Returns the location of the bucket called `name`, if this entry allows that bucket.
    pub fn find(&self, name: &str) -> Option<Location> {
        match &self.location {
            _ if !is_bucket_name(name) => None,
            Location::Folder(path) if self.name == "*" => Some(Location::Folder(path.join(name))),
            Location::Folder(_) | Location::S3 { .. } => {
                (self.name == name).then(|| self.location.clone())
            }
        }
    }
}

impl Config {
    pub fn archive_location(&self) -> Result<Option<Location>, String> {
        self.archive.as_deref().map(str::parse).transpose().map_err(|it| format!("archive: {it}"))
    }

    pub fn named_buckets(&self) -> Result<Vec<NamedBucket>, String> {
        self.buckets.iter().map(|it| it.parse().map_err(|it| format!("buckets: {it}"))).collect()
    }

    pub fn s3(&self) -> S3 {
        S3 { endpoint: self.s3_endpoint.clone(), region: self.s3_region.clone() }
    }
}

pub(super) fn check(config: &Config) -> Result<(), String> {
    config.archive_location()?;
    config.named_buckets()?;
    config.s3_endpoint.as_deref().map(S3::check_endpoint).transpose()?;
    let sizes = [
        ("backup_rate", config.backup_rate, 1 << 20),
        ("archive_backlog_bytes", config.archive_backlog_bytes, 1 << 10),
    ];
    let small = sizes.into_iter().find(|(_, bytes, least)| bytes < least);
    small.map_or(Ok(()), |(name, bytes, least)| Err(format!("{name}: {bytes} is below {least}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_reaches_only_the_buckets_that_are_named() {
        let find = |entry: &str, name| {
            entry.parse::<NamedBucket>().unwrap().find(name).map(|it| it.to_string())
        };
        assert_eq!(find("s3://lake", "lake").unwrap(), "s3://lake");
        assert_eq!(find("out=s3://lake/team/", "out").unwrap(), "s3://lake/team");
        assert_eq!(find("*=/srv", "out").unwrap(), "/srv/out");
        assert_eq!(find("out=s3://lake", "lake"), None);
        for name in ["..", ".", "", "a/../..", "/etc", "*"] {
            assert_eq!(find("*=/srv", name), None);
        }
        for entry in ["/srv", "s3://lake/team", "*=s3://lake", "a=gs://lake", "a="] {
            assert!(entry.parse::<NamedBucket>().is_err(), "{entry}");
        }
    }
}
