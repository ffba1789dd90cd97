"""Becomes unapplied whenever a new version of the package brings outbox migrations."""

from django.db import migrations

from ..._packaged_sql import load
from .._database import apply_migrations
from .._sources import APP_LABEL

_VERSIONS = "_".join(f"{dialect}_{max(script)[0]}" for dialect, script in load().items())


class Migration(migrations.Migration):
    dependencies = ((APP_LABEL, "0001_initial"),)
    # Django records a squashed migration under the names that it replaces, and they need not exist.
    replaces = ((APP_LABEL, f"0002_{_VERSIONS}"),)
    atomic = False
    operations = (migrations.RunPython(apply_migrations, migrations.RunPython.noop),)
