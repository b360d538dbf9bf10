mod by_themselves;
mod churn;
mod clients;
mod endings;
mod history;
mod steps;
