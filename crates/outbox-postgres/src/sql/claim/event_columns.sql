-- The columns of a claimed event, in the order in which event.rs reads them.
event_seq, pg_catalog.tidsend(event_ctid), event_id, /*escape*/(event_aggregate_type), /*escape*/(event_aggregate_id),
/*escape*/(event_event_type), /*escape*/(event_payload), event_payload_bytes, /*escape*/(event_content_type),
/*escape*/(event_headers), /*escape*/(event_destination), event_created_at, event_retry_count, event_max_retries,
event_lost_count, event_priority, event_is_hold
