#variable_conflict use_column
declare
  v_search_path text := current_setting('search_path');
  v_row_security text := current_setting('row_security');
  v_lock_timeout text := current_setting('lock_timeout');
begin
if current_setting('transaction_isolation') <> 'read committed' then
  raise exception 'run this script at the READ COMMITTED isolation level, because an older snapshot would miss rows';
end if;

{statements};

perform set_config('search_path', v_search_path, true), set_config('row_security', v_row_security, true),
  set_config('lock_timeout', v_lock_timeout, true);
end
