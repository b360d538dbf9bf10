//! The journal of a run: lines of JSON that are only appended. It resumes the run, and takes it back.
//!
//! A run syncs the intents of a few writes before it sends them. That sync also covers the outcomes of the writes before. So after a
//! kill or a power loss, only the last intents are in doubt. The calls block: the command has nothing else to do meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stator_model::Item;
use stator_model::json::item_to_json;
use xxhash_rust::xxh3::xxh3_64;

use super::conflicts::Conflict;
use super::goal::{Change, Goal, Intent};
use super::tally::Tally;
use crate::name::segment;
use crate::table::Table;

const FORMAT: &str = "stator-journal";
const VERSION: u32 = 1;

/// The first line.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Header {
    format: String,
    version: u32,
    table: String,
    table_id: String,
    /// The first and the last millisecond of an undo. A resumed run must not read `10m ago` anew.
    pub(super) period: Option<[u64; 2]>,
}

/// A further line.
#[derive(Serialize, Deserialize)]
pub(super) enum Record {
    /// The run is about to send this write.
    Intent(Intent),
    Written(Change),
    Conflict(Conflict),
    /// No earlier intent is in doubt: those without an outcome did not happen.
    Settled,
    /// The source is done up to this position.
    Checkpoint(Value),
    /// The run was resumed here. Its source may now form other batches than before.
    Resumed,
    /// Another run has begun to take this one back. A second one could not tell this run's values from later, equal ones.
    TakenBack,
}

impl Record {
    /// Returns the key of the item whose outcome this is.
    pub(super) fn key(&self) -> Option<&Item> {
        match self {
            Self::Written(Change { key, .. }) | Self::Conflict(Conflict { key, .. }) => Some(key),
            Self::Intent(_)
            | Self::Settled
            | Self::Checkpoint(_)
            | Self::Resumed
            | Self::TakenBack => None,
        }
    }
}

/// The journal of a run in progress. It holds a lock on its file.
pub(super) struct Journal {
    path: PathBuf,
    file: File,
}

/// What a journal says of its run.
pub(super) struct State {
    pub(super) header: Header,
    /// The last checkpoint.
    pub(super) position: Option<Value>,
    /// The keys that have an outcome, but that the source may yield again. Each kill adds at most a batch.
    pub(super) done: BTreeSet<Vec<u8>>,
    /// The intents without an outcome, by key.
    pub(super) in_doubt: BTreeMap<Vec<u8>, Intent>,
    pub(super) tally: Tally,
    pub(super) is_taken_back: bool,
}

/// The files of a finished run. One that would be empty is left out.
pub(super) struct Files {
    pub(super) journal: Option<PathBuf>,
    pub(super) conflicts: Option<PathBuf>,
}

/// Returns bytes that are equal for equal keys.
pub(super) fn identity(key: &Item) -> Vec<u8> {
    item_to_json(key)
}

/// Returns the name of the journal while its run is unfinished. The same command on the same table finds it again.
pub(super) fn running_path(
    directory: &Path,
    table: &Table,
    verb: &str,
    flags: &Value,
) -> Result<PathBuf> {
    let hash = xxh3_64(format!("{} {flags}", table.description.table_id).as_bytes());
    Ok(directory.join(format!("{}-{verb}-{hash:016x}.running", segment(&table.name)?)))
}

impl Header {
    pub(super) fn new(table: &Table, period: Option<[u64; 2]>) -> Self {
        let table_id = table.description.table_id.clone();
        Self {
            format: FORMAT.to_owned(),
            version: VERSION,
            table: table.name.clone(),
            table_id,
            period,
        }
    }

    /// Checks that the journal was written for `table`, and not for another of the same name.
    pub(super) fn check(&self, table: &Table) -> Result<()> {
        ensure!(self.table == table.name, "the journal is of the table {}", self.table);
        let is_same = self.table_id == table.description.table_id;
        ensure!(is_same, "the journal is of another table with the name {}", self.table);
        Ok(())
    }
}

impl Journal {
    pub(super) fn create(path: &Path, header: Header) -> Result<(Self, State)> {
        let mut options = OpenOptions::new();
        // The journal has the items.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.append(true).create_new(true).open(path);
        let file = file.with_context(|| {
            format!("cannot create {}; --journal-dir names another directory", path.display())
        })?;
        let journal = Self::locked(path, file)?;
        journal.append_synced(&header)?;
        sync_directory(path)?;
        Ok((journal, State::new(header)))
    }

    /// Opens the journal of an unfinished run, if there is one.
    pub(super) fn resume(path: &Path) -> Result<Option<(Self, State)>> {
        let Some((journal, state)) = Self::open(path)? else { return Ok(None) };
        ensure!(
            !state.is_taken_back,
            "the unfinished run in {} was taken back. To begin a new one, delete that file",
            path.display()
        );
        journal.append_synced(&Record::Resumed)?;
        Ok(Some((journal, state)))
    }

    fn open(path: &Path) -> Result<Option<(Self, State)>> {
        let journal = match OpenOptions::new().append(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => Self::locked(path, opened.with_context(|| path.display().to_string())?)?,
        };
        if journal.file.metadata()?.len() == 0 {
            fs::remove_file(path)?;
            return Ok(None);
        }
        let (header, mut records) = Records::open(path)?;
        let mut state = State::new(header);
        let mut batch = Vec::new();
        for record in records.by_ref() {
            state.add(record?, &mut batch);
        }
        state.done.extend(batch);
        // A kill may have cut the last line.
        journal.file.set_len(records.whole_bytes)?;
        Ok(Some((journal, state)))
    }

    /// Marks the journal at `path` as taken back. That fails while its run is in progress.
    pub(super) fn mark_taken_back(path: &Path) -> Result<()> {
        let (journal, state) = Self::open(path)?.context("the journal is gone")?;
        if state.is_taken_back { Ok(()) } else { journal.append_synced(&Record::TakenBack) }
    }

    fn locked(path: &Path, file: File) -> Result<Self> {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                bail!("another process runs this command, with {}", path.display())
            }
            locked => locked?,
        }
        Ok(Self { path: path.to_owned(), file })
    }

    /// Appends a line, and returns when it is on the disk.
    fn append_synced(&self, line: &impl Serialize) -> Result<()> {
        self.append([line])?;
        self.sync()
    }

    /// Appends lines. They survive a kill, and after [`Self::sync`] also a power loss.
    pub(super) fn append<'a, T: Serialize + 'a>(
        &self,
        lines: impl IntoIterator<Item = &'a T>,
    ) -> Result<()> {
        let mut bytes = Vec::new();
        for line in lines {
            serde_json::to_writer(&mut bytes, line)?;
            bytes.push(b'\n');
        }
        (&self.file).write_all(&bytes).with_context(|| self.cannot_write())
    }

    /// Returns when all lines are on the disk.
    pub(super) fn sync(&self) -> Result<()> {
        self.file.sync_data().with_context(|| self.cannot_write())
    }

    fn cannot_write(&self) -> String {
        format!("cannot write {}", self.path.display())
    }

    /// Copies the conflicts into a file of their own, and gives both files a name that begins with `name`.
    pub(super) fn close(self, name: &str) -> Result<Files> {
        self.sync()?;
        let paths = |number: u32| {
            let suffix = if number == 1 { String::new() } else { format!("-{number}") };
            ["journal", "conflicts.jsonl"]
                .map(|ending| self.path.with_file_name(format!("{name}{suffix}.{ending}")))
        };
        let unused = (1..u32::MAX).map(paths).find(|paths| !paths.iter().any(|path| path.exists()));
        let [journal, conflicts] = unused.context("all names for the journal are taken")?;
        let mut copy = tempfile::NamedTempFile::new_in(directory_of(&self.path))?;
        let mut lines = BufWriter::new(&mut copy);
        let mut files = Files { journal: None, conflicts: None };
        for record in Records::open(&self.path)?.1 {
            match record? {
                Record::Written(_) => drop(files.journal.get_or_insert_with(|| journal.clone())),
                Record::Conflict(conflict) => {
                    writeln!(lines, "{}", serde_json::to_string(&conflict)?)?;
                    files.conflicts.get_or_insert_with(|| conflicts.clone());
                }
                _ => {}
            }
        }
        lines.flush()?;
        drop(lines);
        if let Some(path) = &files.conflicts {
            copy.as_file().sync_data()?;
            copy.persist(path)?;
        }
        match &files.journal {
            Some(path) => fs::rename(&self.path, path)?,
            None => fs::remove_file(&self.path)?,
        }
        sync_directory(&self.path)?;
        Ok(files)
    }
}

fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

fn sync_directory(file: &Path) -> io::Result<()> {
    File::open(directory_of(file))?.sync_all()
}

impl State {
    fn new(header: Header) -> Self {
        Self {
            header,
            position: None,
            done: BTreeSet::new(),
            in_doubt: BTreeMap::new(),
            tally: Tally::default(),
            is_taken_back: false,
        }
    }

    /// Takes the next record. `batch` has the keys with an outcome since the last checkpoint.
    fn add(&mut self, record: Record, batch: &mut Vec<Vec<u8>>) {
        self.tally.add(&record);
        match record {
            Record::Intent(intent) => {
                drop(self.in_doubt.insert(identity(&intent.change.key), intent))
            }
            Record::Written(Change { key, .. }) | Record::Conflict(Conflict { key, .. }) => {
                self.in_doubt.remove(&identity(&key));
                batch.push(identity(&key));
            }
            Record::Settled => self.in_doubt.clear(),
            Record::Checkpoint(position) => {
                self.position = Some(position);
                batch.clear();
            }
            Record::Resumed => self.done.extend(batch.drain(..)),
            Record::TakenBack => self.is_taken_back = true,
        }
    }
}

/// The records of a journal. A last line without its end does not count.
pub(super) struct Records {
    name: String,
    text: BufReader<File>,
    /// The length of the whole lines so far.
    whole_bytes: u64,
}

impl Records {
    pub(super) fn open(path: &Path) -> Result<(Header, Self)> {
        let name = path.display().to_string();
        let text = BufReader::new(File::open(path).with_context(|| name.clone())?);
        let mut records = Self { name, text, whole_bytes: 0 };
        let header = records.line::<Header>().and_then(Result::ok).filter(|it| it.format == FORMAT);
        let header = header.with_context(|| format!("{} is no journal of a run", records.name))?;
        ensure!(header.version <= VERSION, "a later release has written {}", records.name);
        Ok((header, records))
    }

    fn line<T: serde::de::DeserializeOwned>(&mut self) -> Option<Result<T>> {
        let mut line = Vec::new();
        let parsed = match self.text.read_until(b'\n', &mut line) {
            Ok(_) if !line.ends_with(b"\n") => return None,
            Ok(_) => serde_json::from_slice(&line).map_err(anyhow::Error::from),
            Err(error) => Err(error.into()),
        };
        let start = self.whole_bytes;
        self.whole_bytes += line.len() as u64;
        Some(parsed.with_context(|| format!("{} is damaged at byte {start}", self.name)))
    }
}

impl Iterator for Records {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        self.line()
    }
}

/// Fails if another run has begun to take back the journal at `path`.
pub(super) fn check_not_taken_back(path: &Path) -> Result<()> {
    for record in Records::open(path)?.1 {
        ensure!(
            !matches!(record?, Record::TakenBack),
            "{} was taken back already. A second time could overwrite later writes",
            path.display()
        );
    }
    Ok(())
}

/// Returns the goals that take a journal back. The writes that an unfinished run has left in doubt come last, for the user to decide.
pub(super) fn reverts(mut records: Records) -> impl Iterator<Item = Result<(Item, Goal)>> {
    let mut in_doubt = BTreeMap::new();
    std::iter::from_fn(move || {
        for record in records.by_ref() {
            match record {
                Ok(Record::Intent(Intent { change, .. })) => {
                    in_doubt.insert(identity(&change.key), change);
                }
                Ok(Record::Written(change)) => {
                    in_doubt.remove(&identity(&change.key));
                    return Some(Ok((change.key.clone(), Goal::Revert(change.revert()))));
                }
                Ok(Record::Settled) => in_doubt.clear(),
                Ok(_) => {}
                Err(error) => return Some(Err(error)),
            }
        }
        let (_, change) = in_doubt.pop_first()?;
        Some(Ok((change.key.clone(), Goal::Conflict(change.revert()))))
    })
}
