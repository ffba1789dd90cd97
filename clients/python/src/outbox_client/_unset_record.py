"""Records the unset fields of a payload's Pydantic models when a job is enqueued."""

import sys
from enum import Enum
from typing import Any

from . import _codec_pydantic as pydantic
from . import _payload_tree as tree
from ._unset_header import Node, Record
from ._unset_restore import UnsetFields


def record_unset(value: object, data: object, decoded: object) -> Record:
    """`data` is the encoded `value`, and `decoded` is what a worker makes of `data` alone."""
    root = _Recorder().node(value, decoded, data)
    return {"root": root, "checksums": UnsetFields(root, data).checksums()} if root else {}


class _Recorder:
    def __init__(self) -> None:
        # An omitted field equals its default, so it is the same in each instance of a class.
        self._defaults: dict[tuple[type, str], dict[str, Any]] = {}

    def node(self, value: Any, decoded: Any, data: Any) -> Node:
        value, decoded = tree.without_root(value), tree.without_root(decoded)
        # Where the handler receives plain JSON, nothing is unset.
        if not tree.has_model(decoded):
            return {}
        node: Node = {}
        if tree.is_model(type(value)):
            # The header can describe neither a custom JSON form nor a model that arrives as another class.
            is_same_class = isinstance(value, type(decoded)) or pydantic.is_same(value, decoded)
            if not isinstance(data, dict) or not is_same_class:
                return {}
            node = self._model(value, decoded, data)
            data = data | node.get("defaults", {})
        names, decoded_children = tree.field_names(value), dict(tree.children(decoded, data))
        nodes = {
            key: self.node(child, decoded_children.get(key), data[key])
            for key, child in tree.children(value, data)
            if key is not None
        }
        if not any(nodes.values()):
            return node
        if names:
            node["fields"] = {key: child for key, child in nodes.items() if child}
        else:
            items = [nodes.get(key, {}) for key in tree.item_keys(data)]
            node["items"] = items[:1] if items.count(items[0]) == len(items) else items
        return node

    def _model(self, model: Any, decoded: Any, data: dict[str, Any]) -> Node:
        node: Node = {}
        for key, name in tree.field_names(decoded).items():
            if name in model.model_fields_set:
                continue
            if key in data:
                node.setdefault("unset", []).append(key)
                continue
            if (field := (type(model), name)) not in self._defaults:
                self._defaults[field] = _default(model, key, data)
            if self._defaults[field]:
                node.setdefault("defaults", {}).update(self._defaults[field])
        return node


def _default(model: Any, key: str, data: dict[str, Any]) -> dict[str, Any]:
    """Returns the key with its JSON value, or nothing if the header cannot carry the value."""
    if key not in (names := tree.field_names(model)):
        return {}
    value = getattr(model, names[key])
    if value is None:
        return {key: None}
    if value is getattr(sys.modules["pydantic_core"], "MISSING", None):
        return {}
    # A custom serialiser could reveal a secret, so the mask is no reliable sign of one.
    if not pydantic.has_secret(value):
        stored = pydantic.encode_fields(model, [key])
        if key in stored and _restores(model, key, stored[key], data):
            return stored
        # A serialiser or exclude_if often leaves out empty values, which reveal nothing.
        if not stored and type(value) in (bool, int, float, str, list, dict) and not value:
            return {key: value}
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
