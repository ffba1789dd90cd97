"""Gives a payload's Pydantic models the producer's defaults and set fields when a job runs."""

import json
import logging
import zlib
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from typing import Any

from . import _codec_pydantic as pydantic
from . import _payload_tree as tree
from ._payload_tree import Location
from ._unset_header import Node, Record, invalid

log = logging.getLogger("outbox_client")

# These defaults stand for "no value", so a field that no longer accepts one can use its new default.
_EMPTY_VALUES: tuple[object, ...] = (None, "", [], {})

# Converts JSON values to the payload's type.
type Decode = Callable[[Any], Any]

# Some of the JSON fields of each model.
type _Fields = dict[Location, dict[str, Any]]
type _Models = dict[Location, Any]


def decode_with_unset(data: object, decode: Decode, record: Record) -> Any:
    if "root" not in record:
        return decode(data)
    try:
        unset = UnsetFields(record["root"], data)
        edited = {key for key, _ in unset.checksums().items() - record["checksums"].items()}
    except AttributeError, KeyError, TypeError, ValueError:
        raise invalid() from None
    return unset.restore(decode, edited)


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

    def restore(self, decode: Decode, edited: set[str]) -> Any:
        # Pydantic does not validate defaults, so a recorded one is passed in only where that is necessary.
        try:
            value, data = decode(self._data), self._data
        except TypeError, ValueError:
            # A field may have lost its default, or a validator may reject the new one.
            value, data = decode(self._complete_data), self._complete_data
        models = tree.models(value, self._data)
        for location, model in models.items():
            self._omitted[location] = self._with_current_keys(model, location)
        if data is self._data:
            assigned = self._assigned_by_validators(models)
            if changed := self._changed_defaults(models):
                decoded, data = self._decode_with_accepted(changed, models, decode)
                # With more fields, a union can choose another member.
                if _classes(decoded_models := tree.models(decoded, self._data)) == _classes(models):
                    value, models = decoded, decoded_models
            for location, key in assigned:
                self._omitted[location].pop(key, None)
        if data is not self._data:
            self._assign_changed_defaults(models, data)
        self._restore_set_fields(models, edited)
        return value

    def _match(self, node: Node, data: Any, location: Location) -> None:
        nodes: dict[Any, Node] = {}
        if isinstance(data, dict):
            defaults = {key: value for key, value in node.get("defaults", {}).items() if key not in data}
            self._omitted[location] = defaults
            self._stored[location] = {key: data[key] for key in node.get("unset", ()) if key in data}
            data.update(deepcopy(defaults))
            nodes = {key: child for key, child in node.get("fields", {}).items() if key in data}
        if (items := node.get("items")) and isinstance(data, dict | list) and len(items) in (1, len(data)):
            nodes = {key: items[index % len(items)] for index, key in enumerate(tree.item_keys(data))}
        for key, child in nodes.items():
            self._match(child, data[key], (*location, key))

    def _with_current_keys(self, model: Any, location: Location) -> dict[str, Any]:
        """Returns the recorded defaults without the removed fields, and with the keys of renamed ones."""
        names, recorded = tree.field_names(model), self._omitted[location]
        current = {key: value for key, value in recorded.items() if key in names}
        if unknown := recorded.keys() - names.keys():
            for key in names.keys() - recorded.keys():
                aliases = [*pydantic.input_keys(model, key), names[key]]
                former = [each for each in aliases if each in unknown]
                if former and tree.at(self._data, location).keys().isdisjoint(aliases):
                    current[key] = recorded[former[0]]
        return current

    def _assigned_by_validators(self, models: _Models) -> list[tuple[Location, str]]:
        return [
            (location, key)
            for location, model in models.items()
            for key in self._omitted[location]
            if tree.field_names(model)[key] in model.model_fields_set
        ]

    def _changed_defaults(self, models: _Models) -> _Fields:
        changed: _Fields = defaultdict(dict)
        for location, model in models.items():
            names, recorded = tree.field_names(model), self._omitted[location]
            keys = [key for key in recorded if not _is_same_empty(recorded[key], vars(model).get(names[key]))]
            current = pydantic.encode_fields(model, keys)
            for key in keys:
                if key not in current or _canonical(current[key]) != _canonical(recorded[key]):
                    changed[location][key] = recorded[key]
        return changed

    def _decode_with_accepted(self, changed: _Fields, models: _Models, decode: Decode) -> tuple[Any, Any]:
        """Like `_decode_with`, but gives up the empty defaults that the worker's classes reject."""
        # A validator that does not expect None can raise anything.
        with suppress(Exception):
            return self._decode_with(changed, models, decode)
        rejected = set()
        for location, fields in changed.items():
            for key in [key for key in fields if fields[key] in _EMPTY_VALUES]:
                try:
                    pydantic.decode_field(models[location], key, fields[key], tree.at(self._data, location))
                except Exception:
                    del fields[key], self._omitted[location][key]
                    rejected.add(f"{type(models[location]).__name__}.{key}")
        for field in sorted(rejected):
            log.warning("an unset field rejects its empty default and gets the new one: field=%s", field)
        try:
            return self._decode_with(changed, models, decode)
        except ValueError as error:
            raise ValueError(
                f"{error}; the job was enqueued with another default, "
                "so accept that value in the model, or set the field in the stored payload"
            ) from None

    def _decode_with(self, changed: _Fields, models: _Models, decode: Decode) -> tuple[Any, Any]:
        """Decodes again, so that validators use the producer's values. Returns the result and its input."""
        data = deepcopy(self._data)
        for location, fields in changed.items():
            tree.at(data, location).update(pydantic.as_input(models[location], fields))
        return decode(data), data

    def _assign_changed_defaults(self, models: _Models, data: object) -> None:
        """Restores the defaults that decoding has converted or ignored."""
        for location, fields in self._changed_defaults(models).items():
            model = models[location]
            for key, stored in fields.items():
                restored = pydantic.decode_field(model, key, stored, tree.at(data, location))
                model.__dict__[tree.field_names(model)[key]] = restored

    def _restore_set_fields(self, models: _Models, edited: set[str]) -> None:
        for location, model in models.items():
            self._mark_unset(model, location, edited)
            for key in self._omitted[location]:
                name, data = tree.field_names(model)[key], tree.at(self._complete_data, location).get(key)
                if data and isinstance(data, dict | list) and tree.has_model(getattr(model, name)):
                    # All instances share a hashable default, such as a frozen model.
                    default = model.__dict__[name] = deepcopy(getattr(model, name))
                    for inner, each in tree.models(default, data, (*location, key)).items():
                        names, keys = tree.field_names(each), tree.at(self._complete_data, inner)
                        each.model_fields_set.update(names[known] for known in names if known in keys)
                        self._mark_unset(each, inner, edited)

    def _mark_unset(self, model: Any, location: Location, edited: set[str]) -> None:
        unset = self._omitted[location].keys() | (self._stored[location].keys() - edited)
        model.model_fields_set.difference_update(map(tree.field_names(model).get, unset))


def _classes(models: _Models) -> dict[Location, type]:
    return {location: type(model) for location, model in models.items()}


def _is_same_empty(recorded: object, value: object) -> bool:
    return type(recorded) is type(value) and not recorded and not value


def _canonical(data: object) -> str:
    return json.dumps(data, sort_keys=True)
