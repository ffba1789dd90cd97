(select case json_typeof(headers)
    when 'object' then (select json_object_agg(key, value) from json_each_text(headers) where value is not null)
    else headers end
  from (select {value}::json as headers) mapped)
