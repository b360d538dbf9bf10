-- Large documents. The title is part of the document, so its update writes all of it.

-- name: setup
CREATE TABLE documents (id bigint PRIMARY KEY, version bigint NOT NULL, doc jsonb NOT NULL);
INSERT INTO documents SELECT id, 1, :'document' FROM generate_series(0, :clients * :items - 1) id;
ANALYZE documents;

-- name: rename
\set id :client_id * :items + random(0, :items - 1)
\set title random(1000000000000000000, 2000000000000000000)
UPDATE documents SET doc = doc || jsonb_build_object('title', :title::text), version = version + 1
WHERE id = :id RETURNING * \gset

-- name: put
\set id :client_id * :items + random(0, :items - 1)
UPDATE documents SET doc = :document, version = version + 1 WHERE id = :id RETURNING id \gset

-- name: get
\set id :client_id * :items + random(0, :items - 1)
SELECT * FROM documents WHERE id = :id \gset

-- name: replace
\set id :client_id * :items + random(0, :items - 1)
DELETE FROM documents WHERE id = :id RETURNING id \gset
INSERT INTO documents VALUES (:id, 1, :document);

-- name: check
SELECT count(*) = :clients * :items FROM documents;
