-- Returns the GRANT statements that the current role needs in order to advance the sequence, or null.
select string_agg(format('GRANT SELECT, UPDATE ON %s %s TO %I', kind, name, current_user), '; ')
from (values ('SEQUENCE', $outbox${schema}.outbox_tasks_seq_seq$outbox$), ('TABLE', $outbox${schema}.outbox_tasks$outbox$)) o(kind, name)
where exists (select from unnest(array['SELECT', 'UPDATE']) privilege
  where not case kind when 'TABLE' then has_table_privilege(name, privilege) else has_sequence_privilege(name, privilege) end)
