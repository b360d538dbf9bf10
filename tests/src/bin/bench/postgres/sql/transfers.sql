-- Transfers between shared accounts. Each reads two rows, and writes both if their versions still hold.

-- name: setup
CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint NOT NULL, version bigint NOT NULL);
INSERT INTO accounts SELECT id, 1000, 1 FROM generate_series(0, :accounts - 1) id;

-- name: transfer
\set from random(0, :accounts - 1)
\set to (:from + random(1, :accounts - 1)) % :accounts
\set low least(:from, :to)
\set high greatest(:from, :to)
\set amount random(1, 99) * CASE WHEN :from = :low THEN 1 ELSE -1 END
SELECT low.balance AS low_balance, low.version AS low_version, high.balance AS high_balance, high.version AS high_version
FROM accounts low, accounts high WHERE low.id = :low AND high.id = :high \gset
-- It locks the rows in the order of their ids, so no two transfers deadlock.
WITH held AS (
    SELECT id FROM accounts WHERE (id = :low AND version = :low_version) OR (id = :high AND version = :high_version)
    ORDER BY id FOR UPDATE
)
UPDATE accounts SET version = version + 1, balance = CASE id
    WHEN :low THEN :low_balance::bigint - :amount::bigint ELSE :high_balance::bigint + :amount::bigint END
WHERE id IN (:low, :high) AND (SELECT count(*) FROM held) = 2;

-- name: completed
SELECT (sum(version - 1) / 2)::bigint FROM accounts;

-- name: audit
-- Without a row, the run ends.
SELECT sum(balance) FROM accounts HAVING sum(balance) = 1000 * count(*) \gset

-- name: check
SELECT sum(balance - 1000) = 0 AND sum(version - 1) BETWEEN 2 AND 2 * :transfer FROM accounts;
