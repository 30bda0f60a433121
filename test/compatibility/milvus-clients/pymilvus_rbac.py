"""Follows docs/clients/milvus-rbac.md. Arguments: the node's address and root's token."""
import sys

import grpc
from pymilvus import MilvusClient, MilvusException

uri, token = f"http://{sys.argv[1]}", sys.argv[2]


def fails(text, call, *args, **kwargs):
    try:
        call(*args, **kwargs)
    except (grpc.RpcError, MilvusException) as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"{call.__name__} succeeded")


root = MilvusClient(uri, token=token)
for name in ["docs", "secret"]:
    root.create_collection(name, dimension=2, consistency_level="Strong")
root.insert("docs", [{"id": 7, "vector": [1, 2]}])
root.create_role("reader")
root.grant_privilege_v2("reader", "CollectionReadOnly", "docs", db_name="default")
root.create_user("anna", "anna-secret")
root.grant_role("anna", "reader")
assert root.list_users() == ["root", "anna"]
assert root.list_roles() == ["admin", "public", "reader"]

anna = MilvusClient(uri, token="anna:anna-secret")
row = [{"id": 1, "vector": [1, 2]}]
assert anna.search("docs", [[1, 2]])[0][0]["id"] == 7
assert [one["id"] for one in anna.query_iterator("docs", batch_size=5).next()] == [7]
assert anna.list_collections() == ["docs"]
assert list(anna.describe_user("anna")["roles"]) == ["reader"]
assert [one["privilege"] for one in anna.describe_role("reader")["privileges"]] == ["CollectionReadOnly"]
fails("PrivilegeInsert: permission deny to anna", anna.insert, "docs", row)
fails("permission deny", anna.query, "secret", "id > 0")
fails("permission deny", anna.grant_role, "anna", "admin")

root.grant_privilege("reader", "Collection", "Insert", "docs")
assert anna.insert("docs", row)["insert_count"] == 1
root.revoke_privilege("reader", "Collection", "Insert", "docs")
fails("permission deny", anna.insert, "docs", row)

root.create_privilege_group("cleanup")
root.add_privileges_to_group("cleanup", ["Delete"])
root.grant_privilege_v2("reader", "cleanup", "docs")
assert anna.delete("docs", ids=[1])["delete_count"] == 1
assert {"privilege_group": "cleanup", "privileges": ("Delete",)} in root.list_privilege_groups()

anna.update_password("anna", "anna-secret", "changed-secret")
fails("auth check failure", anna.list_collections)
root.update_password("anna", "", "reset-secret")
anna = MilvusClient(uri, user="anna", password="reset-secret")
assert anna.list_collections() == ["docs"]
fails("has privileges", root.drop_role, "reader")
root.drop_role("reader", force_drop=True)
assert anna.list_collections() == []
root.drop_user("anna")
fails("auth check failure", anna.list_collections)
print("ok")
