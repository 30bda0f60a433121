"""Uses the node at the address in argv[1] through MilvusClient and the ORM, with what the installed pymilvus release offers."""
import sys

import pymilvus
from pymilvus import (
    AnnSearchRequest, Collection, CollectionSchema, DataType, FieldSchema, MilvusClient, MilvusException, RRFRanker,
    WeightedRanker, connections, utility,
)

URI = f"http://{sys.argv[1]}"
RELEASE = tuple(int(part) for part in pymilvus.__version__.split(".")[:2])
PREFIX = "py_%d_%d_" % RELEASE
ROWS = 300


def equal(actual, expected):
    assert actual == expected, f"{actual!r} != {expected!r}"


def refused(call, text):
    try:
        call()
    except MilvusException as error:
        assert text in str(error), str(error)
    else:
        raise AssertionError(f"expected an error with {text!r}")


def drain(iterator):
    items = []
    while len(page := iterator.next()) > 0:
        items += [page[at] for at in range(len(page))]
    iterator.close()
    return items


def orm():
    connections.connect(uri=URI)
    fields = [
        FieldSchema("id", DataType.INT64, is_primary=True),
        FieldSchema("kind", DataType.VARCHAR, max_length=8),
        FieldSchema("v", DataType.FLOAT_VECTOR, dim=2),
        FieldSchema("w", DataType.FLOAT_VECTOR, dim=2),
    ]
    rows = Collection(PREFIX + "orm", CollectionSchema(fields), consistency_level="Strong", num_shards=2)
    ids = list(range(ROWS))
    # Every distance occurs three times, so ties cross the pages of iterators.
    rows.insert([ids, [f"k{id % 3}" for id in ids], [[id // 3, 0] for id in ids], [[0, id] for id in ids]])
    rows.flush()
    equal(rows.num_entities, ROWS)
    for field in "vw":
        rows.create_index(field, {"index_type": "HNSW", "metric_type": "L2", "params": {"M": 8, "efConstruction": 64}})
    equal([index.params["index_type"] for index in rows.indexes], ["HNSW", "HNSW"])
    rows.load()
    equal(str(utility.load_state(rows.name)), "Loaded")
    l2 = {"metric_type": "L2", "params": {}}
    [hits] = rows.search([[0, 0]], "v", l2, limit=2, expr="id > 2", output_fields=["kind"])
    equal([(hit.id, hit.distance, hit.entity.get("kind")) for hit in hits], [(3, 1, "k0"), (4, 1, "k1")])
    equal([hit.id for hit in drain(rows.search_iterator([[0, 0]], "v", l2, batch_size=40))], ids)
    equal([row["id"] for row in drain(rows.query_iterator(batch_size=70, expr="id >= 0"))], ids)
    searches = [AnnSearchRequest([[0, 0]], field, l2, limit=3) for field in "vw"]
    for ranker in (RRFRanker(), WeightedRanker(0.5, 0.5)):
        equal([hit.id for hit in rows.hybrid_search(searches, ranker, limit=3)[0]], [0, 1, 2])
    if RELEASE >= (2, 5):
        [hits] = rows.hybrid_search(searches, RRFRanker(), limit=2, group_by_field="kind", group_size=2, strict_group_size=True, rank_group_scorer="sum")
        equal([hit.id for hit in hits], [0, 3, 1, 4])
    moved_alias(rows, fields)
    partition = rows.create_partition("side")
    partition.upsert([[0], ["new"], [[0, 0]], [[0, 0]]])
    equal([row["kind"] for row in partition.query("id >= 0", output_fields=["kind"])], ["new"])
    rows.delete("id >= 100")
    rows.release()
    equal((rows.num_entities, partition.num_entities), (100, 1))
    rows.compact()
    rows.wait_for_compaction_completed()
    rows.drop_index(index_name="w")
    rows.drop()
    assert not utility.has_collection(rows.name)


def moved_alias(rows, fields):
    other = Collection(PREFIX + "other", CollectionSchema(fields))
    other.load()
    alias = PREFIX + "alias"
    utility.create_alias(rows.name, alias)
    iterator = Collection(alias).query_iterator(batch_size=10, expr="id >= 0")
    equal(len(iterator.next()), 10)
    utility.alter_alias(other.name, alias)
    # Iterators send collection_id from pymilvus 2.5 on.
    if RELEASE >= (2, 5):
        refused(lambda: drain(iterator), "another collection")


def quick_start(client):
    name = PREFIX + "quick"
    client.create_collection(name, dimension=2, consistency_level="Strong")
    client.insert(name, [{"id": id, "vector": [1, id], "year": 2000 + id} for id in range(5)])
    [hits] = client.search(name, [[1, 0]], limit=2, filter="year > 2000", output_fields=["year"])
    equal([(hit["id"], hit["entity"]["year"]) for hit in hits], [(1, 2001), (2, 2002)])
    client.upsert(name, [{"id": 1, "vector": [1, 1], "year": 1}])
    client.delete(name, ids=[0])
    equal([row["year"] for row in client.get(name, [0, 1])], [1])
    equal(client.query(name, "", output_fields=["count(*)"])[0]["count(*)"], 4)
    equal(client.describe_index(name, "vector")["metric_type"], "COSINE")
    if RELEASE >= (2, 5):
        equal([hit["id"] for hit in drain(client.search_iterator(name, [[1, 0]], batch_size=3))], [1, 2, 3, 4])
    if RELEASE >= (2, 6):
        decay = {"reranker": "decay", "function": "exp", "origin": 4, "scale": 1, "decay": 0.1}
        ranker = pymilvus.Function("near", pymilvus.FunctionType.RERANK, input_field_names=["id"], params=decay)
        equal([hit["id"] for hit in client.search(name, [[1, 0]], ranker=ranker)[0]], [4, 3, 2, 1])
        boost = {"reranker": "boost", "filter": "year == 2003", "weight": 9.0, "random_score": {"seed": 1, "field": "id"}}
        ranker = pymilvus.Function("boost", pymilvus.FunctionType.RERANK, input_field_names=[], params=boost)
        scores = [{hit["id"]: hit["distance"] for hit in client.search(name, [[1, 0]], ranker=one)[0]} for one in (None, ranker, ranker)]
        equal([id for id in scores[0] if scores[0][id] != scores[1][id]], [3])
        equal(scores[1], scores[2])
    if RELEASE >= (3, 0):
        equal([row["id"] for row in client.query(name, "", limit=2, order_by=["year:desc"])], [4, 3])
        searches = [AnnSearchRequest([[1, 0]], "vector", {}, limit=3)]
        [hits] = client.hybrid_search(name, searches, RRFRanker(), limit=3, order_by_fields=[{"field": "year", "order": "desc"}])
        equal([hit["id"] for hit in hits], [3, 2, 1])
        refused(lambda: client.query(name, "id > 0", rls_principal="anna"), "rls_principal")


def newer_types(client):
    name = PREFIX + "types"
    schema = client.create_schema()
    schema.add_field("id", DataType.INT64, is_primary=True)
    schema.add_field("v", DataType.FLOAT_VECTOR, dim=2)
    schema.add_field("t", DataType.TIMESTAMPTZ, nullable=True)
    schema.add_field("g", DataType.GEOMETRY, default_value="POINT (1 2)")
    schema.add_field("tags", DataType.ARRAY, element_type=DataType.INT64, max_capacity=4, nullable=True)
    client.create_collection(name, schema=schema, consistency_level="Strong")
    client.load_collection(name)
    client.insert(name, [{"id": 1, "v": [1, 0], "t": "2025-01-01T00:00:00Z", "tags": [1]}])

    def rows(filter, fields, **options):
        found = client.query(name, filter, output_fields=fields, **options)
        return [[row[field] for field in fields] for row in found]

    at_nine = "t == ISO '2025-01-01T09:00:00'"
    equal(rows(at_nine, ["t"]), [])
    equal(rows(at_nine, ["t", "g"], timezone="Asia/Tokyo"), [["2025-01-01T09:00:00+09:00", "POINT (1 2)"]])
    equal(list(rows("id == 1", ["t"], timezone="America/Chicago", time_fields="year, hour")[0][0]), [2024, 18])
    if RELEASE >= (3, 0):
        client.upsert(name, [{"id": 1, "tags": [2, 3]}], field_ops={"tags": pymilvus.FieldOp.array_append()})
        equal(list(rows("id == 1", ["tags"])[0][0]), [1, 2, 3])


orm()
quick_start(MilvusClient(URI))
if RELEASE >= (2, 6):
    newer_types(MilvusClient(URI))
print(pymilvus.__version__)
