-- A job queue for each client. A worker polls, and then claims the job on a condition.

-- name: setup
CREATE TABLE jobs (queue bigint, id bigserial, worker text, doc jsonb NOT NULL, PRIMARY KEY (queue, id));
INSERT INTO jobs (queue, doc)
SELECT queue, :'document' FROM generate_series(0, :clients - 1) queue, generate_series(1, :items);
ANALYZE jobs;

-- name: job
INSERT INTO jobs (queue, doc) VALUES (:client_id, :document);
SELECT * FROM jobs WHERE queue = :client_id AND worker IS NULL ORDER BY id LIMIT 1 \gset polled_
UPDATE jobs SET worker = 'worker-' || :client_id
WHERE queue = :client_id AND id = :polled_id AND worker IS NULL RETURNING * \gset
DELETE FROM jobs WHERE queue = :queue AND id = :id AND worker = :worker RETURNING id \gset

-- name: check
SELECT count(*) = :clients * :items AND count(worker) = 0 FROM jobs;
