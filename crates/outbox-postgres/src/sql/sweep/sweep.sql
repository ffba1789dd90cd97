-- The list of event types is only logged. It is cut short because the result is sent while the rows are locked.
select swept_token, swept_relay, recovered,
  array(select /*escape*/(left(t, 255)) from unnest(event_types[1 : 100]) t) as event_types, most_lost,
  failed_id, /*escape*/(left(failed_event_type, 255)) as failed_event_type, failed_lost_count
from {schema}.outbox_sweep_v1($1, $2, $3, $4)
