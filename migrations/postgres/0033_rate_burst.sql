-- The rate_burst setting. See "Limits" in docs/internals/claim-protocol.md.

alter table {schema}.outbox_limits add if not exists rate_burst bigint check (rate_burst between 1 and 1000000);
comment on column {schema}.outbox_limits.rate_burst is 'The size of the token bucket. NULL stands for one second''s worth of tokens.';
