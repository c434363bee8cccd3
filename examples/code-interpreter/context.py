"""A context is one Jupyter kernel, which keeps its state from one execution to the next."""

import os
import queue
import re
import threading
import time
import uuid

from jupyter_client import KernelManager

FORMATS = {
    "text/plain": "text",
    "text/html": "html",
    "text/markdown": "markdown",
    "text/latex": "latex",
    "image/png": "png",
    "image/jpeg": "jpeg",
    "image/svg+xml": "svg",
    "application/pdf": "pdf",
    "application/json": "json",
    "application/javascript": "javascript",
    "e2b/data": "data",
    "e2b/chart": "chart",
}
SETUP = f"""
__import__("sys").path.append({os.path.dirname(__file__)!r})
_set_variables = __import__("kernel_setup").install()
"""
CHECK_SECONDS = 0.5
COLOURS = re.compile(r"\x1b\[[0-9;]*m")


def translate(kind, content):
    """Returns the SDKs' form of a kernel's message, or None if they have no use for it."""
    if kind == "stream":
        return {"type": content["name"], "text": content["text"], "timestamp": time.time_ns()}
    if kind in ("execute_result", "display_data"):
        formats = {FORMATS.get(mime, mime): value for mime, value in content["data"].items()}
        return {**formats, "type": "result", "is_main_result": kind == "execute_result"}
    if kind == "error":
        return describe_error(content["ename"], content["evalue"], content["traceback"])
    if kind == "execute_input":
        return {"type": "number_of_executions", "execution_count": content["execution_count"]}
    return None


def describe_error(name, value, lines=()):
    traceback = COLOURS.sub("", "\n".join(lines))
    return {"type": "error", "name": name, "value": value, "traceback": traceback}


class Context:
    def __init__(self, folder):
        self.id = str(uuid.uuid4())
        self.folder = folder
        self._lock = threading.Lock()
        self._start()

    def view(self):
        return {"id": self.id, "language": "python", "cwd": self.folder}

    def execute(self, code, variables, emit, has_left):
        """`variables` are those of the sandbox, and those for this execution only."""
        with self._lock:
            if not self._manager.is_alive():
                self._start()
            self._run(f"_set_variables(*{variables!r})", is_silent=True)
            self._run(code, emit, has_left)

    def restart(self):
        self.close()
        with self._lock:
            if not self._manager.is_alive():
                self._start()

    def close(self):
        self._manager.shutdown_kernel(now=True)

    def _start(self):
        self._manager = KernelManager()
        self._manager.start_kernel(cwd=self.folder)
        self._client = self._manager.client()
        # After a pause the heartbeat would be late, and the kernel would be taken for dead.
        self._client.start_channels(hb=False)
        self._client.wait_for_ready()
        self._run(SETUP, print, is_silent=True)

    def _run(self, code, emit=lambda _: None, has_left=lambda: False, is_silent=False):
        request = self._client.execute(code, silent=is_silent, allow_stdin=False, stop_on_error=False)
        is_interrupted = False
        while True:
            if not is_interrupted and has_left():
                is_interrupted = True
                self._manager.interrupt_kernel()
            try:
                message = self._client.get_iopub_msg(timeout=CHECK_SECONDS)
            except queue.Empty:
                if self._manager.is_alive():
                    continue
                return emit(describe_error("KernelDied", "the kernel has ended, and its state is lost"))
            if message["parent_header"].get("msg_id") != request:
                continue
            if message["content"].get("execution_state") == "idle":
                # Replies would otherwise pile up unread.
                return self._client.get_shell_msg()
            translated = translate(message["msg_type"], message["content"])
            if translated is not None:
                emit(translated)
