/** A receiver of webhooks on loopback, which verifies with the library of Standard Webhooks. */
import { once } from "node:events";
import { createServer, type RequestListener, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { Webhook } from "standardwebhooks";
import { waitFor, type Row } from "./daemon.ts";
import { assembleOciLayout } from "./oci-image.ts";

export interface HookEvent {
  readonly id: string;
  readonly type: string;
  readonly subject: string;
  readonly sequence: number;
  readonly data: Row;
}

interface Received {
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body: string;
  readonly event: HookEvent;
  readonly status: number | undefined;
}

export const createSecret = (byte: number) => `whsec_${Buffer.alloc(32, byte).toString("base64")}`;

/** @throws if the signature is not made with the secret */
export const verify = (secret: string, { body, headers }: Pick<Received, "body" | "headers">) =>
  new Webhook(secret).verify(body, headers);

const accept: (event: HookEvent, response: ServerResponse) => number | undefined = () => 200;

export async function startReceiver(tls?: { cert: string; key: string }) {
  const requests: Received[] = [];
  const listener: RequestListener = (request, response) => {
    text(request).then(
      (body) => {
        const event = JSON.parse(body) as HookEvent;
        const status = receiver.respond(event, response);
        const headers = request.headers as Record<string, string>;
        requests.push({ path: request.url ?? "", headers, body, event, status });
        if (status !== undefined) response.writeHead(status).end();
      },
      // The sender was killed.
      () => undefined,
    );
  };
  const server = tls === undefined ? createServer(listener) : createTlsServer(tls, listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const taken = (subject: string): HookEvent[] =>
    requests.flatMap(({ event, status }) =>
      status === 200 && event.subject === subject ? event : [],
    );
  const receiver = {
    url: `${tls ? "https" : "http"}://127.0.0.1:${(server.address() as AddressInfo).port}`,
    requests,
    /** Returns the status, or undefined to leave the request open. */
    respond: accept,
    /** The subject's accepted events, with repetitions. */
    taken,
    /** Waits for an event, and returns the types of its subject's events, each id once. */
    async until(subject: string, last: string): Promise<string[]> {
      await waitFor(`${last} of ${subject}`, () =>
        taken(subject).some(({ type }) => type === last),
      );
      return [...new Map(taken(subject).map(({ id, type }) => [id, type])).values()];
    },
    close(): void {
      server.close();
      server.closeAllConnections();
    },
  };
  return receiver;
}
export type Receiver = Awaited<ReturnType<typeof startReceiver>>;

/** Writes a tiny image below `dir`, and returns the request for a template of it. */
export async function tinyTemplate(dir: string): Promise<Row> {
  const entries = [{ path: "data", type: "file" as const, content: Buffer.from("hooks") }];
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries }], tag: "demo" });
  return { source_image_ref: `oci:${join(dir, "image")}:demo`, writable_layer_size: "16Mi" };
}
