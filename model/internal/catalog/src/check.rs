//! Re-exports the checks of a world from [`ringleader_world`], and the checks of a `Spec` from
//! [`ringleader_engine`].

pub use ringleader_engine::check::specs;
pub use ringleader_world::check::{liveness, safety, walk};
