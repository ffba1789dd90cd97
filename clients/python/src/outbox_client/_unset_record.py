"""Records the unset fields of a payload's Pydantic models when a job is enqueued."""

import sys
from enum import Enum
from typing import Any

from . import _codec as codec
from . import _codec_pydantic as pydantic
from . import _payload_tree as tree
from ._unset_header import Node, Record
from ._unset_restore import UnsetFields
from ._warn import warn_caller


def record_unset(value: object, data: object, annotation: Any, path: str) -> Record:
    """`data` is the encoded `value`. Warns about each field that a worker could not restore."""
    if annotation is Any or "pydantic" not in sys.modules or not tree.has_model(value):
        return {}
    try:
        decoded = codec.decode(data, annotation, path)
    except Exception:
        # The __post_init__ of a dataclass may succeed only in a worker.
        decoded = value
    root = _Recorder().node(value, decoded, data, path)
    return {"root": root, "checksums": UnsetFields(root, data).checksums()} if root else {}


class _Recorder:
    def __init__(self) -> None:
        # An omitted field equals its default, so it is the same in each instance of a class.
        self._defaults: dict[tuple[type, str], dict[str, Any]] = {}

    def node(self, value: Any, decoded: Any, data: Any, path: str) -> Node:
        """`decoded` is what a worker makes of `data` alone. Where that is plain JSON, nothing is unset."""
        value, decoded = tree.without_root(value), tree.without_root(decoded)
        if not tree.has_model(decoded):
            return {}
        node: Node = {}
        if tree.is_model(type(value)):
            if not isinstance(data, dict):
                _warn_if_unset(value, path)
                return {}
            if not isinstance(value, type(decoded)) and not pydantic.is_same(value, decoded):
                # The encoder has warned that a union chooses another class.
                return {}
            node = self._model(value, decoded, data, path)
            data = data | node.get("defaults", {})
        names, decoded_children = tree.field_names(value), dict(tree.children(decoded, data))
        nodes = {}
        for key, child in tree.children(value, data):
            if key is not None:
                child_path = f"{path}.{names[key]}" if names else f"{path}[...]"
                nodes[key] = self.node(child, decoded_children.get(key), data[key], child_path)
            elif not tree.is_model(type(value)) or data.keys() - names.keys():
                # Otherwise, this is an omitted field that has had its own warning.
                _warn_if_unset(child, path)
        if not any(nodes.values()):
            return node
        if names:
            node["fields"] = {key: child for key, child in nodes.items() if child}
        else:
            items = [nodes.get(key, {}) for key in tree.item_keys(data)]
            node["items"] = items[:1] if items.count(items[0]) == len(items) else items
        return node

    def _model(self, model: Any, decoded: Any, data: dict[str, Any], path: str) -> Node:
        node: Node = {}
        for key, name in tree.field_names(decoded).items():
            if name in model.model_fields_set:
                continue
            if key in data:
                node.setdefault("unset", []).append(key)
                continue
            if (field := (type(model), name)) not in self._defaults:
                self._defaults[field] = _default(model, key, data, f"{path}.{name}")
            if self._defaults[field]:
                node.setdefault("defaults", {}).update(self._defaults[field])
        for name in sorted((model.model_fields_set - decoded.model_fields_set) & vars(decoded).keys()):
            if name not in data and pydantic.is_same(getattr(model, name), getattr(decoded, name)):
                warn_caller(f"{path}.{name}: will arrive unset, because it is not serialised; do not set it")
        return node


def _default(model: Any, key: str, data: dict[str, Any], path: str) -> dict[str, Any]:
    """Returns the key with its JSON value, or nothing if the header cannot carry the value."""
    if key not in (names := tree.field_names(model)):
        return {}
    value = getattr(model, names[key])
    if value is None:
        return {key: None}
    if value is getattr(sys.modules["pydantic_core"], "MISSING", None):
        return {}
    # A custom serialiser could reveal a secret, so the mask is no reliable sign of one.
    if not any(hasattr(each, "get_secret_value") for each in tree.descendants(value)):
        stored = pydantic.encode_fields(model, [key])
        if key in stored and _restores(model, key, stored[key], data):
            return stored
        # A serialiser or exclude_if often leaves out empty values, which reveal nothing.
        if not stored and type(value) in (bool, int, float, str, list, dict) and not value:
            return {key: value}
    warn_caller(
        f"{path}: the handler will receive the worker's default, because this one is a secret or does not "
        "survive JSON; declare the field with exclude=True if you intend that"
    )
    return {}


def _restores(model: Any, key: str, stored: object, data: dict[str, Any]) -> bool:
    name = tree.field_names(model)[key]
    value = plain = getattr(model, name)
    if type(model).model_fields[name].annotation is not Any:
        # Defaults are not validated, so `Sequence[str] = ()` and use_enum_values decode to an equivalent.
        plain = value.value if isinstance(value, Enum) else list(value) if type(value) is tuple else value
    try:
        return stored == plain or pydantic.is_same(value, pydantic.decode_field(model, key, stored, data))
    except Exception:
        return False


def _warn_if_unset(value: object, path: str) -> None:
    for each in tree.descendants(value):
        if tree.is_model(type(each)) and set(tree.field_names(each).values()) - each.model_fields_set:
            warn_caller(
                f"{path}: the unset fields of {type(each).__name__} may arrive set or with other values, "
                "because it is in a set or has a custom JSON form; set all its fields"
            )
            return
