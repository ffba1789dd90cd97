-- Internal. Adds failed delivery attempts to the attempt history in outbox_tries. outbox_settle_v2 calls this with the seq and the
-- error of each event whose failure counts as an attempt.
--
-- Like the other functions that maintain history for operators, it runs as the owner. A role that can claim events therefore
-- needs no privileges on the history tables.
create or replace function {schema}.outbox_note_tries_v1(p_seqs bigint[], p_errors text[]) returns void
  language sql security definer
  set search_path = pg_catalog, pg_temp set lock_timeout = '100ms'
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_tries (seq, error) select * from unnest(p_seqs, p_errors);
$outbox$;
