select exists (select from pg_catalog.pg_index
  where indexrelid = to_regclass(quote_ident({schema_literal}) || '.{index}') and indisvalid)
