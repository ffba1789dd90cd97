-- Acks a job inside the caller's transaction, so that the caller's writes and the ack commit together:
--
--   select outbox_ack('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90.4815162342');
--
-- Raises SQLSTATE OB001 if the job is no longer running under this token. It runs as the owner, so EXECUTE is the only privilege
-- that the caller needs.
--
-- Applications call this function. `token` is the job token, which consists of the job's id and its claim's token. `result` is
-- stored as the job's receipt, or replaced by a note if it is larger than 64 KiB.
create or replace function {schema}.outbox_ack(token text, result text default null) returns void
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare v_id uuid; v_token bigint; v_completed record; v_wake_up_key bigint;
begin
  if (case when token ~* '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}[.][0-9]{1,19}$'
      then substr(token, 38)::numeric <= 9223372036854775807 end) is not true then
    raise exception 'outbox_ack: malformed job token' using errcode = 'invalid_parameter_value',
      hint = 'Pass the token exactly as you received it with the job.';
  end if;
  v_id := left(token, 36); v_token := substr(token, 38);
  if octet_length(result) > 65536 then
    result := format('result not stored: it has %s bytes, but at most 65536 are allowed', octet_length(result));
  end if;
  -- Wait for a concurrent heartbeat or sweep.
  perform from {schema}.outbox_claims c where c.token = v_token and job_id = v_id for update;
  v_completed := {schema}.outbox_complete_jobs_v2(array[v_id], array[v_token], array[result]);
  if v_completed.job_numbers is null then
    -- Another transaction may have locked the row. Wait for it only now, because this lookup can make SERIALIZABLE
    -- transactions conflict. See outbox_complete_jobs_v2.
    perform from {schema}.outbox_tasks where id = v_id and claim_token = v_token for no key update;
    v_completed := {schema}.outbox_complete_jobs_v2(array[v_id], array[v_token], array[result]);
  end if;
  if v_completed.job_numbers is null then
    raise exception 'outbox_lease_lost: the job is no longer running under this token' using errcode = 'OB001';
  end if;
  insert into {schema}.outbox_acked
  values (v_completed.queues[1], v_completed.job_types[1], v_completed.retry_counts[1], v_completed.seconds[1]);
  if v_completed.freed_keys is not null then
    -- Unblocking the key takes the lock on the queue's row, which an open transaction must not hold. Leave it to the next claim.
    insert into {schema}.outbox_changed_keys select (v_completed.freed_keys[1]).*;
    -- Notify only if a relay or worker is sleeping on this queue. outbox_on_insert explains the advisory lock.
    v_wake_up_key := hashtextextended(v_completed.queues[1], (quote_ident({schema_literal}) || '.outbox_tasks')::regclass::bigint);
    if not pg_try_advisory_xact_lock_shared(v_wake_up_key) then
      perform pg_notify('outbox_wake_up', v_wake_up_key::text);
    end if;
  end if;
end $outbox$;
