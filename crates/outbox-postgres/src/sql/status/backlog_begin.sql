-- Begins the transaction of a count or a sample. Closing the connection would not stop it, so the server enforces
-- the time limit. The settings are local, which makes them work behind a pooler.
begin;
set local idle_in_transaction_session_timeout = '1min';
set local enable_seqscan = off;
set local enable_bitmapscan = off;
set local max_parallel_workers_per_gather = 0;
set local jit = off;
set local statement_timeout = {milliseconds}
