"""The code blocks of docs/grpc.md run in their printed order, in a folder that has only `proto/`."""

from guide import ROOT, Reader
from processes import BINARY

UNTESTED = {
    "--go_out": "needs Go",
    "import pb ": "needs Go",
}


def test_examples_write_and_query_by_reflection_and_with_generated_python(tmp_path_factory, capsys, server):
    with Reader(tmp_path_factory.mktemp("reader"), [BINARY], capsys) as reader:
        (reader.folder / "proto").symlink_to(ROOT / "proto")
        output = "".join(reader.follow("docs/grpc.md", {"127.0.0.1:50051": server.address}, UNTESTED))
    services = ("elacsym.v1.AdminService", "vecstore.VecStoreService", "grpc.health.v1.Health")
    for text in (*services, '"Emma"', "1 0.0 Emma"):
        assert text in output
