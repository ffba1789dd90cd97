"""Prints the installed Python client's public names, as in tests/released/interfaces/python.txt."""

import dis
import importlib
import inspect
import typing

import django
from django.conf import settings

import outbox_client

SUBMODULES = ["django", "django.backend", "migrations", "opentelemetry", "testing"]

# Only the client creates these objects, so their constructors are private.
PRIVATE_CONSTRUCTORS = {"Job", "JobDefinition", "JobInfo"}


def parameters(name, function):
    """Yields each parameter's name, and its position if callers can pass it by position."""
    signature = inspect.signature(function).parameters.values()
    for position, parameter in enumerate(each for each in signature if each.name not in ("self", "cls")):
        if parameter.kind is parameter.VAR_KEYWORD:
            if parameter.annotation is not object:
                (options,) = typing.get_args(parameter.annotation)
                yield from (f"{name}({option}=)" for option in options.__annotations__)
            continue
        if parameter.kind is not parameter.POSITIONAL_ONLY:
            yield f"{name}({parameter.name}=)"
        if parameter.kind is not parameter.KEYWORD_ONLY:
            yield f"{name}({position}: {parameter.name})"


def members(cls):
    """Returns the members that the package defines, including the fields that a constructor assigns."""
    found = {}
    for base in reversed(cls.__mro__):
        if base.__module__.startswith(outbox_client.__name__):
            if "__init__" in vars(base):
                instructions = dis.get_instructions(base.__init__)
                found |= {each.argval: None for each in instructions if each.opname == "STORE_ATTR"}
            # The fields of a dataclass.
            found |= dict.fromkeys(inspect.get_annotations(base))
            found |= vars(base)
    return found


def names(name, value):
    yield name
    if isinstance(value, (classmethod, staticmethod)):
        value = value.__func__
    if inspect.isfunction(value):
        yield from parameters(name, value)
    elif inspect.isclass(value):
        for member, definition in members(value).items():
            if member == "__init__" and name not in PRIVATE_CONSTRUCTORS:
                yield from parameters(name, definition)
            elif not member.startswith("_"):
                yield from names(f"{name}.{member}", definition)


def exports():
    """Yields each exported name and its value. The names of a submodule start with its name."""
    yield from ((name, getattr(outbox_client, name)) for name in outbox_client.__all__)
    for submodule in SUBMODULES:
        module = importlib.import_module(f"outbox_client.{submodule}")
        yield from ((f"{submodule}.{name}", getattr(module, name)) for name in module.__all__)


if __name__ == "__main__":
    settings.configure()
    django.setup()
    print("\n".join(sorted({line for name, value in exports() for line in names(name, value)})))
