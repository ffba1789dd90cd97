"""Django's task interface: `django.tasks` since Django 6.0, and the django-tasks package before that."""

from importlib import import_module
from typing import Any

import django

_PACKAGE = "django.tasks" if django.VERSION >= (6, 0) else "django_tasks"

package: Any = import_module(_PACKAGE)
base: Any = import_module(f"{_PACKAGE}.base")
signals: Any = import_module(f"{_PACKAGE}.signals")
_exceptions: Any = import_module(f"{_PACKAGE}.exceptions")

BaseTaskBackend: Any = import_module(f"{_PACKAGE}.backends.base").BaseTaskBackend
InvalidTask: Any = getattr(_exceptions, "InvalidTask", None) or _exceptions.InvalidTaskError
TaskResult: Any = base.TaskResult
TaskResultDoesNotExist: Any = _exceptions.TaskResultDoesNotExist
Status: Any = base.TaskResultStatus
