"""Prints the messages of pymilvus' protocol as JSON, with the search and query parameter names in its constants."""
import json

from pymilvus.client import constants
from pymilvus.grpc_gen import common_pb2, milvus_pb2, schema_pb2

messages = {
    name: [[field.name, field.number, field.message_type.name if field.message_type else ""] for field in message.fields]
    for module in (common_pb2, schema_pb2, milvus_pb2)
    for name, message in module.DESCRIPTOR.message_types_by_name.items()
}
parameters = [value for name, value in vars(constants).items() if name.isupper() and isinstance(value, str)]
print(json.dumps({"messages": messages, "parameters": parameters}))
