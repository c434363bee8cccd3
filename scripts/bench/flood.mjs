// Sends requests over plain sockets, which costs far less than serving them. It runs in a process
// of its own, so that it does not delay the requests whose time is measured.
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/** Requests beyond this many pending ones are not sent, and the result shows the lower rate. */
const MAX_OPEN = 10_000;
const CLIENTS = 16;

/** Opens a connection, and returns a function that sends one request and awaits its response. */
function open(port) {
  const socket = connect({ port, host: "127.0.0.1", noDelay: true });
  let settle, head, missing;
  socket.on("data", (/** @type {Buffer} */ bytes) => {
    if (head === undefined) {
      head = bytes.toString("latin1", 0, bytes.indexOf("\r\n\r\n") + 4);
      missing = head.length + Number(/content-length: (\d+)/i.exec(head)?.[1] ?? 0);
    }
    missing -= bytes.length;
    const isChunked = /transfer-encoding: chunked/i.test(head);
    if (isChunked ? !bytes.subarray(-5).includes("0\r\n\r\n") : missing > 0) return;
    const isShed = /^HTTP\S+ (?:429|503) [^]*retry-after: \d/i.test(head);
    settle(head[9] === "2" ? "served" : isShed ? "refused" : "failed");
  });
  socket.on("error", () => undefined).on("close", () => settle("failed"));
  const sendRequest = (text) =>
    new Promise((resolve) => {
      [settle, head] = [resolve, undefined];
      socket.write(text);
    });
  return { sendRequest, close: () => socket.resetAndDestroy() };
}

/** Sends `rate` requests a second whatever comes back; without a rate, as many as are served. */
async function flood({ port, method, path, body = "", reconnects, rate, seconds }) {
  const counts = { sent: 0, served: 0, refused: 0, failed: 0 };
  const pendingCount = () => counts.sent - counts.served - counts.refused - counts.failed;
  const idle = [];
  const send = async () => {
    const number = counts.sent++;
    const content = body.replace("{n}", String(number));
    const connection = idle.pop() ?? open(port);
    const result = await connection.sendRequest(
      `${method} ${path} HTTP/1.1\r\nhost: localhost\r\n` +
        `content-type: application/json\r\ncontent-length: ${content.length}\r\n\r\n${content}`,
    );
    counts[result]++;
    if (reconnects || result === "failed") connection.close();
    else idle.push(connection);
  };
  const began = performance.now();
  const passed = () => (performance.now() - began) / 1_000;
  const client = async () => {
    while (passed() < seconds) await send();
  };
  if (rate === undefined) await Promise.all(Array.from({ length: CLIENTS }, client));
  for (; passed() < seconds; await sleep(2)) {
    const due = passed() * rate;
    while (counts.sent < due && pendingCount() < MAX_OPEN) void send();
  }
  while (pendingCount() > 0 && passed() < seconds + 30) await sleep(5);
  return { ...counts, failed: counts.failed + pendingCount(), drainS: passed() - seconds };
}

process.once("message", async (/** @type {Parameters<typeof flood>[0]} */ load) =>
  process.send(await flood(load), () => process.exit(0)),
);
