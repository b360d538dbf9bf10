-- A time series. Each batch has a point of each of the client's 25 sensors.

-- name: setup
CREATE TABLE points (sensor bigint, tick bigint, doc jsonb NOT NULL, PRIMARY KEY (sensor, tick));

-- name: batch
\set serial :serial + 1
\set first :client_id * 25
INSERT INTO points
SELECT :first + number - 1, :serial, doc FROM jsonb_array_elements(:points) WITH ORDINALITY AS batch (doc, number);

-- name: recent
\set sensor :client_id * 25 + random(0, 24)
\set last :serial - random(0, 2)
\set first :last - 20
SELECT * FROM points WHERE sensor = :sensor AND tick BETWEEN :first AND :last ORDER BY tick DESC LIMIT 10;

-- name: check
SELECT count(*) = 25 * :batch FROM points;
