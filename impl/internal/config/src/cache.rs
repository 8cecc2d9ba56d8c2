//! The settings of a router's cache.

const BYTES_MIN: u64 = 4_096;
const TTL_DEFAULT: u64 = 5;
const TTL_MAX: u64 = 86_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    pub bytes: u64,
    pub ttl_seconds: u64,
}

impl Settings {
    /// Validates the cache settings. Returns `None` if the router has no cache.
    pub fn new(bytes: Option<u64>, ttl: Option<u64>) -> Result<Option<Self>, String> {
        match (bytes, ttl.unwrap_or(TTL_DEFAULT)) {
            (None, _) if ttl.is_some() => {
                Err("cache_ttl: there is no cache without cache_bytes".into())
            }
            (None | Some(0), _) => Ok(None),
            (Some(bytes @ ..BYTES_MIN), _) => {
                Err(format!("cache_bytes: {bytes} is neither 0 nor at least {BYTES_MIN}"))
            }
            (Some(bytes), ttl_seconds @ 1..=TTL_MAX) => Ok(Some(Self { bytes, ttl_seconds })),
            (Some(_), ttl) => {
                Err(format!("cache_ttl: {ttl} is not between 1 and {TTL_MAX} seconds"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_that_cannot_work_is_refused_by_its_name() {
        assert_eq!(
            [Settings::new(None, None), Settings::new(Some(0), Some(9))],
            [Ok(None), Ok(None)]
        );
        assert_eq!(
            Settings::new(Some(4_096), None),
            Ok(Some(Settings { bytes: 4_096, ttl_seconds: 5 }))
        );
        for (bytes, ttl, name) in [
            (None, Some(1), "cache_ttl"),
            (Some(4_095), None, "cache_bytes"),
            (Some(4_096), Some(0), "cache_ttl"),
            (Some(4_096), Some(u64::MAX), "cache_ttl"),
        ] {
            assert!(Settings::new(bytes, ttl).unwrap_err().starts_with(name));
        }
    }
}
