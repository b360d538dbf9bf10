-- Orders with an index on their status.

-- name: setup
CREATE TABLE orders (
    id bigint PRIMARY KEY,
    status text NOT NULL DEFAULT 'open',
    placed timestamptz NOT NULL DEFAULT now(),
    revision bigint NOT NULL DEFAULT 1,
    doc jsonb NOT NULL
);
CREATE INDEX ON orders (status, placed);
INSERT INTO orders (id, doc) SELECT id, :'document' FROM generate_series(0, :clients * :items - 1) id;
ANALYZE orders;

-- name: order
\set id :client_id * :items + random(0, :items - 1)
UPDATE orders SET status = 'paid', revision = revision + 1 WHERE id = :id AND status = 'open' RETURNING * \gset
UPDATE orders SET status = 'shipped', revision = revision + 1 WHERE id = :id AND status = 'paid' RETURNING * \gset
DELETE FROM orders WHERE id = :id RETURNING id \gset
INSERT INTO orders (id, doc) VALUES (:id, :document);

-- name: list
SELECT * FROM orders WHERE status = 'open' ORDER BY placed LIMIT 10;

-- name: check
SELECT count(*) = :clients * :items FROM orders WHERE status = 'open';
