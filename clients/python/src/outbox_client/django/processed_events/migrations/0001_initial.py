from django.db import migrations

from ..fields import KeyField, UtcField, UtcNow


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel(
            name="ProcessedEvent",
            fields=[
                ("event_id", KeyField(primary_key=True, serialize=False)),
                ("processed_at", UtcField(db_default=UtcNow(), db_index=True)),
            ],
            options={"db_table": "processed_events", "default_permissions": ()},
        ),
    )
