-- Returns the running jobs of committed claims, and makes those claims durable: when this transaction has committed, all earlier
-- commits are flushed too. A relay or worker process calls this with the tokens from outbox_lease_jobs_v3, before it starts the
-- jobs. A claim that a crash has undone is missing from the result, and so are all the
-- others if it was the first. The caller starts no job unless it gets all of them.
create or replace function {schema}.outbox_read_jobs_v1(p_tokens bigint[])
  returns table (
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean, job_token bigint)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_flush_v1();
  -- A commit waits for the flush only if its transaction has written WAL. Locking a row does that, and changes no data. The
  -- rollback releases the lock at once, because a client that stops reading the result would keep the claim from being swept.
  begin
    perform from {schema}.outbox_claims where token = p_tokens[1] for key share skip locked;
    if not found then return; end if;
    raise sqlstate 'OB002';
  exception when sqlstate 'OB002' then null;
  end;
  return query
    select t.*, c.key_id is not null, c.token
    from {schema}.outbox_claims c, lateral (
      select seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
        destination, created_at, retry_count, max_retries, lost_count, priority
      from {schema}.outbox_tasks where id = c.job_id and claim_token = c.token and status = 'PROCESSING' offset 0) t
    where c.token = any(p_tokens);
end $outbox$;
