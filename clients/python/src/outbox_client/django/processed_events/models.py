from django.db import models

from .fields import KeyField, UtcField, UtcNow


class ProcessedEvent(models.Model):
    """`once` writes these rows. Use the model to delete old ones, and to select their database."""

    event_id = KeyField(primary_key=True)
    processed_at = UtcField(db_default=UtcNow(), db_index=True)

    class Meta:
        db_table = "processed_events"
        default_permissions = ()
