"""Runs a page's blocks of Python in one namespace, as a notebook does. Requests and responses are lines of JSON."""

import contextlib
import io
import json
import os
import sys
import traceback


def allow_only_loopback(event, arguments):
    if event == "socket.getaddrinfo":
        host = arguments[0]
    elif event == "socket.connect" and isinstance(arguments[1], tuple):
        host = arguments[1][0]
    else:
        return
    if host != "127.0.0.1":
        # Libraries take an exception for a fault of the network, and go on.
        os.write(2, f"tried to reach {host}\n".encode())
        os._exit(1)


def main():
    sys.addaudithook(allow_only_loopback)
    sys.path[0] = os.getcwd()
    names = {"__name__": "__main__"}
    for line in sys.stdin:
        request, error = json.loads(line), None
        os.environ.update(request["environment"])
        with contextlib.redirect_stdout(io.StringIO()) as output:
            try:
                exec(compile(request["code"], request["place"], "exec"), names)
            except Exception:
                error = traceback.format_exc()
        print(json.dumps({"output": output.getvalue(), "error": error}), flush=True)


if __name__ == "__main__":
    main()
