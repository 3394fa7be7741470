"""Grouped queries that need many searches."""

from node import Node

N_GROUPS, GROUP_POINTS = 40, 100


def test_all_groups_are_found_although_each_search_finds_only_one(processes):
    server = Node(processes)
    server.call("PUT", "", {"vectors": {"size": 2, "distance": "Dot"}})
    points = [
        {"id": id, "vector": [id, 1], "payload": {"team": id // GROUP_POINTS}} for id in range(N_GROUPS * GROUP_POINTS)
    ]
    server.call("PUT", "/points", {"points": points})
    query = {"query": [1, 0], "group_by": "team", "group_size": 1, "limit": N_GROUPS, "params": {"exact": True}}
    groups = server.call("POST", "/points/query/groups", query)["groups"]
    assert [group["id"] for group in groups] == list(reversed(range(N_GROUPS)))
