-- Notes refusals that were charged to events. With the owner's rights, as all that keeps what people look at: whoever may claim
-- needs none for these tables.
create or replace function {schema}.outbox_note_tries_v1(p_seqs bigint[], p_errors text[]) returns void
  language sql security definer
  set search_path = pg_catalog, pg_temp set lock_timeout = '100ms'
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_tries (seq, error) select * from unnest(p_seqs, p_errors);
$outbox$;
