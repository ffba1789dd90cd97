-- Finds the row of outbox_reader by its last location, because an old snapshot keeps all its versions.
ctid = coalesce((SELECT ctid FROM {schema}.outbox_reader WHERE ctid = {location}::tid), (SELECT ctid FROM {schema}.outbox_reader WHERE one = 1))
