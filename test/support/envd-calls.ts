/** Calls of envd's protocol by plain HTTP, as E2B's Python client makes them. */
import type { SdkSandbox } from "./e2b-node.ts";

type Message = Record<string, unknown>;

const envdHeaders = ({ id, envdToken }: SdkSandbox, type: string) => ({
  "E2b-Sandbox-Id": id,
  "E2b-Sandbox-Port": "49983",
  "X-Access-Token": envdToken,
  "connect-protocol-version": "1",
  "content-type": type,
});

export function envelope(message: unknown, flags = 0): Buffer {
  const json = Buffer.from(JSON.stringify(message));
  const head = Buffer.alloc(5);
  head.writeUInt8(flags, 0);
  head.writeUInt32BE(json.length, 1);
  return Buffer.concat([head, json]);
}

export class EnvdCalls {
  readonly #url: string;
  readonly #sandbox: SdkSandbox;

  constructor(url: string, sandbox: SdkSandbox) {
    this.#url = url;
    this.#sandbox = sandbox;
  }

  get(path: string): Promise<Response> {
    return fetch(this.#url + path, { headers: envdHeaders(this.#sandbox, "application/json") });
  }

  async call(name: string, message: Message = {}): Promise<{ status: number; body: Message }> {
    const response = await fetch(`${this.#url}/${name}`, {
      method: "POST",
      headers: envdHeaders(this.#sandbox, "application/json"),
      body: JSON.stringify(message),
    });
    return { status: response.status, body: (await response.json()) as Message };
  }

  /** Yields the messages of the response; the last one is `{}` or has an error. */
  async *stream(
    name: string,
    messages: readonly Message[],
    headers: Record<string, string> = {},
  ): AsyncGenerator<Message, void> {
    const response = await fetch(`${this.#url}/${name}`, {
      method: "POST",
      headers: { ...envdHeaders(this.#sandbox, "application/connect+json"), ...headers },
      body: Buffer.concat(messages.map((message) => envelope(message))),
    });
    if (response.status !== 200 || response.body === null)
      throw new Error(`status ${response.status}`);
    let rest = Buffer.alloc(0);
    for await (const part of response.body) {
      rest = Buffer.concat([rest, part as Uint8Array]);
      while (rest.length >= 5 && rest.length >= 5 + rest.readUInt32BE(1)) {
        const end = 5 + rest.readUInt32BE(1);
        yield JSON.parse(rest.toString("utf8", 5, end)) as Message;
        rest = rest.subarray(end);
      }
    }
  }
}

/** The `event` of each message, without the last message. */
export async function collectEvents(messages: AsyncIterable<Message>): Promise<Message[]> {
  const all: Message[] = [];
  for await (const message of messages)
    if ("event" in message) all.push(message["event"] as Message);
  return all;
}
