//! Logging. The filter can be changed while the process runs.
//!
//! Lines go to standard error. Changes of state are logged at level info, requests at debug. An error means that
//! a person must act. Item contents and credentials are never logged.

use std::fmt;
use std::io::IsTerminal as _;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use parking_lot::Mutex;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt as fmt_layer, reload};

/// How a process logs.
#[derive(Args, Clone, Debug)]
pub struct TelemetryArgs {
    /// Log filter: `level` or `target=level,...`. It can be changed on the ops port.
    #[arg(long, env = "STATOR_LOG_FILTER", default_value = "info,openraft=error")]
    pub log_filter: String,

    /// Format of log lines.
    #[arg(long, env = "STATOR_LOG_FORMAT", default_value = "text")]
    pub log_format: LogFormat,
}

impl Default for TelemetryArgs {
    fn default() -> Self {
        Self { log_filter: "info".to_owned(), log_format: LogFormat::Text }
    }
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object in each line, for log collectors.
    Json,
}

/// Why logging could not be set up or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TelemetryError {
    /// The text is not a log filter.
    #[error("invalid log filter: {0}")]
    InvalidFilter(String),
    /// The process has a subscriber already.
    #[error("logging is set up already")]
    AlreadyInitialized,
    /// The subscriber is gone.
    #[error("the log filter can no longer be changed")]
    Gone,
}

/// Reads and changes the log filter of the running process.
#[derive(Clone)]
pub struct LogFilterHandle {
    filter: Arc<dyn FilterControl>,
    moved: MovedModules,
    /// The filter without the directives for moved modules. Otherwise these would outlive an edit of the text.
    given: Arc<Mutex<String>>,
}

/// Pairs of the log target that a module had in an earlier release, and the one that it has now.
pub type MovedModules = &'static [(&'static str, &'static str)];

trait FilterControl: Send + Sync {
    fn current(&self) -> Option<String>;
    fn replace(&self, filter: EnvFilter) -> bool;
}

impl<S: 'static> FilterControl for reload::Handle<EnvFilter, S> {
    fn current(&self) -> Option<String> {
        self.with_current(ToString::to_string).ok()
    }

    fn replace(&self, filter: EnvFilter) -> bool {
        self.reload(filter).is_ok()
    }
}

impl LogFilterHandle {
    /// A handle without effect on the log, for tests.
    #[must_use]
    pub fn detached(filter: &str) -> Self {
        let filter = EnvFilter::try_new(filter).unwrap_or_default();
        let given = Arc::new(Mutex::new(filter.to_string()));
        let (layer, handle) = reload::Layer::<EnvFilter, Registry>::new(filter);
        Self { filter: Arc::new(Detached { handle, _layer: layer }), moved: &[], given }
    }

    /// The present filter.
    ///
    /// # Errors
    /// When the subscriber is gone.
    pub fn get(&self) -> Result<String, TelemetryError> {
        self.filter.current().map(|_| self.given.lock().clone()).ok_or(TelemetryError::Gone)
    }

    /// Changes the filter.
    ///
    /// # Errors
    /// When the text is not a log filter. The old filter stays.
    pub fn set(&self, filter: &str) -> Result<(), TelemetryError> {
        let (plain, extended) = (parse_filter(filter)?, with_moved_modules(filter, self.moved));
        let mut given = self.given.lock();
        if !self.filter.replace(parse_filter(&extended)?) {
            return Err(TelemetryError::Gone);
        }
        *given = plain.to_string();
        Ok(())
    }
}

impl fmt::Debug for LogFilterHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LogFilterHandle").field(&self.filter.current()).finish()
    }
}

struct Detached {
    handle: reload::Handle<EnvFilter, Registry>,
    /// Kept because `handle` works only as long as the layer exists.
    _layer: reload::Layer<EnvFilter, Registry>,
}

impl FilterControl for Detached {
    fn current(&self) -> Option<String> {
        self.handle.current()
    }

    fn replace(&self, filter: EnvFilter) -> bool {
        self.handle.replace(filter)
    }
}

/// Sets up logging for the process. Call it once, at the start of `main`.
///
/// # Errors
/// When the filter does not parse or logging is set up already.
pub fn init(args: &TelemetryArgs) -> Result<LogFilterHandle, TelemetryError> {
    init_with_moved_modules(args, &[])
}

/// Like [`init`], but a filter that names the old target of a moved module also applies to its new one.
///
/// # Errors
/// When the filter does not parse or logging is set up already.
pub fn init_with_moved_modules(
    args: &TelemetryArgs,
    moved: MovedModules,
) -> Result<LogFilterHandle, TelemetryError> {
    let TelemetryArgs { log_filter, log_format } = args;
    let given = Arc::new(Mutex::new(parse_filter(log_filter)?.to_string()));
    let log_filter = &with_moved_modules(log_filter, moved);
    let (filter, handle) = reload::Layer::new(parse_filter(log_filter)?);
    let lines =
        fmt_layer::layer().with_writer(std::io::stderr).with_ansi(std::io::stderr().is_terminal());
    let lines = match log_format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    tracing_subscriber::registry()
        .with(filter)
        .with(lines)
        .try_init()
        .map_err(|_| TelemetryError::AlreadyInitialized)?;
    Ok(LogFilterHandle { filter: Arc::new(handle), moved, given })
}

/// Returns `filter` with a directive for the new target of each moved module that one of its directives covers.
fn with_moved_modules(filter: &str, moved: MovedModules) -> String {
    let mut directives: Vec<_> = filter
        .split(',')
        .map(str::trim)
        .map(|directive| directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len())))
        .filter(|(target, _)| target.contains("::"))
        .collect();
    // Of two directives for one target the later one counts. So the most specific ones come last, and then the user's own.
    directives.sort_by_key(|(target, _)| target.len());
    let mut extended = String::new();
    for (target, rest) in directives {
        for (old, new) in moved {
            if let Some(below) =
                target.strip_prefix(old).or_else(|| old.starts_with(target).then_some(""))
            {
                let rest = if rest.is_empty() { "=trace" } else { rest };
                extended.extend([new, below, rest, ","]);
            }
        }
    }
    extended + filter.trim()
}

fn parse_filter(filter: &str) -> Result<EnvFilter, TelemetryError> {
    let filter = filter.trim();
    if filter.is_empty() {
        return Err(TelemetryError::InvalidFilter("empty".to_owned()));
    }
    // `EnvFilter` would take a misspelt level for the name of a module, and switch everything else off.
    let is_level = |word: &str| word.parse::<LevelFilter>().is_ok();
    let lonely = |word: &&str| !word.contains(['=', '[', ':']) && !is_level(word);
    if let Some(word) = filter.split(',').map(str::trim).find(lonely) {
        let reason = format!("{word:?} is not a level. For a module, add one: {word}=debug");
        return Err(TelemetryError::InvalidFilter(reason));
    }
    EnvFilter::try_new(filter).map_err(|error| TelemetryError::InvalidFilter(error.to_string()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn the_filter_reads_back_without_the_directives_for_moved_modules() {
        let moved = &[("node::items", "node_items")];
        let handle = LogFilterHandle { moved, ..LogFilterHandle::detached("info") };
        handle.set("node::items=debug").unwrap();
        assert_eq!(handle.get().unwrap(), "node::items=debug");
        assert!(handle.filter.current().unwrap().contains("node_items=debug"));
    }

    #[test]
    fn a_filter_for_the_old_target_of_a_module_applies_to_its_new_one() {
        let moved =
            &[("node::cluster::items", "node_items"), ("node::cluster::tables", "node_tables")];
        let check = |filter: &str, expected: &[&str]| {
            let filter = parse_filter(&with_moved_modules(filter, moved)).unwrap().to_string();
            let mut new: Vec<_> =
                filter.split(',').filter(|part| part.starts_with("node_")).collect();
            new.sort_unstable();
            assert_eq!(new, expected, "{filter}");
        };
        check("info,node=debug,other::module=warn", &[]);
        check("info,node::cluster::items::read=debug", &["node_items::read=debug"]);
        check("node::cluster::items", &["node_items=trace"]);
        check(
            "node::cluster::items=warn,node::cluster=debug",
            &["node_items=warn", "node_tables=debug"],
        );
        check("node_items=error,node::cluster::items=debug", &["node_items=error"]);
    }

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        telemetry: TelemetryArgs,
    }

    #[test]
    fn the_defaults_are_text_at_info() {
        let args = Cli::parse_from(["program"]).telemetry;
        assert_eq!(
            (args.log_filter.as_str(), args.log_format),
            ("info,openraft=error", LogFormat::Text)
        );
        let args = Cli::parse_from(["program", "--log-format", "json"]).telemetry;
        assert_eq!(args.log_format, LogFormat::Json);
    }

    #[test]
    fn a_filter_can_be_changed_and_a_bad_one_leaves_the_old_in_force() {
        let handle = LogFilterHandle::detached("info");
        handle.set("stator_kit=debug,warn").unwrap();
        let changed = handle.get().unwrap();
        assert!(changed.contains("stator_kit=debug"), "{changed}");
        for bad in ["", "  ", "stator_kit=loud", "a=b=c", "inof", "warn,inof"] {
            assert!(matches!(handle.set(bad), Err(TelemetryError::InvalidFilter(_))), "{bad:?}");
        }
        assert_eq!(handle.get().unwrap(), changed);
    }
}
