"""A provider on a loopback port: OpenAI's `/embeddings` and Cohere's `/rerank`, for words of three topics."""

import http.server
import json
import threading

KEY = "provider-key"
TOPICS = [{"boat", "boats", "ship", "ships", "sea"}, {"hill", "hills", "mountain"}, {"bread", "cake"}]


def vector_of(text: str) -> list[float]:
    """The number of words of each topic, and a constant."""
    return [float(sum(word in topic for word in text.split())) for topic in TOPICS] + [0.25]


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        texts = list(enumerate(request.get("input") or request["documents"]))
        status = self.server.statuses.pop(0) if self.server.statuses else 200
        if self.headers["Authorization"] != f"Bearer {KEY}":
            status = 401
        if status != 200:
            response = {"error": {"message": "refused"}}
        elif self.path == "/embeddings":
            self.server.texts.extend(text for _, text in texts)
            data = [{"index": index, "embedding": vector_of(text)} for index, text in reversed(texts)]
            response = {"data": data, "usage": {"prompt_tokens": sum(len(text.split()) for _, text in texts)}}
        else:
            words = request["query"].split()
            scores = [(index, sum(word in text.split() for word in words) / len(words)) for index, text in texts]
            response = {"results": [{"index": index, "relevance_score": score} for index, score in scores]}
        body = json.dumps(response).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_) -> None:
        """Keeps the output of the suite clean."""


class Provider(http.server.ThreadingHTTPServer):
    """Serves until the process ends. `texts` has all that it embedded; the next calls get `statuses`."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.texts, self.statuses = [], []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def settings(self) -> dict[str, str]:
        """The variables that give a server the models `topics` and `ranker`."""
        common = {"URL": f"http://127.0.0.1:{self.server_port}", "API_KEY_ENV": "PROVIDER_KEY", "RETRY_MAX_TRIES": "1"}
        models = [{"NAME": "topics", "DIMS": "4"}, {"NAME": "ranker", "API": "cohere"}]
        return {"PROVIDER_KEY": KEY} | {
            f"ELACSYM_MODELS__{number}__{key}": value
            for number, model in enumerate(models)
            for key, value in (model | common).items()
        }
