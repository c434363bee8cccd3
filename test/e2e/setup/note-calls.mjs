// Loaded into each thread of a daemon. It appends each call between threads to CALLS_FILE.
import { appendFileSync } from "node:fs";
import { MessagePort } from "node:worker_threads";

const { postMessage } = MessagePort.prototype;
MessagePort.prototype.postMessage = function (message, transfers) {
  if (message?.[0] === "call") {
    const [, , target, path, { data }] = message;
    const sandboxId = data[0]?.sandboxId ?? data[0];
    const call = { method: path.at(-1), subject: target === 0 ? String(sandboxId) : "object" };
    appendFileSync(process.env.CALLS_FILE, `${JSON.stringify(call)}\n`);
  }
  postMessage.call(this, message, transfers);
};
