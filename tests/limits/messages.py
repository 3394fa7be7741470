"""The gRPC methods in `proto/`, and their messages."""

import json
import os
from pathlib import Path

from google.protobuf import descriptor_pb2, descriptor_pool, json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message_factory import GetMessageClass

SCALARS = {
    FieldDescriptor.CPPTYPE_STRING: str,
    FieldDescriptor.CPPTYPE_BOOL: bool,
    FieldDescriptor.CPPTYPE_FLOAT: float,
    FieldDescriptor.CPPTYPE_DOUBLE: float,
}


def read_methods():
    pool = descriptor_pool.DescriptorPool()
    files = descriptor_pb2.FileDescriptorSet.FromString(Path(os.environ["ELACSYM_TEST_DESCRIPTORS"]).read_bytes()).file
    for file in files:
        pool.Add(file)
    services = [service for file in files for service in pool.FindFileByName(file.name).services_by_name.values()]
    return {f"/{service.full_name}/{method.name}": method for service in services for method in service.methods}


METHODS = read_methods()


class Misfit(Exception):
    """A value does not have the form of this message or field."""


def fit(message, value, wrappers=()):
    """Adds the wrappers that a message needs around plain values, so that examples of REST serve gRPC too."""
    fields = message.fields_by_name
    if isinstance(value, dict) and value.keys() <= set(fields):
        return {name: fit_field(fields[name], inner) for name, inner in value.items()}
    if message.full_name == "qdrant.Match":
        (value,) = value.values()
    if message not in wrappers:
        for field in message.fields:
            if len(fields) == 1 or field.containing_oneof and len(field.containing_oneof.fields) > 1:
                try:
                    return {field.name: fit_field(field, value, (*wrappers, message))}
                except Misfit:
                    continue
    raise Misfit(message.full_name)


def fit_field(field, value, wrappers=()):
    if field.message_type and field.message_type.GetOptions().map_entry:
        if isinstance(value, dict):
            inner_field = field.message_type.fields_by_name["value"]
            return {key: fit_element(inner_field, inner) for key, inner in value.items()}
    elif not field.is_repeated:
        return fit_element(field, value, wrappers)
    elif isinstance(value, list):
        return [fit_element(field, element) for element in value]
    raise Misfit(field.full_name)


def fit_element(field, value, wrappers=()):
    if field.message_type:
        return fit(field.message_type, value, wrappers)
    if field.enum_type:
        for name in field.enum_type.values_by_name:
            if isinstance(value, str) and name.lower().replace("_", "") == value.lower().replace("_", ""):
                return name
    elif type(value) is SCALARS.get(field.cpp_type, int):
        return value
    raise Misfit(field.full_name)


def encode(route, text):
    descriptor = METHODS[route].input_type
    fields = fit(descriptor, json.loads(text))
    return json_format.ParseDict(fields, GetMessageClass(descriptor)(), max_recursion_depth=1_000).SerializeToString()
