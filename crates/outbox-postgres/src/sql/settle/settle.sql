select {schema}.outbox_settle_v2($1, $2, $3, $4, $5, $6, /*unescape_each*/($7), /*unescape_each*/($8), $9, $10, $11, $12, $13, $14,
  $15, $16, $17, $18, $19, $20)
