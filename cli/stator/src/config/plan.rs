//! The flags of `plan`, and amounts as people type them.

use clap::{Args, ValueEnum};

use super::Output;

const EXAMPLES: &str = "Examples:
  stator plan --item-size 2.5KB --writes 10 --reads 10
  stator plan --item-size 600B --writes 40M/day --reads 20k --items 2G --indexes 2";

/// Far beyond any cluster, and small enough to compute with.
const COUNT_MAX: f64 = 1e12;
const BYTES_MAX: f64 = 1e15;

/// The flags of `stator plan`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PlanOptions {
    /// The item size including attribute names, such as 300B or 2.5KB. A KB has 1,024 bytes.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub item_size: f64,
    /// Peak write rate: items per second, or a rate such as 600/min, 5k/h or 2M/day.
    #[arg(long, value_name = "RATE", default_value = "0", value_parser = rate)]
    pub writes: f64,
    /// Peak rate of single-item reads.
    #[arg(long, value_name = "RATE", default_value = "0", value_parser = rate)]
    pub reads: f64,
    /// Size the cluster for strongly consistent reads.
    #[arg(long)]
    pub consistent: bool,
    /// How many items are stored, such as 50M.
    #[arg(long, value_name = "COUNT", default_value = "0", value_parser = count)]
    pub items: f64,
    /// How many global indexes have an entry for each item.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 0,
        value_parser = clap::value_parser!(u8).range(..=20)
    )]
    pub indexes: u8,
    /// The size of an entry in an index. Default: the item size.
    #[arg(long, value_name = "SIZE", value_parser = size, requires = "indexes")]
    pub index_entry_size: Option<f64>,
    /// What the table's stream records. The disks then hold 24 hours of the writes.
    #[arg(long, value_enum)]
    pub stream: Option<StreamView>,
    /// CPUs per node.
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 2,
        value_parser = clap::value_parser!(u8).range(1..)
    )]
    pub node_processors: u8,
    /// The largest disk that one node can have.
    #[arg(long, value_name = "SIZE", default_value = "1TB", value_parser = size)]
    pub node_disk: f64,
    /// The output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// What a stream record has beside the item's key.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum StreamView {
    /// Nothing.
    KeysOnly,
    /// The item after the write.
    NewImage,
    /// The item before the write.
    OldImage,
    /// Both.
    NewAndOldImages,
}

/// Bytes.
fn size(text: &str) -> Result<f64, String> {
    let (number, unit) = number_and_unit(text)?;
    let power = match unit.as_str() {
        "" | "b" | "byte" | "bytes" => 0,
        "k" | "kb" | "ki" | "kib" => 1,
        "m" | "mb" | "mi" | "mib" => 2,
        "g" | "gb" | "gi" | "gib" => 3,
        "t" | "tb" | "ti" | "tib" => 4,
        _ => return Err("the units are B, KB, MB, GB and TB".to_owned()),
    };
    if number == 0.0 {
        return Err("a size is at least 1 byte".to_owned());
    }
    within_limit((number * 1024_f64.powi(power)).ceil(), BYTES_MAX)
}

fn count(text: &str) -> Result<f64, String> {
    let (number, unit) = number_and_unit(text)?;
    let factor = match unit.as_str() {
        "" => 1.0,
        "k" => 1e3,
        "m" => 1e6,
        "g" | "b" => 1e9,
        _ => return Err("write a number, optionally followed by k, M or G".to_owned()),
    };
    within_limit(number * factor, COUNT_MAX)
}

/// Each second.
fn rate(text: &str) -> Result<f64, String> {
    let (amount, period) = text.split_once('/').unwrap_or((text, "s"));
    let seconds = match period.trim().to_ascii_lowercase().as_str() {
        "s" | "sec" | "second" => 1.0,
        "min" | "minute" => 60.0,
        "h" | "hour" => 3_600.0,
        "d" | "day" => 86_400.0,
        _ => return Err("the periods are /s, /min, /h and /day".to_owned()),
    };
    Ok(count(amount)? / seconds)
}

/// The unit is in lower case.
fn number_and_unit(text: &str) -> Result<(f64, String), String> {
    if text.contains(',') {
        return Err("a comma is ambiguous: write 1500 or 1.5".to_owned());
    }
    let text: String = text.chars().filter(|c| !c.is_whitespace() && *c != '_').collect();
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    match number.parse::<f64>() {
        Ok(number) if number >= 0.0 => Ok((number, unit.to_ascii_lowercase())),
        _ => Err("it has to begin with a number that is not negative".to_owned()),
    }
}

fn within_limit(amount: f64, limit: f64) -> Result<f64, String> {
    if amount <= limit { Ok(amount) } else { Err("it is too large".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_as_people_type_them() {
        for text in ["2.5KB", "2.5 KiB", "2.5k", "2560", "2_560 bytes"] {
            assert_eq!(size(text), Ok(2560.0), "{text}");
        }
        for text in ["10", "10/s", "600/min", "36k/h", "0.864M / day", "1e1"] {
            assert_eq!(rate(text), Ok(10.0), "{text}");
        }
    }

    #[test]
    fn what_is_ambiguous_or_no_amount_is_refused() {
        assert!(size("2,5KB").unwrap_err().contains("comma"));
        for text in ["", "KB", "-1", "0", "inf", "NaN", "1e400", "5 apples"] {
            assert!(size(text).is_err(), "{text}");
        }
        assert!(rate("5/m").is_err(), "minute or month");
    }
}
