"""Connects with each set of arguments in argv[1] (JSON), then writes and searches. Prints the id found, or the error."""
import json
import sys

from pymilvus import MilvusClient, MilvusException

for arguments in json.loads(sys.argv[1]):
    try:
        client = MilvusClient(**arguments)
    except MilvusException as error:
        print(f"refused: {error.message}")
        continue
    client.create_collection("docs", dimension=2, consistency_level="Strong")
    client.upsert("docs", [{"id": 7, "vector": [1, 2]}])
    print("found", client.search("docs", [[1, 2]])[0][0]["id"])
    client.close()
