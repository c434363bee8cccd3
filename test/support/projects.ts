/** Calls a daemon's API with access tokens, as its customers do. */
import { waitFor, type Row, type TestDaemon } from "./daemon.ts";

export interface Answer {
  readonly status: number;
  readonly text: string;
}

export class Customer {
  readonly #daemon: TestDaemon;
  readonly token: string;

  constructor(daemon: TestDaemon, token: string) {
    this.#daemon = daemon;
    this.token = token;
  }

  /** Creates the cluster's first token, with the role admin. */
  static async operator(daemon: TestDaemon): Promise<Customer> {
    const { body } = await daemon.request("POST", "/v1/tokens", { role: "admin", name: "root" });
    return new Customer(daemon, String(body["token"]));
  }

  /** Returns the same caller at another node, once that node knows the token. */
  async at(daemon: TestDaemon): Promise<Customer> {
    const other = new Customer(daemon, this.token);
    await waitFor(
      "the token",
      async () => (await other.send("GET", "/v1/projects")).status === 200,
    );
    return other;
  }

  async issue(request: Row): Promise<Customer> {
    const { token } = await this.json("POST", "/v1/tokens", request);
    return new Customer(this.#daemon, String(token));
  }

  /** Resolves with the response's head. A text is sent as it is, anything else as JSON. */
  open(method: string, path: string, body?: unknown, headers: Record<string, string> = {}) {
    const isJson = body !== undefined && typeof body !== "string";
    return this.#daemon.fetch(this.#daemon.url, path, {
      method,
      redirect: "manual",
      headers: {
        authorization: `Bearer ${this.token}`,
        ...(isJson ? { "content-type": "application/json" } : {}),
        ...headers,
      },
      ...(body === undefined ? {} : { body: isJson ? JSON.stringify(body) : body }),
    });
  }

  /** Opens a session on the page. A form's request needs its headers, and `csrf` as `csrf_token`. */
  async openSession(): Promise<{ csrf: string; headers: Record<string, string> }> {
    const form = await this.open("GET", "/ui/templates/new");
    return {
      csrf: /name="csrf_token" value="([^"]+)"/.exec(await form.text())?.[1] ?? "",
      headers: {
        accept: "text/html",
        cookie: form.headers.get("set-cookie")?.split(";")[0] ?? "",
        origin: this.#daemon.url,
        "content-type": "application/x-www-form-urlencoded",
      },
    };
  }

  /** Reads only the beginning of an event stream. */
  async send(...request: Parameters<Customer["open"]>): Promise<Answer> {
    const response = await this.open(...request);
    const { status, headers, body } = response;
    if (headers.get("content-type")?.startsWith("text/event-stream") !== true) {
      return { status, text: await response.text() };
    }
    const reader = body?.getReader();
    const first = await reader?.read();
    await reader?.cancel();
    return { status, text: Buffer.from((first?.value ?? []) as Uint8Array).toString() };
  }

  /** @throws Error unless the request succeeds */
  async json(...request: Parameters<Customer["open"]>): Promise<Row> {
    const { status, text } = await this.send(...request);
    if (status >= 300) throw new Error(`${request[0]} ${request[1]}: ${status} ${text}`);
    return text === "" ? {} : (JSON.parse(text) as Row);
  }

  items = async (path: string): Promise<Row[]> => (await this.json("GET", path))["items"] as Row[];

  /** Returns the code of the error that the request ends with, or its status if it succeeds. */
  async code(...request: Parameters<Customer["open"]>): Promise<string | number> {
    const { status, text } = await this.send(...request);
    return status < 300 ? status : String((JSON.parse(text) as Row)["code"]);
  }

  /** Sends a request that creates a job, and returns the job when it has ended. */
  job = (path: string, body: Row): Promise<Row> =>
    this.json("POST", path, body, { prefer: "wait=240" });

  /** Returns the standard output of a shell command. */
  async shell(sandbox: string, script: string): Promise<string> {
    const path = `/v1/sandboxes/${encodeURIComponent(sandbox)}/processes`;
    const { status, text } = await this.send("POST", path, { command: ["sh", "-c", script] });
    if (status !== 200) throw new Error(`${path}: ${status} ${text}`);
    const events = text.trim().split("\n");
    const parts = events.map((line) => (JSON.parse(line) as { stdout?: string }).stdout ?? "");
    return parts.map((part) => Buffer.from(part, "base64").toString()).join("");
  }

  /** Collects the text of the event stream from now on. */
  async watch(): Promise<{ text(): string; close(): Promise<void> }> {
    const reader = (await this.open("GET", "/v1/events")).body?.getReader();
    let text = "";
    const read = async (): Promise<void> => {
      for (let next = await reader?.read(); next?.done === false; next = await reader?.read()) {
        text += Buffer.from(next.value as Uint8Array).toString();
      }
    };
    // The stream ends with its daemon.
    read().catch(() => undefined);
    return { text: () => text, close: async () => reader?.cancel() };
  }
}
