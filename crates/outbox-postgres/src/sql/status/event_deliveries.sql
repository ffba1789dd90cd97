-- If a replay was cancelled, the next one records the same delivery again.
select distinct delivered_at, /*escape*/(receipt) as receipt from {schema}.outbox_replayed_events_v1(array[$1::uuid])
order by delivered_at
