//! Partitions that split, move and merge.

mod by_themselves;
mod churn;
mod clients;
mod encryption;
mod endings;
mod feed;
mod history;
mod need;
mod side_by_side;
mod steps;
