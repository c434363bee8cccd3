"""Serves the requests of E2B's code interpreter SDKs at port 49999."""

import json
import os
import select
import socket
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from context import Context

PORT = 49999
ENVD = "http://127.0.0.1:49983/envs"
# CubeSandbox's SDKs send no token with their code.
NEEDS_TOKEN = os.environ.get("INTERPRETER_NEEDS_TOKEN") != "false"

default = Context(os.getcwd())
contexts = {default.id: default}


class Refusal(Exception):
    def __init__(self, status, message):
        super().__init__(message)
        self.status = status


def find(context_id):
    if context_id not in contexts:
        raise Refusal(404, f"context {context_id} not found")
    return contexts[context_id]


def assert_python(language):
    if language not in (None, "python"):
        raise Refusal(400, f"this template runs python, not {language}")


class Handler(BaseHTTPRequestHandler):
    def serve(self):
        if self.path == "/health":
            return self.respond(200, "ok")
        try:
            body = json.loads(self.rfile.read(int(self.headers["content-length"] or 0)) or "{}")
            self.route(self.command, self.path.strip("/").split("/"), body)
        except Refusal as refusal:
            self.respond(refusal.status, str(refusal))
        except (KeyError, ValueError) as error:
            self.respond(400, f"the request is not valid: {error!r}")

    do_GET = do_POST = do_DELETE = serve

    def fetch_variables(self):
        """Also checks the caller's token: everybody may reach a sandbox's ports by default."""
        if not NEEDS_TOKEN and self.headers["x-access-token"] is None:
            # Only the token gives the sandbox's variables. A new name gives new random numbers.
            return {"HOSTNAME": socket.gethostname()}
        headers = {"X-Access-Token": self.headers["x-access-token"] or ""}
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(urllib.request.Request(ENVD, headers=headers)) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            raise Refusal(error.code, "this needs the sandbox's token in X-Access-Token") from None

    def route(self, method, path, body):
        match method, path:
            case "POST", ["execute"]:
                # The SDKs send the token only with this request.
                variables = self.fetch_variables()
                assert_python(body.get("language"))
                self.execute(find(body.get("context_id") or default.id), body, variables)
            case "GET", ["contexts"]:
                self.respond(200, [context.view() for context in contexts.values()])
            case "POST", ["contexts"]:
                assert_python(body.get("language"))
                folder = body.get("cwd") or default.folder
                if not os.path.isdir(folder):
                    raise Refusal(400, f"{folder} is not a folder")
                context = Context(folder)
                contexts[context.id] = context
                self.respond(200, context.view())
            case "POST", ["contexts", context_id, "restart"]:
                find(context_id).restart()
                self.respond(200, None)
            case "DELETE", ["contexts", context_id]:
                if find(context_id) is default:
                    raise Refusal(400, "the default context cannot be removed: restart it")
                contexts.pop(context_id).close()
                self.respond(200, None)
            case _:
                raise Refusal(404, f"{method} {self.path} does not exist")

    def execute(self, context, body, variables):
        code = body["code"]
        self.send_response(200)
        self.send_header("content-type", "application/x-ndjson")
        self.end_headers()

        def emit(message):
            try:
                self.wfile.write(json.dumps(message).encode() + b"\n")
            except OSError:
                pass  # `has_left` notices this.

        def has_left():
            return bool(select.select([self.connection], [], [], 0)[0])

        context.execute(code, (variables, body.get("env_vars") or {}), emit, has_left)

    def respond(self, status, value):
        text = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_request(self, *_):
        pass


ThreadingHTTPServer(("", PORT), Handler).serve_forever()
