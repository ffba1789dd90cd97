-- The part of claim_events.sql that claims from an ordered queue. $16 is the epoch of the scan cursor, which is ignored if that
-- has changed.
select * from {schema}.outbox_claim_v3($1, $2, $3, $4, $5, $6, $7,
  case when epoch = $16 then $8 else 0 end, case when epoch = $16 then $9 else '-infinity' end, $10, $11, $12,
  case when epoch = $16 then $13 else 0 end, $14, $15, $19, $20, $17, $18)
