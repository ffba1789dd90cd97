"""Decides what the parameters of a handler receive."""

import inspect
import re
import typing
from annotationlib import Format
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from ._job import Job
from ._shape import unwrap


def payload_parameter(function: Callable[..., object]) -> inspect.Parameter | None:
    """Returns the first parameter, unless it receives the job or cannot be passed by position."""
    first = next(iter(_positional(function)), None)
    if first is None or resolve_if_possible(function, first) is Job:
        return None
    if first.annotation is first.empty and first.default is not first.empty and first.default is not None:
        # The annotation decides whether a job without a payload gets the default or None.
        raise TypeError(
            f"{_name(function)}: the parameter {first.name} has a default but no annotation, so a job "
            f"without a payload would run with None; write {first.name}: {type(first.default).__name__} = "
            "..., and add | None if you enqueue None"
        )
    return first


def takes_job(function: Callable[..., object], leading: list[str]) -> bool:
    """Checks that a handler accepts the `leading` arguments, and returns whether the job follows them."""
    if not _accepts(function, [*leading, "job"]):
        if _accepts(function, leading):
            return False
        raise TypeError(
            f"{_name(function)}: must have the parameters ({', '.join(leading)}) or "
            f"({', '.join([*leading, 'job'])}); "
            "pass several values as the fields of a dataclass, and put the Job after the payload"
        )
    # The last parameter can be *args.
    parameter = _positional(function)[: len(leading) + 1][-1]
    return parameter.default is parameter.empty or parameter.name == "job" or _is_job(function, parameter)


def resolve(function: Callable[..., object], parameter: inspect.Parameter) -> Any:
    """Evaluates one annotation, because the others may use names that only a type checker imports."""
    if parameter.annotation is parameter.empty:
        return Any
    # Reading the signature again finds the classes that have been defined since.
    annotation = _signature(function).parameters[parameter.name].annotation
    holder = SimpleNamespace(__annotations__={"value": annotation})
    return typing.get_type_hints(holder, getattr(inspect.unwrap(function), "__globals__", {}))["value"]


def resolve_if_possible(function: Callable[..., object], parameter: inspect.Parameter) -> Any:
    try:
        return unwrap(resolve(function, parameter))
    except Exception:
        return None


def _is_job(function: Callable[..., object], parameter: inspect.Parameter) -> bool:
    if (annotation := resolve_if_possible(function, parameter)) is None:
        return bool(re.search(r"\bJob\b", str(parameter.annotation)))
    is_union = type(None) in typing.get_args(annotation)
    return Job in (typing.get_args(annotation) if is_union else [annotation])


def _name(function: Callable[..., object]) -> str:
    return getattr(function, "__name__", "handler")


def _signature(function: Callable[..., object]) -> inspect.Signature:
    """An annotation can name a class that is defined later, or that only a type checker imports."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def _positional(function: Callable[..., object]) -> list[inspect.Parameter]:
    parameters = _signature(function).parameters.values()
    return [each for each in parameters if each.kind not in (each.KEYWORD_ONLY, each.VAR_KEYWORD)]


def _accepts(function: Callable[..., object], arguments: list[str]) -> bool:
    try:
        _signature(function).bind(*arguments)
    except TypeError:
        return False
    return True
