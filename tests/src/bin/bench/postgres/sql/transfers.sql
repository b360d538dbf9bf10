-- Transfers between shared accounts. Each locks its two rows in the order of their ids, so none deadlocks or retries.

-- name: setup
CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint NOT NULL, version bigint NOT NULL);
INSERT INTO accounts SELECT id, 1000, 1 FROM generate_series(0, :accounts - 1) id;

-- name: transfer
\set from random(0, :accounts - 1)
\set to (:from + random(1, :accounts - 1)) % :accounts
\set low least(:from, :to)
\set high greatest(:from, :to)
\set amount random(1, 99) * CASE WHEN :from = :low THEN 1 ELSE -1 END
BEGIN;
UPDATE accounts SET balance = balance - :amount, version = version + 1 WHERE id = :low;
UPDATE accounts SET balance = balance + :amount, version = version + 1 WHERE id = :high;
COMMIT;

-- name: audit
-- Without a row, the run ends.
SELECT sum(balance) FROM accounts HAVING sum(balance) = 1000 * count(*) \gset

-- name: check
SELECT sum(balance - 1000) = 0 AND sum(version - 1) = 2 * :transfer FROM accounts;
