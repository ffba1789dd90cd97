SELECT {qualifier}outbox_cancel_job($1)
