-- The part of claim_events.sql that claims from an unordered queue. The first 18 parameters are those of claim.sql.
select * from {schema}.outbox_claim_unordered_v2($1, $2, $3, $4, $5, $6, $7,
  case when epoch = $16 then $8 else 0 end, case when epoch = $16 then $9 else '-infinity' end, $10, $11, $12,
  case when epoch = $16 then $13 else 0 end, $17, $18)
