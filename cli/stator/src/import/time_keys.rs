//! Gives a time that is a key the spelling that the table has, so that one time gives one key (ADR 0080).
//!
//! Only times that a file has typed as such are respelled: Parquet's columns, and the names of folders. Text stays text.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use serde_json::{Value, json};
use stator_client::{CallError, Client};

use crate::config::Timestamps;
use crate::output::say;

/// The most pages of a Scan, of 1 MB each, in which the table's spelling is looked up.
const SAMPLE_PAGES_MAX: usize = 64;
const CLOCK_CHARS: usize = "12:00:00".len();
const PLACES_MAX: usize = 9;
/// The ways to write UTC, and the empty suffix of a local time.
const ZONES: [&str; 5] = ["Z", "+00:00", "+0000", "+00", ""];

/// The parts of a timestamp, or of a time of day.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeText<'a> {
    /// Empty for a time of day.
    date: &'a str,
    separator: &'a str,
    clock: &'a str,
    /// The decimal places of the second.
    fraction: &'a str,
    zone: &'a str,
}

/// What the files have for one key attribute.
#[derive(Clone, Debug)]
pub(super) struct FileTimes {
    /// The most decimal places that any file writes.
    pub(super) places: usize,
    /// The most decimal places that any value needs.
    pub(super) needed: usize,
    /// Whether any file has them in UTC, and not only as local times.
    pub(super) is_utc: bool,
}

/// How the keys of one attribute are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeySpelling {
    fraction: Fraction,
    separator: String,
    /// `None` leaves each time its own.
    zone: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fraction {
    /// So many places, and more for a time that needs them.
    Places(usize),
    /// The same, but none for a whole second, as Python's `isoformat` writes.
    PlacesOrNone(usize),
    /// No trailing zeros.
    Short,
}

impl<'a> TimeText<'a> {
    /// Splits a time such as `2026-03-01 12:00:00.1+00`. `None` for any other text.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (before, rest) = text.split_at_checked(text.find(':')?.checked_sub(2)?)?;
        let (date, separator) = before.split_at_checked(before.len().saturating_sub(1))?;
        let (clock, rest) = rest.split_at_checked(CLOCK_CHARS)?;
        let rest = rest.strip_prefix('.').unwrap_or(rest);
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let (fraction, zone) = rest.split_at_checked(digits)?;
        let has_date = matches!(separator, "T" | " ") && date.parse::<jiff::civil::Date>().is_ok();
        let is_time = clock.parse::<jiff::civil::Time>().is_ok() && digits <= PLACES_MAX;
        let is_zone = ZONES.contains(&zone) || text.parse::<jiff::Timestamp>().is_ok();
        let time = Self { date, separator, clock, fraction, zone };
        ((has_date || before.is_empty()) && is_time && is_zone).then_some(time)
    }

    /// Returns what a file with only this time has.
    pub(super) fn file_times(self) -> FileTimes {
        let needed = self.fraction.trim_end_matches('0').len();
        let is_utc = !self.zone.is_empty() && ZONES.contains(&self.zone);
        FileTimes { places: self.fraction.len().next_multiple_of(3), needed, is_utc }
    }
}

impl FileTimes {
    pub(super) fn add(&mut self, other: &Self) {
        self.places = self.places.max(other.places);
        self.needed = self.needed.max(other.needed);
        self.is_utc |= other.is_utc;
    }
}

impl Fraction {
    /// The spellings that a table can have. Where several fit its keys, the first counts.
    const KNOWN: [Self; 7] = [
        Self::Places(3),
        Self::Places(6),
        Self::Places(9),
        Self::Places(0),
        Self::PlacesOrNone(6),
        Self::PlacesOrNone(3),
        Self::Short,
    ];

    /// Returns the decimal places for a second that has `digits`. No digit is lost.
    fn write(self, digits: &str) -> String {
        let needed = digits.trim_end_matches('0');
        let places = match self {
            Self::Short => 0,
            Self::PlacesOrNone(_) if needed.is_empty() => 0,
            Self::Places(places) | Self::PlacesOrNone(places) if needed.len() <= places => places,
            Self::Places(_) | Self::PlacesOrNone(_) => needed.len().next_multiple_of(3),
        };
        format!("{needed:0<places$}")
    }

    fn places(self) -> Option<usize> {
        match self {
            Self::Places(places) | Self::PlacesOrNone(places) => Some(places),
            Self::Short => None,
        }
    }

    fn fits(self, time: &TimeText<'_>) -> bool {
        let is_finer = self.places().is_some_and(|places| time.fraction.len() > places);
        !is_finer && self.write(time.fraction) == time.fraction
    }
}

impl KeySpelling {
    /// Returns `text` in this spelling. `None` if it is no time.
    pub(super) fn write(&self, text: &str) -> Option<String> {
        let TimeText { date, clock, fraction, zone, .. } = TimeText::parse(text)?;
        let separator = if date.is_empty() { "" } else { &self.separator };
        let fraction = self.fraction.write(fraction);
        let point = if fraction.is_empty() { "" } else { "." };
        let zone = match &self.zone {
            Some(stored) if ZONES.contains(&zone) && !date.is_empty() => stored,
            _ if zone.starts_with("+00") && ZONES.contains(&zone) => "Z",
            _ => zone,
        };
        Some(format!("{date}{separator}{clock}{point}{fraction}{zone}"))
    }

    /// Chooses the spelling of the key `name` from the `stored` keys of the table, the files and the flag.
    ///
    /// # Errors
    /// Without the flag, a time of the files may already be in the table under another key.
    fn choose(
        name: &str,
        stored: &[&str],
        files: &FileTimes,
        flag: Option<Timestamps>,
    ) -> Result<Self> {
        let times = Vec::from_iter(stored.iter().filter_map(|text| TimeText::parse(text)));
        let example = stored.iter().find(|text| TimeText::parse(text).is_some());
        let fits = |fraction: &Fraction| times.iter().all(|time| fraction.fits(time));
        let known = example.and_then(|_| Fraction::KNOWN.into_iter().find(fits));
        let separator = shared(times.iter().map(|time| time.separator)).filter(|it| *it == " ");
        let zone = shared(times.iter().map(|time| time.zone)).filter(|it| ZONES.contains(it));
        let fraction = match (flag, example) {
            (Some(Timestamps::Short), _) => Fraction::Short,
            (Some(Timestamps::Places(places)), _) => known
                .filter(|known| known.places() == Some(places))
                .unwrap_or(Fraction::Places(places)),
            (Some(Timestamps::Fixed), _) | (None, None) => Fraction::Places(files.places),
            (None, Some(example)) => {
                let found = format!("the table has the key {name} = {example:?}");
                if times.iter().any(|time| !ZONES.contains(&time.zone)) {
                    bail!(
                        "{found}, and some of its times have an offset from UTC. The import writes UTC, so each such time gets a \
                         second key. Write the column as text in the table's spelling, or accept second keys with --timestamps {}",
                        known.and_then(Fraction::places).unwrap_or(files.places)
                    );
                }
                followed(&found, known.filter(|_| zone.is_some()), files)?
            }
        };
        let separator = separator.unwrap_or("T").to_owned();
        // Files with and without a zone must agree, also in a table that has no time yet.
        let zone = zone.or_else(|| files.is_utc.then_some("Z"));
        Ok(Self { fraction, separator, zone: zone.map(str::to_owned) })
    }
}

/// Returns the table's spelling if the files can follow it without doubt. `found` begins the message otherwise.
fn followed(found: &str, known: Option<Fraction>, files: &FileTimes) -> Result<Fraction> {
    let Some(known) = known else {
        bail!(
            "{found}, and its times have several spellings, so a time may get a second key. \
             To accept that, add --timestamps with the number of decimal places to write, such as --timestamps {}",
            files.places
        );
    };
    match known.places() {
        Some(places) if files.needed <= places => Ok(known),
        // An earlier import may have cut these times, as release 0.4 did with INT96.
        Some(places) => bail!(
            "{found} with {places} decimal places, and the files have finer times. Add --timestamps {places} to keep the \
             table's keys and give only the finer times more places, or --timestamps short if release 0.4 has imported them"
        ),
        None => bail!(
            "{found}, and its times have no trailing zeros, so they do not sort by time. Add --timestamps short to keep \
             that spelling, or --timestamps fixed for new keys that sort by time"
        ),
    }
}

/// Returns the value that all have. `None` if they differ, or if there is none.
fn shared<'a>(mut values: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let first = values.next()?;
    values.all(|other| other == first).then_some(first)
}

/// What a Scan has found for one key attribute.
#[derive(Default)]
struct Stored {
    /// One time of each shape. Two times have the same shape if they differ only in their digits, and both or neither end in a zero.
    times: BTreeMap<(String, bool), String>,
    /// A key that is no time.
    other: Option<String>,
}

impl Stored {
    fn add(&mut self, text: &str) {
        let Some(time) = TimeText::parse(text) else {
            self.other.get_or_insert_with(|| text.to_owned());
            return;
        };
        let digits = |part: &str| part.replace(|c: char| c.is_ascii_digit(), "0");
        let is_whole = time.fraction.bytes().all(|digit| digit == b'0');
        let fraction =
            if is_whole { time.fraction.to_owned() } else { "1".repeat(time.fraction.len()) };
        let shape = [&digits(time.date), time.separator, &fraction, time.zone].join("|");
        self.times.entry((shape, time.fraction.ends_with('0'))).or_insert_with(|| text.to_owned());
    }
}

/// Scans the table for the values of the attributes `keys`. Also returns whether it has read the whole table.
async fn sample<'k>(
    client: &Client,
    table: &str,
    keys: &'k BTreeMap<String, FileTimes>,
) -> Result<(BTreeMap<&'k str, Stored>, bool), CallError> {
    let names =
        BTreeMap::from_iter(keys.keys().enumerate().map(|(at, name)| (format!("#{at}"), name)));
    let projection = Vec::from_iter(names.keys().map(String::as_str)).join(",");
    let mut found = BTreeMap::from_iter(keys.keys().map(|name| (name.as_str(), Stored::default())));
    let mut after = None;
    for _ in 0..SAMPLE_PAGES_MAX {
        let request = json!({
            "TableName": table,
            "ConsistentRead": true,
            "ProjectionExpression": projection,
            "ExpressionAttributeNames": names,
            "ExclusiveStartKey": after,
        });
        let page: Value = client.read("Scan", &request).await?;
        let items = page.get("Items").and_then(Value::as_array).into_iter().flatten();
        for (name, stored) in &mut found {
            let texts = items.clone().filter_map(|item| item.get(*name)?.get("S")?.as_str());
            texts.for_each(|text| stored.add(text));
        }
        after = page.get("LastEvaluatedKey").cloned();
        if after.is_none() {
            break;
        }
    }
    Ok((found, after.is_none()))
}

/// Returns the spelling of each key attribute that the files have as times. It prints a note wherever the table leaves a doubt.
///
/// # Errors
/// See [`KeySpelling::choose`].
pub(super) async fn spellings(
    client: &Client,
    table: &str,
    keys: &BTreeMap<String, FileTimes>,
    flag: Option<Timestamps>,
) -> Result<BTreeMap<String, KeySpelling>> {
    if keys.is_empty() {
        return Ok(BTreeMap::new());
    }
    let sampled = sample(client, table, keys).await.ok();
    let mut spellings = BTreeMap::new();
    for (name, files) in keys {
        let stored = sampled.as_ref().and_then(|(found, _)| found.get(name.as_str()));
        let times = stored.into_iter().flat_map(|stored| stored.times.values().map(String::as_str));
        let times = Vec::from_iter(times);
        let spelling = KeySpelling::choose(name, &times, files, flag)?;
        let doubt = match (&sampled, stored.and_then(|stored| stored.other.as_ref())) {
            (None, _) => Some("the table cannot be scanned".to_owned()),
            (_, Some(other)) if times.is_empty() => Some(format!(
                "the table has keys such as {other:?}, and no time in a known spelling"
            )),
            (Some((_, false)), _) => {
                Some(format!("the import has read only {SAMPLE_PAGES_MAX} MB of the table"))
            }
            (Some((_, true)), _) => None,
        };
        if let Some(doubt) = doubt.filter(|_| flag.is_none()) {
            let example = spelling.write("2026-03-01T12:00:00").unwrap_or_default();
            say(&format!(
                "note: {doubt}. The key {name:?} gets times like {example}; a time that the table spells otherwise gets a second \
                 item. --timestamps names other decimal places"
            ));
        }
        spellings.insert(name.clone(), spelling);
    }
    Ok(spellings)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: &str = "2026-03-01";

    /// Returns the key of `time` in a table with the `stored` keys. All texts lack [`DAY`].
    fn key(stored: &[&str], time: &str, flag: Option<Timestamps>) -> Result<String> {
        let stored = Vec::from_iter(stored.iter().map(|text| format!("{DAY}{text}")));
        let stored = Vec::from_iter(stored.iter().map(String::as_str));
        let time = format!("{DAY}{time}");
        let files = TimeText::parse(&time).unwrap().file_times();
        let spelling = KeySpelling::choose("at", &stored, &files, flag)?;
        Ok(spelling.write(&time).unwrap().replace(DAY, ""))
    }

    #[test]
    fn a_time_gets_the_spelling_of_the_table() {
        let python = ["T11:00:00+00:00", "T11:00:00.250000+00:00"];
        for (stored, time, expected) in [
            (&["T12:00:00.100000000Z"][..], "T12:00:00.100000Z", "T12:00:00.100000000Z"),
            (&["T12:00:00.100Z"], "T12:00:00.100000Z", "T12:00:00.100Z"),
            (&["T12:00:00.100Z"], " 12:00:00.1+00", "T12:00:00.100Z"),
            (&[" 12:00:00.100"], "T12:00:00.100000Z", " 12:00:00.100"),
            (&["T12:00:00.100+0000"], "T12:00:00.100Z", "T12:00:00.100+0000"),
            (&["T11:00:00Z"], "T12:00:00.000Z", "T12:00:00Z"),
            (&python, "T12:00:00.000Z", "T12:00:00+00:00"),
            (&python, "T12:00:00.100Z", "T12:00:00.100000+00:00"),
            (&[], " 12:00:00.100Z", "T12:00:00.100Z"),
            (&[" is no time"], " 12:00:00.1+00", "T12:00:00.100Z"),
        ] {
            assert_eq!(key(stored, time, None).unwrap(), expected, "{stored:?}");
        }
    }

    #[test]
    fn a_doubtful_import_stops_and_the_flag_that_it_names_keeps_the_keys_of_the_table() {
        for (stored, time, flag, expected) in [
            (&["T12:00:00.100Z"][..], "T12:00:00.100123Z", "3", "T12:00:00.100123Z"),
            (&["T12:00:00.1Z"], "T12:00:00.100Z", "short", "T12:00:00.1Z"),
            (&["T12:00:00.1Z", "T12:00:00.100Z"], "T12:00:00.100Z", "3", "T12:00:00.100Z"),
            (&["T13:00:00.100+01:00"], "T12:00:00.100Z", "3", "T12:00:00.100Z"),
        ] {
            let error = key(stored, time, None).unwrap_err().to_string();
            assert!(error.contains(&format!("--timestamps {flag}")), "{error}");
            assert_eq!(key(stored, time, Some(flag.parse().unwrap())).unwrap(), expected);
        }
    }

    #[test]
    fn files_with_and_without_a_zone_give_an_empty_table_one_spelling() {
        let [utc, local] = ["T12:00:00.100Z", "T12:00:00.100"].map(|time| format!("{DAY}{time}"));
        let mut files = TimeText::parse(&local).unwrap().file_times();
        files.add(&TimeText::parse(&utc).unwrap().file_times());
        let spelling = KeySpelling::choose("at", &[], &files, None).unwrap();
        assert_eq!([spelling.write(&local), spelling.write(&utc)], [Some(utc.clone()), Some(utc)]);
    }

    #[test]
    fn one_whole_second_among_thousands_of_keys_stays_in_the_sample() {
        let mut stored = Stored::default();
        for micros in 1..3_000 {
            stored.add(&format!("{DAY}T12:00:00.{micros:06}+00:00"));
            stored.add("PROFILE");
        }
        stored.add(&format!("{DAY}T12:00:01+00:00"));
        let times = Vec::from_iter(stored.times.values().map(|text| &text[DAY.len()..]));
        assert_eq!(times.len(), 3);
        assert_eq!(key(&times, "T12:00:01.000Z", None).unwrap(), "T12:00:01+00:00");
    }

    #[test]
    fn only_a_time_is_taken_for_one() {
        for text in ["12:00:00", "12:00:00.100", "2026-03-01T12:00:00-05:00"] {
            assert!(TimeText::parse(text).is_some(), "{text}");
        }
        for text in ["", ":", "é:00:00", "2026-03-01", "order#12:00:00", "25:00:00", "12:00:00 h"]
        {
            assert!(TimeText::parse(text).is_none(), "{text}");
        }
    }
}
