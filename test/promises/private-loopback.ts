/**
 * A network namespace with nothing but a loopback device. Released data names fixed ports of
 * members, a webhook and a sandbox; in here they are free, and lead to nothing else on this host.
 */
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";
import { execa } from "execa";

export interface ReceivedRequest {
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body: string;
}

/** Accepts every request to the port in its argument, and prints each as a line of JSON. */
const RECEIVER = `
  const server = require("node:http").createServer(async (request, response) => {
    const body = await require("node:stream/consumers").text(request);
    console.log(JSON.stringify({ path: request.url, headers: request.headers, body }));
    response.end();
  });
  server.listen(Number(process.argv[1]), "127.0.0.1");`;

export class PrivateLoopback {
  readonly namespace = `tc-released-${randomBytes(4).toString("hex")}`;
  readonly #stop = new AbortController();

  static async create(): Promise<PrivateLoopback> {
    const loopback = new PrivateLoopback();
    await execa("ip", ["netns", "add", loopback.namespace]);
    await execa("ip", ["-n", loopback.namespace, "link", "set", "lo", "up"]);
    return loopback;
  }

  /** Sends a request over TCP, where tokens apply. Without a response, the status is 0. */
  async request(method: string, url: string, token?: string, json?: unknown) {
    const args = ["--silent", "--noproxy", "*", "--max-time", "120", "--request", method];
    if (token !== undefined) args.push("--header", `authorization: Bearer ${token}`);
    if (json !== undefined) {
      args.push("--header", "content-type: application/json", "--data", JSON.stringify(json));
    }
    args.push("--write-out", "%{http_code}", url);
    const { stdout } = await execa("ip", this.#inside("curl", ...args), { reject: false });
    return { status: Number(stdout.slice(-3)), body: stdout.slice(0, -3) };
  }

  /** Starts an HTTP server on the port. The returned list grows with each request. */
  receive(port: number): readonly ReceivedRequest[] {
    const received: ReceivedRequest[] = [];
    const command = this.#inside(process.execPath, "--eval", RECEIVER, String(port));
    const { stdout } = execa("ip", command, { cancelSignal: this.#stop.signal, reject: false });
    createInterface(stdout).on("line", (line) => {
      received.push(JSON.parse(line) as ReceivedRequest);
    });
    return received;
  }

  async remove(): Promise<void> {
    this.#stop.abort();
    await execa("ip", ["netns", "del", this.namespace]);
  }

  #inside(...command: string[]): string[] {
    return ["netns", "exec", this.namespace, ...command];
  }
}
