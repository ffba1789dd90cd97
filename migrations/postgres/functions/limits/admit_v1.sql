-- Internal. Returns how many of p_wanted rows a claim may take under the queue's limits. If none, wait_us is the time until the
-- rate limit allows more, or 0 if max_in_flight is reached. The queue's row in outbox_limits stays locked, so that claims of the
-- queue take turns.
--
-- A claim calls this before it selects rows, and then passes the number of claimed rows to outbox_spend_tokens_v1.
create or replace function {schema}.outbox_admit_v1(p_queue text, p_wanted int, out admitted int, out wait_us bigint)
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp set jit = off
as $outbox$
declare
  v_limits {schema}.outbox_limits; v_rate_per_second float8; v_tokens float8;
  v_capacity float8; v_min_claim float8; v_needed_tokens float8; v_latest_full_at timestamptz;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  select * into v_limits from {schema}.outbox_limits where queue = p_queue for update;
  admitted := p_wanted; wait_us := 0;
  if v_limits.max_in_flight is not null then
    -- This statement's snapshot is newer than the lock, so it includes the claim of the previous lock holder.
    select least(p_wanted, greatest(v_limits.max_in_flight - coalesce(sum(task_count), 0), 0)) into admitted
    from {schema}.outbox_claims where queue = p_queue;
  end if;
  v_rate_per_second := v_limits.rate_count::float8 / v_limits.rate_seconds;
  if admitted > 0 and v_rate_per_second is not null then
    -- Waiting for 50 ms worth of tokens keeps a high rate from causing a stream of tiny claims.
    v_min_claim := ceil(v_rate_per_second / 20);
    if v_limits.rate_burst is null then
      v_capacity := greatest(v_rate_per_second, 1);
    else
      v_min_claim := least(v_min_claim, ceil(v_limits.rate_burst::float8 / 2));
      -- A claim can be 50 ms late before a small bucket overflows, which would lower the sustained rate.
      v_capacity := greatest(v_limits.rate_burst, v_min_claim + v_rate_per_second / 20);
    end if;
    -- Even an empty bucket is full again by this time. A later value comes from a clock that was ahead.
    v_latest_full_at := clock_timestamp() + v_capacity / v_rate_per_second * interval '1 s';
    if v_limits.bucket_full_at > v_latest_full_at then
      update {schema}.outbox_limits set bucket_full_at = v_latest_full_at where queue = p_queue returning * into v_limits;
    end if;
    v_tokens := v_capacity - v_rate_per_second * greatest(date_part('epoch', v_limits.bucket_full_at - clock_timestamp()), 0);
    v_needed_tokens := least(admitted, v_min_claim);
    if v_tokens < v_needed_tokens then
      admitted := 0; wait_us := ceil((v_needed_tokens - v_tokens) / v_rate_per_second * 1000000);
    else
      admitted := least(admitted, floor(v_tokens));
    end if;
  end if;
end $outbox$;
