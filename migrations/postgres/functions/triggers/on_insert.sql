-- Validates and normalises a new row of outbox_tasks, and wakes a sleeping relay. The BEFORE INSERT trigger outbox_on_insert
-- calls this function, but only for the few rows that need one of these steps, because the trigger's WHEN condition is checked
-- first.
create or replace function {schema}.outbox_on_insert() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_wake_up_key bigint; v_is_restored boolean;
begin
  if tg_table_schema <> {schema_literal} or tg_table_name <> 'outbox_tasks' then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;

  -- Some libraries write an empty string for a field that was not set.
  if new.queue = '' then new.queue := 'default'; end if;
  if new.id = '00000000-0000-0000-0000-000000000000' then
    raise exception 'id: is the nil UUID' using errcode = 'invalid_parameter_value',
      hint = 'Every event needs a unique id. Generate one in the application, or omit the column.';
  end if;

  -- The queue, aggregate type and aggregate id of a retried or FAILED event are stored in indexes, whose entries have a size
  -- limit. Reject values that are too long now, when the application sees the error, and not when a relay settles the event. Long
  -- text fits if it compresses well, so test it with an insert into one of those indexes. The function runs as the owner because
  -- roles that insert events have no privileges on outbox_blocked_keys.
  if octet_length(new.queue) + octet_length(new.aggregate_type) + octet_length(new.aggregate_id) > 2600 then
    begin
      insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from)
      values (new.queue, new.aggregate_type, new.aggregate_id, 0, 0);
      -- Roll back the test insert.
      raise exception 'it fits' using errcode = 'OB000';
    exception
      when sqlstate 'OB000' then null;
      when program_limit_exceeded then
        raise exception 'aggregate_id: % bytes, which together with aggregate_type and queue exceeds the index size limit',
          octet_length(new.aggregate_id) using errcode = 'invalid_parameter_value',
          hint = 'Use a shorter id or a hash of it, and put the long value in the payload.';
    end;
  end if;

  -- Times from the year 9000 on mark the rows that wait for their key or their endpoint, and a relay would send such a row
  -- with those. A restore or a subscription must keep them, and is recognised by a seq that this session has not just drawn.
  if new.available_at >= '9000-01-01 00:00+00' then
    begin
      v_is_restored := new.seq <> currval(format('%I.outbox_tasks_seq_seq', {schema_literal}));
    exception when object_not_in_prerequisite_state or insufficient_privilege then
      v_is_restored := true;
    end;
    if not v_is_restored then new.available_at := '8999-12-31 00:00+00'; end if;
  end if;

  -- Make the row ready if its time has already passed. The application may have used now(), which is the start of its
  -- transaction. In a long transaction, the relays' scans for due rows may already have moved past that time.
  -- A unique job becomes due instead, because outbox_merge_jobs_v1 cannot find ready rows by their key.
  if new.available_at <= clock_timestamp() then
    new.available_at := case when new.aggregate_type = 'outbox-unique' then clock_timestamp() end;
  end if;

  -- A sleeping relay holds its queue's advisory lock in exclusive mode. A transaction that inserts an event tries to take the
  -- same lock in shared mode, and keeps it until the transaction ends. It sends a notification only if that fails, which means
  -- that a relay is sleeping. Producers on a busy queue therefore never run NOTIFY, which takes a server-wide lock at commit.
  --
  -- No event is missed. While a transaction that did not notify is open, no relay can get the lock, so the relay keeps polling.
  -- Once it has the lock, it claims one more time before it sleeps. This step can run before the row is inserted, because the
  -- lock and the notification both belong to the transaction.
  v_wake_up_key := hashtextextended(new.queue, tg_relid::bigint);
  if not pg_try_advisory_xact_lock_shared(v_wake_up_key) then
    -- Send the lock's key, because a queue's name may exceed the size limit of a notification.
    perform pg_notify('outbox_wake_up', v_wake_up_key::text);
  end if;
  return new;
end $outbox$;
