/** A receiver of OTLP over HTTP on loopback. It reads spans from JSON, and keeps every request. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { waitFor } from "./daemon.ts";

type Pairs = { key: string; value: Record<string, unknown> }[];

interface SentSpan {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
  readonly status: { code?: number };
  readonly attributes: Pairs;
}

interface Sent {
  resourceSpans: { resource: { attributes: Pairs }; scopeSpans: { spans: SentSpan[] }[] }[];
}

export interface Span extends Omit<SentSpan, "attributes"> {
  /** Includes those of the resource. */
  readonly attributes: Record<string, unknown>;
}

const listSpans = ({ resourceSpans }: Sent): Span[] =>
  resourceSpans.flatMap(({ resource, scopeSpans }) =>
    scopeSpans
      .flatMap(({ spans }) => spans)
      .map((span) => {
        const pairs = [...resource.attributes, ...span.attributes];
        const entries = pairs.map(({ key, value }) => [key, Object.values(value)[0]] as const);
        return { ...span, attributes: Object.fromEntries(entries) };
      }),
  );

export class Collector {
  readonly spans: Span[] = [];
  readonly requests: { path: string; headers: IncomingHttpHeaders; body: Buffer }[] = [];
  /** Status of its responses, or another way to treat requests. */
  manner: number | "hang" | "cut" = 200;
  url = "";
  readonly #server = createServer((request, response) => {
    const take = (body: Buffer) => {
      const { url: path = "", headers } = request;
      this.requests.push({ path, headers, body });
      if (this.manner === "hang") return;
      if (this.manner === "cut") return void response.destroy();
      if (this.manner === 200 && headers["content-type"] === "application/json") {
        this.spans.push(...listSpans(JSON.parse(body.toString()) as Sent));
      }
      response.writeHead(this.manner, { connection: "close" }).end();
    };
    buffer(request).then(take, () => undefined);
  });

  static async start(): Promise<Collector> {
    const collector = new Collector();
    await once(collector.#server.listen(0, "127.0.0.1"), "listening");
    collector.url = `http://127.0.0.1:${(collector.#server.address() as AddressInfo).port}`;
    return collector;
  }

  /** Variables that make a daemon send its spans here. */
  get env(): Record<string, string> {
    return {
      OTEL_EXPORTER_OTLP_ENDPOINT: this.url,
      OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
      OTEL_BSP_SCHEDULE_DELAY: "20",
    };
  }

  /** Describes each span of a trace as `ROOT > CHILD > SPAN @NODE`, as far as they have arrived. */
  paths(traceId: unknown): string[] {
    const spans = this.spans.filter((span) => span.traceId === traceId);
    const spanPath = ({ name, parentSpanId }: Span): string => {
      const parent = spans.find(({ spanId }) => spanId === parentSpanId);
      return parent === undefined ? name : `${spanPath(parent)} > ${name}`;
    };
    const spanNode = ({ attributes }: Span) => String(attributes["service.instance.id"]);
    return spans.map((span) => `${spanPath(span)} @${spanNode(span)}`).sort();
  }

  /** Waits for a span. */
  span(traceId: unknown, name: string): Promise<Span> {
    const isIt = (span: Span) => span.traceId === traceId && span.name === name;
    return waitFor(`the span ${name}`, () => this.spans.find(isIt), 60_000);
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }
}
