-- Called for few rows: the trigger's condition is checked first.
create or replace function {schema}.outbox_on_insert() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_key bigint;
begin
  if tg_table_schema <> {schema_literal} or tg_table_name <> 'outbox_tasks' then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;

  if new.queue = '' then new.queue := 'default'; end if; -- what some libraries write for a field that was not set
  if new.id = '00000000-0000-0000-0000-000000000000' then
    raise exception 'id: is the nil UUID' using errcode = 'invalid_parameter_value',
      hint = 'Every event needs a unique id. Generate one in the application, or omit the column.';
  end if;

  -- Queue, type and id of an event that is tried again or FAILED stand in indexes, which hold only so much. What is too long is
  -- refused at the INSERT, where somebody sees it, and not when the relay settles the event. Long text that compresses fits:
  -- it is tried on one of them, as the owner, since whoever inserts events has no rights there.
  if octet_length(new.queue) + octet_length(new.aggregate_type) + octet_length(new.aggregate_id) > 2600 then
    begin
      insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from)
      values (new.queue, new.aggregate_type, new.aggregate_id, 0, 0);
      raise exception 'it fits' using errcode = 'OB000'; -- takes the row back
    exception
      when sqlstate 'OB000' then null;
      when program_limit_exceeded then
        raise exception 'aggregate_id: % bytes, which together with aggregate_type and queue exceeds the index size limit',
          octet_length(new.aggregate_id) using errcode = 'invalid_parameter_value',
          hint = 'Use a shorter id or a hash of it, and put the long value in the payload.';
    end;
  end if;

  -- now() is the start of the transaction: in a long one it lies below the time up to which relays have looked through the
  -- due rows already. A time that has passed therefore means ready.
  if new.available_at <= clock_timestamp() then new.available_at := null; end if;

  -- An idle relay holds the advisory lock of its queue. A transaction that inserts tries the same lock, shared, until its
  -- end: only where that fails, because a relay sleeps, does it notify. So busy producers do not notify at all: NOTIFY takes
  -- a lock of the whole server at commit. While a transaction that did not notify is open no relay gets the lock, and it
  -- keeps looking; once it has the lock it claims one last time, and nothing can have come unseen. Before the row, because
  -- its order against the insert does not matter: lock and notification belong to the transaction.
  v_key := hashtextextended(new.queue, tg_relid::bigint);
  if not pg_try_advisory_xact_lock_shared(v_key) then
    perform pg_notify('outbox_wake_up', v_key::text); -- the key: a queue's name may be longer than a payload
  end if;
  return new;
end $outbox$;
