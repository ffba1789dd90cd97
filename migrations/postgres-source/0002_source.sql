-- The tables of a source on PostgreSQL, in the first schema of the search path. Run this script as one transaction. You can repeat it.
DO $$
DECLARE tables name[];
BEGIN
    PERFORM pg_advisory_xact_lock(hashtext('outbox source ' || current_schema));
    tables := ARRAY(SELECT relname FROM pg_class WHERE relnamespace = to_regnamespace(quote_ident(current_schema)) AND relname LIKE 'outbox%');
    IF 'outbox_queues' = ANY(tables) THEN
        RAISE 'the schema % is a store, which cannot be a source: use it as store.url, or choose another source.schema', current_schema;
    ELSIF 'outbox_tasks' = ANY(tables) AND 'outbox_reader' <> ALL(tables) THEN
        RAISE 'the schema % has outbox_tasks, but no outbox_reader: rename that table, or choose another source.schema', current_schema;
    END IF;
    PERFORM set_config('outbox.existing_tables', tables::text, true);
END $$;

-- The event columns are those of a store, so the same INSERT works. The relay checks their limits.
CREATE TABLE IF NOT EXISTS outbox_tasks (
    -- If this is NULL, the relay derives an id. A unique index would make inserts wait for the relay's deletes.
    id              uuid,
    idempotency_key text,
    queue           text DEFAULT 'default',
    aggregate_type  text NOT NULL,
    aggregate_id    text NOT NULL,
    event_type      text,
    content_type    text,
    destination     text,
    headers         json,
    payload         json,
    payload_bytes   bytea,
    available_at    timestamptz,
    priority        smallint DEFAULT 0,
    max_retries     int,
    -- The remaining columns belong to the relay. A held row has been copied, so it is not read again.
    held            boolean NOT NULL DEFAULT false,
    xid             xid8 NOT NULL DEFAULT pg_current_xact_id(), -- The transaction that inserted the row or cleared its mark.
    inserted_us     bigint NOT NULL DEFAULT (date_part('epoch', clock_timestamp()) * 1000000)::bigint,
    seq             bigint GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME outbox_tasks_seq_seq CACHE 1),
    PRIMARY KEY (seq, inserted_us) -- With seq alone, ON CONFLICT DO NOTHING would drop events after the sequence was set back.
    -- Truncation takes a lock that makes inserts wait.
) WITH (vacuum_truncate = false, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
DO $$ BEGIN -- IF NOT EXISTS would make inserts wait too. Adding 0 keeps the planner from searching the primary key for marks.
    IF to_regclass(format('%I.outbox_new', current_schema)) IS NULL THEN CREATE INDEX outbox_new ON outbox_tasks (xid); END IF;
    IF to_regclass(format('%I.outbox_marked', current_schema)) IS NULL THEN CREATE INDEX outbox_marked ON outbox_tasks ((seq + 0)) WHERE held; END IF;
END $$;

-- Internal. It has one row, of which producers read only id_offset.
CREATE TABLE IF NOT EXISTS outbox_reader (
    one         int PRIMARY KEY,
    version     int NOT NULL DEFAULT 2,
    min_version int NOT NULL DEFAULT 2,
    token       bigint NOT NULL DEFAULT 0,
    holder      text,
    lease_until timestamptz NOT NULL DEFAULT '2000-01-01 UTC',
    -- What this source adds to the id of an idempotency key, so that two databases do not send the same id.
    id_offset   bigint NOT NULL DEFAULT ('x' || right(gen_random_uuid()::text, 12))::bit(48)::bigint
);
INSERT INTO outbox_reader (one) VALUES (1) ON CONFLICT DO NOTHING;

-- Default privileges must not open the new objects to the clients of a data API, such as Supabase's.
DO $$
DECLARE statement text;
BEGIN
    FOR statement IN SELECT DISTINCT format('REVOKE ALL ON %s FROM %I', c.oid::regclass, rolname)
        FROM pg_class AS c, aclexplode(relacl) JOIN pg_roles AS r ON r.oid = grantee
        WHERE c.oid IN ('outbox_tasks'::regclass, 'outbox_reader'::regclass, 'outbox_tasks_seq_seq'::regclass)
            AND relname <> ALL(nullif(current_setting('outbox.existing_tables'), '')::name[]) IS NOT FALSE AND grantee <> relowner
            AND (rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon') OR rolname <> 'service_role'
                AND grantee IN (SELECT roleid FROM pg_auth_members WHERE member = to_regrole('authenticator')))
    LOOP EXECUTE statement; END LOOP;
END $$;

-- The libraries call this for an idempotency key. The last parameter binds it to this schema's table, even after a rename.
CREATE OR REPLACE FUNCTION outbox_id_for_key(queue text, idempotency_key text, reader regclass DEFAULT 'outbox_reader')
RETURNS uuid LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
DECLARE
    hash bytea := sha256(convert_to(coalesce(queue, 'default'), 'UTF8') || decode('00', 'hex') || convert_to(idempotency_key, 'UTF8'));
    hex text := encode(set_byte(set_byte(hash, 6, get_byte(hash, 6) & 15 | 128), 8, get_byte(hash, 8) & 63 | 128), 'hex');
    id_offset bigint;
BEGIN
    EXECUTE format('SELECT id_offset FROM %s', reader) INTO id_offset;
    IF id_offset IS NULL THEN
        RAISE 'outbox_reader has lost its row, as it does in a dump of the schema: run `outbox migrate up`';
    END IF;
    RETURN left(hex, 20) || right(lpad(to_hex(('x' || substr(hex, 21, 12))::bit(48)::bigint + id_offset), 13, '0'), 12);
END $$;

-- Commit order. At its commit, a transaction holds all its locks. An event gets a new seq then, if another has been drawn since its insert.
-- The function runs as its owner, because producers may only insert. It never waits.
CREATE OR REPLACE FUNCTION outbox_commit_order() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE path text;
BEGIN
    IF NEW.seq = pg_sequence_last_value((quote_ident(TG_TABLE_SCHEMA) || '.outbox_tasks_seq_seq')::regclass) THEN RETURN NULL; END IF;
    -- A job without a key has no order, and a restored row keeps its seq.
    IF NEW.aggregate_type <> 'outbox-job' AND NEW.xid = pg_current_xact_id() THEN
        -- The function names no schema, so it works in a renamed or cloned one.
        path := set_config('search_path', quote_ident(TG_TABLE_SCHEMA) || ', pg_temp', true);
        -- Unlike an index scan, this cannot cause a serialization failure.
        UPDATE outbox_tasks SET seq = DEFAULT WHERE ctid = NEW.ctid;
        IF NOT FOUND THEN -- The transaction has changed the row.
            UPDATE outbox_tasks SET seq = DEFAULT WHERE seq = NEW.seq AND inserted_us = NEW.inserted_us;
        END IF;
    END IF;
    RETURN NULL;
END $$;
DO $$ BEGIN
    -- No other role may attach the function to a table of its own.
    EXECUTE (SELECT concat('REVOKE ALL ON FUNCTION outbox_commit_order() FROM PUBLIC', string_agg(', ' || grantee::regrole::text, ''))
        FROM pg_proc, aclexplode(proacl) WHERE oid = 'outbox_commit_order()'::regprocedure AND grantee NOT IN (0, proowner));
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'outbox_tasks'::regclass AND tgname = 'outbox_commit_order') THEN
        CREATE CONSTRAINT TRIGGER outbox_commit_order AFTER INSERT ON outbox_tasks DEFERRABLE INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION outbox_commit_order();
    END IF;
END $$;
