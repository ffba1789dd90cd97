-- Validates and normalises a new row of outbox_tasks, wakes a sleeping relay, and prepares for outbox_at_commit. The BEFORE INSERT
-- trigger outbox_on_insert calls this function for every row. PL/pgSQL prepares each expression again in every transaction, so the
-- usual row meets as few as possible.
create or replace function {schema}.outbox_on_insert() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  if tg_relid <> $outbox_name${schema}.outbox_tasks$outbox_name$::regclass then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;

  if new.available_at is not null or new.queue = '' or new.id = '00000000-0000-0000-0000-000000000000'
    or octet_length(new.queue || new.aggregate_type || new.aggregate_id) > 2600
    or not pg_try_advisory_xact_lock_shared(hashtextextended(new.queue, tg_relid::bigint))
  then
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
    if octet_length(new.queue || new.aggregate_type || new.aggregate_id) > 2600 then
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
    -- with those. A restore or a subscription must keep them.
    if new.available_at >= '9000-01-01 00:00+00' then
      if {schema}.outbox_is_own_seq_v1(new.seq) then new.available_at := '8999-12-31 00:00+00'; end if;
    -- Make the row ready if its time has already passed. The application may have used now(), which is the start of its
    -- transaction. In a long transaction, the relays' scans for due rows may already have moved past that time.
    -- A unique job becomes due instead, because outbox_merge_jobs_v1 cannot find ready rows by their key.
    elsif new.available_at <= clock_timestamp() then
      new.available_at := case when new.aggregate_type = 'outbox-unique' then clock_timestamp() end;
    end if;

    -- A sleeping relay holds its queue's advisory lock in exclusive mode. A transaction that inserts an event tries to take the
    -- same lock in shared mode, and keeps it until the transaction ends. It sends a notification only if that fails, which means
    -- that a relay is sleeping. Producers on a busy queue therefore never run NOTIFY, which takes a server-wide lock at commit.
    --
    -- No event is missed. While a transaction that did not notify is open, no relay can get the lock, so the relay keeps polling.
    -- Once it has the lock, it claims one more time before it sleeps. This step can run before the row is inserted, because the
    -- lock and the notification both belong to the transaction.
    if not pg_try_advisory_xact_lock_shared(hashtextextended(new.queue, tg_relid::bigint)) then
      -- Send the lock's key, because a queue's name may exceed the size limit of a notification.
      perform pg_notify('outbox_wake_up', hashtextextended(new.queue, tg_relid::bigint)::text);
    end if;
  end if;

  -- The rest is the first step in order/README.md.
  if new.aggregate_type = 'outbox-job' or current_setting('outbox.keeps_seq', true) = 'on' then
    return new;
  end if;

  -- CASE fixes the order: remember the count, try the slot, and then check that the seq is still the newest. It was drawn before
  -- the slot was locked, so a whole transaction with this key may have passed in between.
  if (case
    when set_config('outbox.overtakes_seen',
      coalesce(nullif(current_setting('outbox.overtakes_seen', true), ''), {schema}.outbox_overtakes_v1()), true) is null then false
    when not {schema}.outbox_try_lock_slot_v1(new.queue, new.aggregate_type, new.aggregate_id) then false
    else new.seq = pg_sequence_last_value($outbox_name${schema}.outbox_tasks_seq_seq$outbox_name$) end)
  then
    return new;
  end if;

  if not {schema}.outbox_is_own_seq_v1(new.seq) then
    perform set_config('outbox.keeps_seq', 'on', true);
  elsif {schema}.outbox_try_lock_slot_v1(new.queue, new.aggregate_type, new.aggregate_id) then
    new.seq := nextval($outbox_name${schema}.outbox_tasks_seq_seq$outbox_name$);
  else
    perform set_config('outbox.overtakes_seen', 'unknown', true);
  end if;
  return new;
end $outbox$;
