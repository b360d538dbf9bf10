-- A session store. Reads skip expired sessions, and nothing deletes them.

-- name: setup
CREATE TABLE sessions (id bigint PRIMARY KEY, expires timestamptz NOT NULL, doc jsonb NOT NULL);
INSERT INTO sessions SELECT id, now() + '1 day', :'document' FROM generate_series(0, :clients * :items - 1) id;
ANALYZE sessions;

-- name: get
\set id :client_id * :items + random(0, :items - 1)
SELECT * FROM sessions WHERE id = :id AND expires > now() \gset

-- name: extend
\set id :client_id * :items + random(0, :items - 1)
UPDATE sessions SET expires = now() + '1 day' WHERE id = :id RETURNING * \gset

-- name: replace
\set id :client_id * :items + random(0, :items - 1)
DELETE FROM sessions WHERE id = :id RETURNING id \gset
INSERT INTO sessions VALUES (:id, now() + '1 day', :document);

-- name: check
SELECT count(*) = :clients * :items FROM sessions;
