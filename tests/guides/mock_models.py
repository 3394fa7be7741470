"""The models that the guides name, on a loopback port: OpenAI's embeddings and chat, and Cohere's reranking."""

import http.server
import json
import re
import threading
import zlib

FACT = "Likes green tea"


def words(text):
    return re.findall(r"\w+", text.lower())


def embed(text, dims):
    """Counts words by their hash, so texts are near if they share words."""
    vector = [1] + [0] * (dims - 1)
    for word in words(text):
        vector[zlib.crc32(word.encode()) % dims] += 1
    return vector


def respond(path, request):
    if path.endswith("/embeddings"):
        dims = request.get("dimensions") or (1536 if "text-embedding-3" in request["model"] else 384)
        texts = [request["input"]] if isinstance(request["input"], str) else request["input"]
        return {"data": [{"index": index, "embedding": embed(text, dims)} for index, text in enumerate(texts)]}
    if path.endswith("/rerank"):
        scores = [len(set(words(request["query"])) & set(words(text))) for text in request["documents"]]
        return {"results": [{"index": index, "relevance_score": score} for index, score in enumerate(scores)]}
    # mem0 asks for the facts of a conversation.
    message = {"role": "assistant", "content": json.dumps({"memory": [{"text": FACT}]})}
    return {"choices": [{"index": 0, "message": message, "finish_reason": "stop"}]}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body = json.dumps(respond(self.path, request)).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        """Keeps the output of the suite clean."""


class MockModels(http.server.ThreadingHTTPServer):
    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
