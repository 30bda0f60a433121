"""Hybrid retrieval through LlamaIndex. Prints the ids that each step finds."""
import asyncio
import json
import sys

from llama_index.core import VectorStoreIndex
from llama_index.core.embeddings import MockEmbedding
from llama_index.core.schema import QueryBundle, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters
from llama_index.vector_stores.milvus import MilvusVectorStore
from llama_index.vector_stores.milvus.utils import BM25BuiltInFunction

task = json.load(sys.stdin)
vectors = task["vectors"]
question = QueryBundle(task["question"], embedding=vectors[task["question"]])


def connect():
    store = MilvusVectorStore(
        uri=task["uri"],
        collection_name="llamaindex",
        dim=2,
        enable_sparse=True,
        sparse_embedding_function=BM25BuiltInFunction(analyzer_params={"type": "english"}),
        consistency_level="Strong",
    )
    return VectorStoreIndex.from_vector_store(store, embed_model=MockEmbedding(embed_dim=2))


def search(index, mode, **options):
    retriever = index.as_retriever(vector_store_query_mode=mode, similarity_top_k=2, **options)
    return [hit.node_id for hit in retriever.retrieve(question)]


async def main():
    index = connect()
    index.insert_nodes([
        TextNode(id_=one["id"], text=one["text"], metadata={"year": one["year"]}, embedding=vectors[one["text"]])
        for one in task["documents"]
    ])
    recent = MetadataFilters(filters=[MetadataFilter(key="year", value=2020, operator=">=")])
    found = {
        "dense": search(index, "default"),
        "lexical": search(index, "sparse"),
        "fused": search(index, "hybrid"),
        "filtered": search(index, "hybrid", filters=recent),
    }
    index.delete_nodes(["both"])
    found["afterDelete"] = sorted(search(connect(), "hybrid"))
    json.dump(found, sys.stdout)


asyncio.run(main())
