insert into {schema}.outbox_adoptions (source, function, options, pending, expressions)
values ({source}, {function}, {options}, {pending}, {expressions})
on conflict (source) do update set options = excluded.options, pending = excluded.pending, expressions = excluded.expressions
