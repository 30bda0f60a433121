"""Hybrid retrieval through langchain-milvus. Prints the ids that each step finds."""
import json
import sys

from langchain_core.embeddings import Embeddings
from langchain_milvus import BM25BuiltInFunction, Milvus

task = json.load(sys.stdin)
documents, question = task["documents"], task["question"]


class TableEmbeddings(Embeddings):
    def embed_documents(self, texts):
        return [task["vectors"][text] for text in texts]

    def embed_query(self, text):
        return task["vectors"][text]


def connect():
    return Milvus(
        TableEmbeddings(),
        collection_name="langchain",
        connection_args={"uri": task["uri"]},
        builtin_function=BM25BuiltInFunction(analyzer_params={"type": "english"}, enable_match=True),
        vector_field=["dense", "sparse"],
        consistency_level="Strong",
    )


def search(store, **options):
    return [hit.metadata["pk"] for hit in store.similarity_search(question, k=2, **options)]


def weighted(store, *weights, **options):
    return search(store, ranker_type="weighted", ranker_params={"weights": list(weights)}, **options)


store = connect()
store.add_texts([one["text"] for one in documents], [{"year": one["year"]} for one in documents],
                ids=[one["id"] for one in documents])
found = {
    "dense": weighted(store, 1.0, 0.0),
    "lexical": weighted(store, 0.0, 1.0),
    "fused": search(store, ranker_type="rrf", ranker_params={"k": 60}),
    "filtered": search(store, ranker_type="rrf", expr="year >= 2020"),
}
store.delete(ids=["both"])
found["afterDelete"] = sorted(search(connect(), ranker_type="rrf"))
json.dump(found, sys.stdout)
