select swept_token, swept_relay, recovered, array(select /*escape*/(t) from unnest(event_types) t) as event_types, most_lost,
  failed_id, /*escape*/(failed_event_type) as failed_event_type, failed_lost_count
from {schema}.outbox_sweep_v1($1, $2, $3, $4)
