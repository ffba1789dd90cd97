if to_regclass(quote_ident({schema_literal}) || '.outbox_adoptions') is null then
  create table {schema}.outbox_adoptions (
    source text primary key, function text not null, options text not null, pending text, expressions text not null,
    adopted_at timestamptz not null default now());
  -- `outbox check` and backups read it under other roles. Every role can see the same SQL in the trigger function.
  grant select on {schema}.outbox_adoptions to public;
end if;
