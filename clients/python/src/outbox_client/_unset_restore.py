"""Gives a payload's Pydantic models the producer's defaults and set fields when a job runs."""

import json
import zlib
from collections import defaultdict
from copy import deepcopy
from typing import Any

from . import _codec as codec
from . import _codec_pydantic as pydantic
from . import _payload_tree as tree
from ._payload_tree import Location
from ._unset_header import Node, Record, invalid

# Some of the JSON fields of each model.
_Fields = dict[Location, dict[str, Any]]


def decode_with_unset(data: object, annotation: Any, record: Record) -> Any:
    if "root" not in record:
        return codec.decode(data, annotation)
    try:
        unset = UnsetFields(record["root"], data)
        edited = {key for key, _ in unset.checksums().items() - record["checksums"].items()}
    except (AttributeError, KeyError, TypeError, ValueError):
        raise invalid() from None
    return unset.restore(annotation, edited)


class UnsetFields:
    """A record, matched with a payload. The payload takes precedence, because it may have been edited."""

    def __init__(self, root: Node, data: object) -> None:
        self._data, self._complete_data = data, deepcopy(data)
        self._omitted: _Fields = defaultdict(dict)
        self._stored: _Fields = defaultdict(dict)
        self._match(root, self._complete_data, ())

    def checksums(self) -> dict[str, int]:
        values = defaultdict(set)
        for fields in self._stored.values():
            for key, value in fields.items():
                values[key].add(_canonical(value))
        return {key: zlib.crc32("\n".join(sorted(texts)).encode()) for key, texts in values.items()}

    def restore(self, annotation: Any, edited: set[str]) -> Any:
        # Pydantic does not validate defaults, so a recorded one is passed in only where that is necessary.
        try:
            value = codec.decode(self._data, annotation)
        except (TypeError, ValueError):
            # A field may have lost its default, or a validator may reject the new one.
            data = self._complete_data
            value, assigned = codec.decode(data, annotation), set()
        else:
            assigned = self._assigned_by_validators(value)
            value, data = self._decode_with_changed_defaults(value, annotation)
        if data is not self._data:
            self._assign_changed_defaults(value, data, assigned)
        self._restore_set_fields(value, edited)
        return value

    def _assign_changed_defaults(
        self, value: object, data: object, assigned: set[tuple[Location, str]]
    ) -> None:
        """Restores the defaults that decoding has not, except where a validator has `assigned` the field."""
        models = tree.models(value, self._data)
        for location, fields in self._changed_defaults(value).items():
            model = models[location]
            for key in fields:
                if (location, key) in assigned:
                    del self._omitted[location][key]
                else:
                    restored = pydantic.decode_field(model, key, tree.at(data, location) | fields)
                    vars(model)[tree.field_names(model)[key]] = restored

    def _match(self, node: Node, data: Any, location: Location) -> None:
        nodes: dict[Any, Node] = {}
        if isinstance(data, dict):
            defaults = {key: value for key, value in node.get("defaults", {}).items() if key not in data}
            self._omitted[location] = defaults
            self._stored[location] = {key: data[key] for key in node.get("unset", ()) if key in data}
            data.update(deepcopy(defaults))
            nodes = {key: child for key, child in node.get("fields", {}).items() if key in data}
        if (items := node.get("items")) and isinstance(data, dict | list) and len(items) in (1, len(data)):
            keys = sorted(data) if isinstance(data, dict) else range(len(data))
            nodes = {key: items[index % len(items)] for index, key in enumerate(keys)}
        for key, child in nodes.items():
            self._match(child, data[key], (*location, key))

    def _assigned_by_validators(self, value: object) -> set[tuple[Location, str]]:
        return {
            (location, key)
            for location, model in tree.models(value, self._data).items()
            for key, name in tree.field_names(model).items()
            if key in self._omitted[location] and name in model.model_fields_set
        }

    def _changed_defaults(self, value: object) -> _Fields:
        changed: _Fields = defaultdict(dict)
        for location, model in tree.models(value, self._data).items():
            names, recorded = tree.field_names(model), self._omitted[location]
            # The worker's class may no longer have a field.
            keys = [key for key in recorded if key in names]
            keys = [key for key in keys if not (recorded[key] is getattr(model, names[key]) is None)]
            current = pydantic.encode_fields(model, keys)
            for key in keys:
                if key not in current or _canonical(current[key]) != _canonical(recorded[key]):
                    changed[location][key] = recorded[key]
        return changed

    def _decode_with_changed_defaults(self, value: object, annotation: Any) -> tuple[Any, Any]:
        """Decodes again, so that validators use the producer's values. Returns the result and its input."""
        if not (changed := self._changed_defaults(value)):
            return value, self._data
        data = deepcopy(self._data)
        for location, fields in changed.items():
            tree.at(data, location).update(fields)
        decoded = codec.decode(data, annotation)
        # With more fields, a union can choose another member.
        return decoded if self._classes(decoded) == self._classes(value) else value, data

    def _classes(self, value: object) -> dict[Location, type]:
        return {location: type(model) for location, model in tree.models(value, self._data).items()}

    def _restore_set_fields(self, value: object, edited: set[str]) -> None:
        for location, model in tree.models(value, self._data).items():
            for key, name in tree.field_names(model).items():
                if key in self._omitted[location] and tree.has_model(getattr(model, name)):
                    # All instances share a hashable default, such as a frozen model.
                    vars(model)[name] = deepcopy(getattr(model, name))
        for location, model in tree.models(value, self._complete_data).items():
            unset = self._omitted[location].keys() | (self._stored[location].keys() - edited)
            for key, name in tree.field_names(model).items():
                if key in unset:
                    model.model_fields_set.discard(name)
                elif key in tree.at(self._complete_data, location):
                    model.model_fields_set.add(name)


def _canonical(data: object) -> str:
    return json.dumps(data, sort_keys=True)
