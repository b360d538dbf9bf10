mod by_themselves;
mod clients;
mod history;
mod steps;
