"""Every method and tool by every kind of key. `tests/api/tenancy/matrix.rs` does the same for every HTTP route."""

import json

import grpc
import pytest
from clients import BY_ID, METHODS, Node, document
from processes import WITH_KEYS

# Text that only hidden documents and attributes contain.
HIDDEN = "classified"
# Weakest first.
KEYS = {
    "anonymous": None,
    "stranger": {"role": "admin", "namespaces": "other-*"},
    # A path into an attribute hides it as its name does.
    "restricted": {"role": "read", "filter": "team = 'a'", "hidden_attributes": [f"{HIDDEN}[]"]},
    "reader": {"role": "read"},
    "writer": {"role": "write"},
    "admin": {"role": "admin", "namespaces": "acme*"},
    "operator": {"role": "admin"},
}
QUERY = {"query": BY_ID | {"facets": [{"attribute": "team"}]}}
VECTOR = {"vector": [1, 0]}
# The weakest key for each method, and a request. The namespace is in the metadata.
CALLS = [
    ("anonymous", "VecStore.HealthCheck", {}),
    ("stranger", "ListNamespaces Admin.ListAliases", {}),
    ("stranger", "Admin.GetAlias", {"name": "none"}),
    ("restricted", "Query StreamQuery Explain", QUERY),
    ("restricted", "FollowChanges", {"since": {"seq": 0}, "query": {"include_all_attributes": True}}),
    ("restricted", "GetDocument", {"id": {"text": "1"}}),
    ("restricted", "DescribeNamespace", {}),
    ("restricted", "VecStore.Query VecStore.QueryStream", VECTOR),
    ("restricted", "VecStore.HybridQuery", VECTOR | {"text_query": "a"}),
    ("reader", "Estimate", QUERY),
    ("reader", "Admin.ListSnapshots VecStore.ListSnapshots VecStore.GetStats", {}),
    ("writer", "Write", {"upsert_rows": [document("3", [1, 1])]}),
    ("writer", "BulkLoad", [{"documents": [document("3", [1, 1])]}]),
    ("writer", "Batch", {"operations": [{"delete": {"text": "3"}}]}),
    ("writer", "PutDocument PatchDocument", {"document": document("3", [1, 1])}),
    ("writer", "DeleteDocument", {"id": {"text": "3"}}),
    ("writer", "VecStore.Upsert", VECTOR | {"id": "3"}),
    ("writer", "VecStore.BatchUpsert", {"records": [VECTOR | {"id": "3"}]}),
    ("writer", "VecStore.SoftDelete VecStore.Restore VecStore.Delete", {"id": "3"}),
    ("writer", "Admin.Flush Admin.Compact Admin.PurgeAndCompact VecStore.Compact", {}),
    ("writer", "Admin.Branch", {"source": "acme-2"}),
    ("writer", "Admin.CreateSnapshot VecStore.CreateSnapshot", {"name": "s"}),
    ("admin", "Admin.RestoreSnapshot VecStore.RestoreSnapshot Admin.DeleteSnapshot", {"name": "s"}),
    ("admin", "Admin.PutAlias", {"name": "acme-2"}),
    ("admin", "Admin.DeleteAlias", {"name": "acme"}),
    ("admin", "Admin.GetNamespace Admin.GetNamespaceStats", {}),
    ("admin", "VecStoreAdmin.GetNamespace VecStoreAdmin.GetNamespaceStats", {}),
    ("operator", "Admin.CreateNamespace Admin.ListNamespaces Admin.GetTotals Admin.ListKeys", {}),
    ("operator", "VecStoreAdmin.CreateNamespace VecStoreAdmin.ListNamespaces VecStoreAdmin.GetAggregateStats", {}),
    ("operator", "Admin.UpdateNamespaceQuotas VecStoreAdmin.UpdateNamespaceQuotas", {"quotas": {"max_vectors": 9}}),
    ("operator", "Admin.UpdateNamespaceStatus", {"status": "active"}),
    ("operator", "VecStoreAdmin.UpdateNamespaceStatus", {}),
    ("operator", "Admin.CreateKey", {"name": "k", "role": "read", "namespaces": ["*"]}),
    ("operator", "Admin.RotateKey Admin.RevokeKey", {"name": "k"}),
    ("operator", "Admin.DeleteNamespace VecStoreAdmin.DeleteNamespace", {}),
]
ACME = {"namespace": "acme"}
TOOLS = [
    ("stranger", "list_namespaces", {}),
    ("restricted", "describe_namespace", ACME),
    ("restricted", "search", ACME | {"facets": ["team"]}),
    ("restricted", "get_documents", ACME | {"ids": [1, 2]}),
    ("restricted", "aggregate", ACME | {"group_by": ["team"]}),
    ("writer", "write_documents", ACME | {"deletes": ["3"]}),
    ("writer", "branch", ACME | {"name": "acme-2"}),
    ("admin", "undo", ACME | {"seq": 2}),
]


def over_grpc(caller, method, request):
    """Returns whether the call was refused, and the text of its outcome."""
    try:
        response = caller.call(method, request, elacsym_namespace="acme")
        if METHODS[method].server_streaming:
            response = next(response) if method == "FollowChanges" else list(response)
        return False, str(response)
    except grpc.RpcError as error:
        is_refused = error.code().name in ("UNAUTHENTICATED", "PERMISSION_DENIED")
        assert is_refused or error.code().name in ("ALREADY_EXISTS", "NOT_FOUND"), (method, error.details())
        return is_refused, error.details()


def over_mcp(caller, tool, arguments):
    message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool, "arguments": arguments}}
    status, text = caller.mcp(message)
    return status == 401 or json.loads(text)["result"]["isError"], text


@pytest.fixture
def server(processes):
    server = Node(processes, WITH_KEYS, "--set=server.mcp=read_write")
    records = [{"id": "1", "metadata": {"team": "a", HIDDEN: 1}}, {"id": "2", "metadata": {"team": HIDDEN}}]
    server.post("/v1/batch-upsert", ACME | {"records": [record | VECTOR for record in records]})
    return server


def all_cases():
    yield from ((over_mcp, *case) for case in TOOLS)
    yield from ((over_grpc, level, name, request) for level, names, request in CALLS for name in names.split())


def test_matrix_covers_every_method_and_tool(server):
    tools = json.loads(server.mcp({"jsonrpc": "2.0", "id": 1, "method": "tools/list"})[1])["result"]["tools"]
    assert {case[2] for case in all_cases()} == METHODS.keys() | {tool["name"] for tool in tools}


@pytest.mark.parametrize("level", KEYS)
def test_key_reaches_only_the_calls_and_documents_of_its_role(server, level):
    rank = list(KEYS).index
    caller = server.with_new_key(level, **KEYS[level]) if KEYS[level] else server.with_key("wrong")
    for send, needed, name, request in all_cases():
        is_refused, text = send(caller, name, request)
        assert is_refused == (rank(level) < rank(needed)), (name, text)
        if rank(level) <= rank("restricted"):
            assert HIDDEN not in text, name
        elif needed == "restricted" and name != "Explain":
            assert HIDDEN in text, name
        assert level != "stranger" or is_refused or "acme" not in text, name


def test_branch_needs_the_right_to_read_its_source(server):
    stranger = server.with_new_key("stranger", **KEYS["stranger"])
    assert over_mcp(stranger, "branch", ACME | {"name": "other-1"})[0]
    with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
        stranger.call("Admin.Branch", {"namespace": "other-1", "source": "acme"})


@pytest.mark.parametrize(("status", "levels"), [("suspended", "restricted reader writer"), ("read_only", "writer")])
def test_status_of_a_namespace_holds_over_both_protocols(server, status, levels):
    server.call("Admin.UpdateNamespaceStatus", ACME | {"status": status})
    for send, needed, name, request in all_cases():
        if needed in ("restricted", "reader", "writer"):
            # A branch only reads its source.
            is_blocked = ("reader" if name == "branch" else needed) in levels.split()
            assert send(server, name, request)[0] == is_blocked, name
