//! Catches the panics of a model, so that a check can show the steps that lead to them.

use ringleader_trace::Trace;
use std::any::Any;
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

/// The built-in property that no step of a model panics.
pub const NO_PANIC: &str = "NO-PANIC";
/// The name under which a check reports that a property panics. That is an error in the property, and says nothing
/// about the protocol.
pub const NO_PROPERTY_PANIC: &str = "NO-PANIC-IN-PROPERTY";
/// The prefix of the trace note that contains a panic message.
pub(crate) const PANICS: &str = "panics: ";
/// The prefix of a panic message that indicates a mistake in a model's setup rather than in its
/// protocol.
pub const WRONG_SETUP: &str = "wrong setup: ";
/// The label of the last step in a trace that ends because listing a state's actions panicked.
pub const LISTING_ACTIONS: &str = "the actions are listed";
/// The label of the last step in a trace that ends because a property panicked.
pub const EVALUATING_PROPERTIES: &str = "the properties are evaluated";

thread_local! {
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
    /// The source location of this thread's last panic inside `caught`.
    static LOCATION: Cell<Option<String>> = const { Cell::new(None) };
}

/// A panic that was caught.
#[derive(Debug)]
pub struct Panic {
    message: String,
    location: Option<String>,
}

impl Panic {
    /// Returns the panic's message and source location, as notes for the step that panicked.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let message =
            format!("{PANICS}{}", self.message.split_whitespace().collect::<Vec<_>>().join(" "));
        [message].into_iter().chain(self.location.as_ref().map(|it| format!("at {it}"))).collect()
    }
}

/// Returns the message of the panic that ends a trace, and its source location if known.
pub(crate) fn ending_of(trace: &Trace) -> Option<(&str, Option<&str>)> {
    let notes = &trace.steps.last()?.notes;
    let at = notes.iter().position(|it| it.starts_with(PANICS))?;
    Some((&notes[at][PANICS.len()..], notes.get(at + 1).and_then(|it| it.strip_prefix("at "))))
}

/// Extracts the message from a panic payload.
pub(crate) fn message_of(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// Runs `work`, and returns any panic as an error without printing it, because a search may hit the
/// same panic many times.
///
/// # Errors
///
/// If `work` panics.
pub fn caught<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    install_hook();
    let was_catching = IS_CATCHING.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CATCHING.set(was_catching);
    result.map_err(|it| Panic { message: message_of(&*it).to_owned(), location: LOCATION.take() })
}

/// Installs a hook that silences panics inside [`caught`]. If `RUST_BACKTRACE` is set, the first
/// such panic is still printed with its backtrace.
fn install_hook() {
    static INSTALL: Once = Once::new();
    // A thread that is panicking cannot change the hook.
    if INSTALL.is_completed() || std::thread::panicking() {
        return;
    }
    INSTALL.call_once(|| {
        let owes_backtrace =
            AtomicBool::new(std::env::var_os("RUST_BACKTRACE").is_some_and(|it| it != "0"));
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let is_catching = IS_CATCHING.get();
            if is_catching {
                LOCATION.set(info.location().map(|it| format!("{}:{}", it.file(), it.line())));
            }
            if !is_catching || owes_backtrace.swap(false, Ordering::Relaxed) {
                previous(info);
            }
        }));
    });
}
