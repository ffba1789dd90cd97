--
-- PostgreSQL database dump
--

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: tenant_globex; Type: SCHEMA; Schema: -; Owner: -
--

CREATE SCHEMA tenant_globex;


--
-- Name: outbox_commit_order(); Type: FUNCTION; Schema: tenant_globex; Owner: -
--

CREATE FUNCTION tenant_globex.outbox_commit_order() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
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


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: outbox_reader; Type: TABLE; Schema: tenant_globex; Owner: -
--

CREATE TABLE tenant_globex.outbox_reader (
    one integer NOT NULL,
    version integer DEFAULT 2 NOT NULL,
    min_version integer DEFAULT 2 NOT NULL,
    token bigint DEFAULT 0 NOT NULL,
    holder text,
    lease_until timestamp with time zone DEFAULT '2000-01-01 00:00:00+00'::timestamp with time zone NOT NULL,
    id_offset bigint DEFAULT ((('x'::text || "right"((gen_random_uuid())::text, 12)))::bit(48))::bigint NOT NULL
);


--
-- Name: outbox_id_for_key(text, text, regclass); Type: FUNCTION; Schema: tenant_globex; Owner: -
--

CREATE FUNCTION tenant_globex.outbox_id_for_key(queue text, idempotency_key text, reader regclass DEFAULT 'tenant_globex.outbox_reader'::regclass) RETURNS uuid
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET row_security TO 'off'
    AS $$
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


--
-- Name: outbox_tasks; Type: TABLE; Schema: tenant_globex; Owner: -
--

CREATE TABLE tenant_globex.outbox_tasks (
    id uuid,
    idempotency_key text,
    queue text DEFAULT 'default'::text,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    event_type text,
    content_type text,
    destination text,
    headers json,
    payload json,
    payload_bytes bytea,
    available_at timestamp with time zone,
    priority smallint DEFAULT 0,
    max_retries integer,
    held boolean DEFAULT false NOT NULL,
    xid xid8 DEFAULT pg_current_xact_id() NOT NULL,
    inserted_us bigint DEFAULT ((date_part('epoch'::text, clock_timestamp()) * (1000000)::double precision))::bigint NOT NULL,
    seq bigint NOT NULL
)
WITH (vacuum_truncate='false', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


--
-- Name: outbox_tasks_seq_seq; Type: SEQUENCE; Schema: tenant_globex; Owner: -
--

ALTER TABLE tenant_globex.outbox_tasks ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME tenant_globex.outbox_tasks_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Data for Name: outbox_reader; Type: TABLE DATA; Schema: tenant_globex; Owner: -
--

COPY tenant_globex.outbox_reader (one, version, min_version, token, holder, lease_until, id_offset) FROM stdin;
1	2	2	2019966592238580375	postgres-reader#4d0ff89b:e67b71fe/tenant_globex	2027-01-10 11:34:55.623731+00	70608252948499
\.


--
-- Data for Name: outbox_tasks; Type: TABLE DATA; Schema: tenant_globex; Owner: -
--

COPY tenant_globex.outbox_tasks (id, idempotency_key, queue, aggregate_type, aggregate_id, event_type, content_type, destination, headers, payload, payload_bytes, available_at, priority, max_retries, held, xid, inserted_us, seq) FROM stdin;
\N	\N	postgres-events	Order	delivered	source-delivered	\N	\N	\N	{"state": "source-delivered"}	\N	\N	0	\N	t	2543	1799580879033190	1
\N	\N	postgres-events	Order	dead	source-dead	\N	\N	\N	{"state": "source-dead"}	\N	\N	0	\N	t	2544	1799580879105949	2
\N	\N	postgres-events	Order	dead	behind-dead	\N	\N	\N	{"state": "behind-dead"}	\N	\N	0	\N	t	2545	1799580879189108	3
\N	\N	postgres-events	Order	retrying	source-retrying	\N	\N	\N	{"state": "source-retrying"}	\N	\N	0	\N	t	2546	1799580879284719	4
\N	\N	postgres-events	Order	delayed	source-delayed	\N	\N	\N	{"state": "source-delayed"}	\N	2027-01-10 12:34:39.358475+00	0	\N	t	2547	1799580879359897	5
\N	\N	postgres-events	Order	invalid	source-invalid	\N	\N	["acme"]	{"state": "source-invalid"}	\N	\N	0	\N	t	2548	1799580879438648	6
\N	\N	postgres-fan-out	Order	fanned-out	fanned-out	\N	\N	\N	{"state": "fanned-out"}	\N	\N	0	\N	t	2549	1799580879524873	7
0194f3a0-5c00-7000-8000-000000000001	\N	postgres-paused	Order	paused	paused-1	\N	\N	\N	{"state": "paused-1"}	\N	\N	0	\N	t	2550	1799580879590964	8
\N	order-2	postgres-paused	Order	paused	paused-2	\N	\N	\N	{"state": "paused-2"}	\N	\N	0	\N	t	2551	1799580879655690	9
\N	\N	postgres-paused	Order	paused	last-batch	\N	\N	\N	{"state": "last-batch"}	\N	\N	0	\N	f	2580	1799580880430060	10
\N	\N	postgres-paused	Order	paused	unmarked	\N	\N	\N	{"state": "unmarked"}	\N	\N	0	\N	f	2602	1799580881960418	11
\.


--
-- Name: outbox_tasks_seq_seq; Type: SEQUENCE SET; Schema: tenant_globex; Owner: -
--

SELECT pg_catalog.setval('tenant_globex.outbox_tasks_seq_seq', 11, true);


--
-- Name: outbox_reader outbox_reader_pkey; Type: CONSTRAINT; Schema: tenant_globex; Owner: -
--

ALTER TABLE ONLY tenant_globex.outbox_reader
    ADD CONSTRAINT outbox_reader_pkey PRIMARY KEY (one);


--
-- Name: outbox_tasks outbox_tasks_pkey; Type: CONSTRAINT; Schema: tenant_globex; Owner: -
--

ALTER TABLE ONLY tenant_globex.outbox_tasks
    ADD CONSTRAINT outbox_tasks_pkey PRIMARY KEY (seq, inserted_us);


--
-- Name: outbox_marked; Type: INDEX; Schema: tenant_globex; Owner: -
--

CREATE INDEX outbox_marked ON tenant_globex.outbox_tasks USING btree (((seq + 0))) WHERE held;


--
-- Name: outbox_new; Type: INDEX; Schema: tenant_globex; Owner: -
--

CREATE INDEX outbox_new ON tenant_globex.outbox_tasks USING btree (xid);


--
-- Name: outbox_tasks outbox_commit_order; Type: TRIGGER; Schema: tenant_globex; Owner: -
--

CREATE CONSTRAINT TRIGGER outbox_commit_order AFTER INSERT ON tenant_globex.outbox_tasks DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION tenant_globex.outbox_commit_order();


--
-- Name: FUNCTION outbox_commit_order(); Type: ACL; Schema: tenant_globex; Owner: -
--

REVOKE ALL ON FUNCTION tenant_globex.outbox_commit_order() FROM PUBLIC;


--
-- PostgreSQL database dump complete
--

