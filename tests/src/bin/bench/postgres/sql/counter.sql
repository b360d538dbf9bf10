-- One row that all clients increment.

-- name: setup
CREATE TABLE counters (name text PRIMARY KEY, hits bigint NOT NULL);
INSERT INTO counters VALUES ('page', 0);

-- name: increment
UPDATE counters SET hits = hits + 1 WHERE name = 'page' RETURNING * \gset

-- name: get
SELECT * FROM counters WHERE name = 'page' \gset

-- name: check
SELECT hits = :increment FROM counters;
