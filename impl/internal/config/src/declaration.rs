//! The macro that turns one declaration of each setting into its field, its default and its flag.

/// Declares the settings, and generates `Config`, `Flags`, `RouterFlags` and the module `defaults` from them.
///
/// ```text
/// /// How often a leader sends heartbeats.
/// #[arg(long, value_name = "MS", env = "RINGLEADER_HEARTBEAT_INTERVAL_MS")]
/// heartbeat_interval_ms: u64 = 50,
/// ```
///
/// The comment is the flag's help. A setting with `#[arg(skip)]` has no flag, so only the file can set it. A setting
/// without a default is an `Option` in `Config`, unless it is in the section `required`. `#[omit_if = "function"]` leaves
/// a value out when a configuration is written to a file. The section `routers` holds plain fields of `RouterFlags`.
///
/// The parts of a setting must come in this order: the comment, `#[omit_if]`, `#[arg]`, `#[serde]`. The comment and
/// `#[arg]` are required. The compiler reports any other order as "no rules expected" a token.
macro_rules! settings {
    (
        required { $($(#[doc = $required_doc:literal])+ #[arg $required_arg:tt] $required:ident: $required_type:ty,)* }
        nodes { $($nodes:tt)* }
        nodes_and_routers { $($both:tt)* }
        routers { $($routers:tt)* }
    ) => {
        settings!(@node { $($(#[doc = $required_doc])+ #[arg $required_arg] $required: $required_type,)* } $($nodes)* $($both)*);
        settings!(@router { $($routers)* } $($both)*);
    };

    (
        @node { $($(#[doc = $required_doc:literal])+ #[arg $required_arg:tt] $required:ident: $required_type:ty,)* }
        $(
            $(#[doc = $doc:literal])+
            $(#[omit_if = $omit_if:literal])?
            #[arg $arg:tt]
            $(#[serde $serde:tt])?
            $name:ident: $type:ty $(= $default:expr)?,
        )*
    ) => {
        /// The configuration of one node or router.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(try_from = "Flags")]
        pub struct Config {
            $($(#[doc = $required_doc])+ pub $required: $required_type,)*
            $(
                $(#[doc = $doc])+
                $(#[serde(skip_serializing_if = $omit_if)])?
                pub $name: setting_type!($type $(, $default)?),
            )*
            /// The settings of the cache, which only a router has.
            #[serde(skip)]
            pub cache: Option<cache::Settings>,
            /// Whether the log's files are sparse, which only a database of `local -inMemory` asks for.
            #[serde(skip)]
            pub has_sparse_log: bool,
            /// Whether the node that a router asked for the cluster's settings has the setting `regions`.
            #[serde(skip)]
            pub joins_regions: bool,
        }

        /// The settings of a node as flags, variables or a file give them. A setting that was not given is `None`.
        #[derive(Clone, Debug, Default, clap::Args, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        #[command(next_help_heading = "Settings (flags override the environment, which overrides the file)")]
        pub struct Flags {
            $($(#[doc = $required_doc])+ #[arg $required_arg] $required: Option<$required_type>,)*
            $($(#[doc = $doc])+ #[arg $arg] $(#[serde $serde])? $name: Option<$type>,)*
        }

        /// The default of each setting that has one.
        pub mod defaults {
            use super::*;

            $($(pub fn $name() -> $type { $default })?)*
        }

        impl TryFrom<Flags> for Config {
            type Error = &'static str;

            fn try_from(given: Flags) -> Result<Self, Self::Error> {
                Ok(Self {
                    $($required: given.$required.ok_or(concat!("missing field `", stringify!($required), "`"))?,)*
                    $($name: setting_value!(given.$name $(, $default)?),)*
                    cache: None,
                    has_sparse_log: false,
                    joins_regions: false,
                })
            }
        }
    };

    (
        @router { $($routers:tt)* }
        $(
            $(#[doc = $doc:literal])+
            $(#[omit_if = $omit_if:literal])?
            #[arg $arg:tt]
            $(#[serde $serde:tt])?
            $name:ident: $type:ty $(= $default:expr)?,
        )*
    ) => {
        /// The settings of a router as flags, variables or a file give them. A setting that was not given is `None`.
        #[derive(Clone, Debug, Default, clap::Args, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        #[command(next_help_heading = "Settings (flags override the environment, which overrides the file)")]
        pub struct RouterFlags {
            $($routers)*
            $($(#[doc = $doc])+ #[arg $arg] $(#[serde $serde])? $name: Option<$type>,)*
        }

        impl RouterFlags {
            /// Returns `base` with the settings that routers share with nodes taken from these flags.
            pub fn applied_to(self, base: Config) -> Config {
                Config { $($name: setting_value!(self.$name $(, $default)?),)* ..base }
            }
        }
    };
}

/// The type of a setting in `Config`: an `Option`, unless the setting has a default.
macro_rules! setting_type {
    ($type:ty) => { Option<$type> };
    ($type:ty, $default:expr) => { $type };
}

/// The value of a setting in `Config`: the value that was given, or else the default.
macro_rules! setting_value {
    ($given:expr) => {
        $given
    };
    ($given:expr, $default:expr) => {
        $given.unwrap_or_else(|| $default)
    };
}

pub(super) use {setting_type, setting_value, settings};
