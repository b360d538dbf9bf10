//! The report of pgbench, which runs the workloads on PostgreSQL.

use std::str::FromStr;

/// The counts of a pgbench run in which no transaction has failed.
#[derive(Debug, PartialEq)]
pub struct PgbenchReport {
    /// How often each script has run to its end, in the order of the command line.
    pub transactions: Vec<u64>,
    /// The transactions of all scripts in a second, without the time to connect.
    pub rate: f64,
}

/// Why a run of pgbench gives no figure.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum PgbenchError {
    /// The report has no line that begins with this text and a number.
    #[error("pgbench did not report `{0}`")]
    Missing(&'static str),
    /// This many transactions had a deadlock or a serialization failure. pgbench exits with 0 after those.
    #[error("{0} transactions of pgbench have failed")]
    Failed(u64),
    /// The counts of the scripts differ from the total, as they can if pgbench has several threads.
    #[error("the transactions of the scripts do not add up to {0}")]
    Miscounted(u64),
}

impl FromStr for PgbenchReport {
    type Err = PgbenchError;

    /// Parses the standard output of pgbench 15 to 18.
    fn from_str(text: &str) -> Result<Self, PgbenchError> {
        let failed = number(text, "number of failed transactions:")?;
        if failed > 0 {
            return Err(PgbenchError::Failed(failed));
        }
        let total = number(text, "number of transactions actually processed:")?;
        let of_script = |line: &str| {
            let (count, _) = line.strip_prefix(" - ")?.split_once(" transactions (")?;
            count.parse().ok()
        };
        let mut transactions: Vec<u64> = text.lines().filter_map(of_script).collect();
        // A single script has no section of its own.
        if transactions.is_empty() {
            transactions.push(total);
        }
        if transactions.iter().sum::<u64>() != total {
            return Err(PgbenchError::Miscounted(total));
        }
        Ok(Self { transactions, rate: number(text, "tps =")? })
    }
}

fn number<T: FromStr>(text: &str, label: &'static str) -> Result<T, PgbenchError> {
    let rest = text.lines().find_map(|line| line.strip_prefix(label));
    let word = rest.and_then(|rest| rest.split_whitespace().next());
    word.and_then(|word| word.parse().ok()).ok_or(PgbenchError::Missing(label))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTALS: &str = "\
number of clients: 32
number of transactions actually processed: 900
number of failed transactions: 0 (0.000%)
latency average = 35.501 ms
tps = 901.5 (without initial connection time)
";
    const SCRIPTS: &str = "\
SQL script 1: increment
 - weight: 15 (targets 93.8% of total)
 - 850 transactions (94.4% of total, tps = 851.4)
 - number of failed transactions: 0 (0.000%)
SQL script 2: get
 - weight: 1 (targets 6.2% of total)
 - 50 transactions (5.6% of total)
 - number of transactions actually processed: 50 (tps = 50.1)
";

    fn check(text: &str, expected: Result<&[u64], PgbenchError>) {
        let report = |counts: &[u64]| PgbenchReport { transactions: counts.to_vec(), rate: 901.5 };
        assert_eq!(text.parse(), expected.map(report));
    }

    #[test]
    fn pgbench_reports_the_count_of_each_script() {
        check(TOTALS, Ok(&[900]));
        check(&format!("{TOTALS}{SCRIPTS}"), Ok(&[850, 50]));
    }

    #[test]
    fn pgbench_gives_no_figure_after_a_failure_or_with_missing_counts() {
        check(&TOTALS.replace("0 (0.000%)", "3 (0.332%)"), Err(PgbenchError::Failed(3)));
        check(&TOTALS.replace("tps", "rate"), Err(PgbenchError::Missing("tps =")));
        let short = format!("{TOTALS}{}", SCRIPTS.replace("850", "849"));
        check(&short, Err(PgbenchError::Miscounted(900)));
    }
}
