-- Lone operations and YCSB's mixes, on records of ten fields. `records.rs` sends the same to Stator.

-- name: setup
DROP TABLE IF EXISTS records;
CREATE TABLE records (pk bigint, sk bigint, doc jsonb NOT NULL, PRIMARY KEY (pk, sk));
INSERT INTO records
SELECT pk, sk, :'record' FROM generate_series(0, :partitions - 1) pk, generate_series(0, :each - 1) sk;
ANALYZE records;

-- name: put
\set pk :client_id * :keys_each + random(0, :keys_each - 1)
INSERT INTO records VALUES (:pk, 0, :record) ON CONFLICT (pk, sk) DO UPDATE SET doc = excluded.doc;

-- name: get
\set pk :client_id * :keys_each + random(0, :keys_each - 1)
SELECT * FROM records WHERE pk = :pk AND sk = 0 \gset

-- name: read
\set pk random_zipfian(1, :ranks, :exponent) * :stride % :ranks
SELECT * FROM records WHERE pk = :pk AND sk = 0 \gset

-- name: update
\set pk random_zipfian(1, :ranks, :exponent) * :stride % :ranks
\set field random(0, 9)
UPDATE records SET doc = doc || jsonb_build_object('field' || :field, :value::text)
WHERE pk = :pk AND sk = 0 RETURNING pk \gset

-- name: scan
\set start random_zipfian(1, :ranks, :exponent) * :stride % :ranks
\set pk :start % :partitions
\set first :start / :partitions
\set length random(1, :scan_max)
SELECT * FROM records WHERE pk = :pk AND sk >= :first ORDER BY sk LIMIT :length \aset
-- A wrong last row divides by zero, which ends the run.
\set checked 1 / CASE WHEN :sk = :first + :length - 1 THEN 1 ELSE 0 END

-- name: insert
\set serial :serial + 1
\set pk random(0, :partitions - 1)
\set new :each + :serial * :clients + :client_id
INSERT INTO records VALUES (:pk, :new, :record);

-- name: check
SELECT count(*) = :partitions * :each + :insert FROM records;
