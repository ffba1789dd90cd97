-- Takes one token per claimed row from the queue's token bucket, if the queue has a rate limit. A claim calls this after
-- outbox_admit_v1. Relays call it with a negative p_rows to return the tokens of events that they did not send.
create or replace function {schema}.outbox_spend_tokens_v1(p_queue text, p_rows int) returns void
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_limits
  set bucket_full_at = greatest(bucket_full_at, clock_timestamp()) + p_rows::float8 * rate_seconds / rate_count * interval '1 s'
  where queue = p_queue and rate_count is not null and rate_seconds is not null;
end $outbox$;
