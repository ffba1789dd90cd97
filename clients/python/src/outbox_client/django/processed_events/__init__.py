"""An optional Django app, whose model is the table of `outbox_client.once`."""
