from django.db import migrations

from .._database import apply_migrations


class Migration(migrations.Migration):
    initial = True
    # The outbox migrations use a transaction of their own. SQLite cannot switch to WAL mode inside one.
    atomic = False
    operations = (migrations.RunPython(apply_migrations, migrations.RunPython.noop),)
