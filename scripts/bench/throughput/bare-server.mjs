// The least that a main thread can do for a request: node:http, and one message to a worker thread
// and back. The worker passes the request to a daemon, so that pace and load are those of a guest.
// node bare-server.mjs DAEMON_URL
import { createServer, request } from "node:http";
import { text } from "node:stream/consumers";
import { Worker, isMainThread, parentPort, workerData } from "node:worker_threads";

if (isMainThread) {
  const worker = new Worker(new URL(import.meta.url), { workerData: process.argv[2] });
  // The bench sends one request at a time.
  let response;
  worker.on("message", (body) => response.end(body));
  const server = createServer((incoming, outgoing) => {
    let body = "";
    response = outgoing;
    incoming.on("data", (bytes) => (body += bytes));
    incoming.on("end", () => worker.postMessage([incoming.url, JSON.parse(body)]));
  });
  server.listen(0, "127.0.0.1", () =>
    process.send(
      `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`,
    ),
  );
  process.on("disconnect", () => process.exit());
} else {
  const options = { method: "POST", headers: { "content-type": "application/json" } };
  parentPort.on("message", ([path, body]) => {
    const onResponse = async (response) => parentPort.postMessage(await text(response));
    request(workerData + path, options, onResponse).end(JSON.stringify(body));
  });
}
