INSERT INTO outbox_adoptions VALUES ({source}, {options}, {pending}, {now})
ON CONFLICT (source) DO UPDATE SET options = excluded.options, pending = excluded.pending
