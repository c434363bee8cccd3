/** Route for the stream of all changes, for pages and scripts. */
import { z } from "@hono/zod-openapi";
import {
  eventSchema,
  type ChangeEvent,
  type Services,
  invalidField,
} from "../../../domain/index.ts";
import { route, type Route } from "../kit/route.ts";
import type { EventSink } from "../kit/ports.ts";

const TYPES: ReadonlySet<string> = new Set(eventSchema.shape.type.options);

/** @throws AppError invalid_request for an unknown type */
function parseTypes(text: string | undefined): ReadonlySet<string> {
  if (text === undefined) return TYPES;
  const types = text.split(",").map((type) => type.trim());
  const unknown = types.find((type) => !TYPES.has(type));
  if (unknown !== undefined) {
    throw invalidField("/types", `has ${JSON.stringify(unknown)}; known: ${[...TYPES].join(", ")}`);
  }
  return new Set(types);
}

function relay(services: Services, types: ReadonlySet<string>, after: string | undefined) {
  return (sink: EventSink): (() => void) => {
    const send = (event: ChangeEvent): void => {
      if (types.has(event.type)) sink.send({ event: event.type, id: event.id, data: event });
    };
    const missed = after === undefined ? undefined : services.events.since(after);
    if (missed === undefined) {
      const id = services.events.lastId();
      // `resync` tells the caller that its state is too old and must be loaded again.
      sink.send({ event: after === undefined ? "hello" : "resync", id, data: { last_id: id } });
    } else {
      missed.forEach(send);
    }
    return services.events.subscribe(send);
  };
}

const events = route(
  {
    method: "get",
    path: "/v1/events",
    role: "read",
    target: "local",
    ownership: "none",
    summary:
      "Stream changes. The first event is `hello` or `resync`, and then each change has one event",
    tag: "events",
    query: z.strictObject({
      types: z.string().max(256).optional().describe("event types, separated by commas"),
      since: z.string().max(128).optional().describe("same as the header Last-Event-ID"),
    }),
    headers: { "Last-Event-ID": "id of the last received event" },
    responses: { 200: { description: "server-sent events", contentType: "text/event-stream" } },
  },
  (deps, c, { query }) => {
    const after = c.req.header("last-event-id") ?? query.since;
    return deps.streams.open(c, relay(deps.services, parseTypes(query.types), after));
  },
);

export const eventRoutes: readonly Route[] = [events];
