/** Routes that list the recent events of sandboxes. Each node keeps those of its own sandboxes. */
import { json as readJson } from "node:stream/consumers";
import { z } from "zod";
import {
  lifecycleTypeSchema,
  mayWorkIn,
  maySee,
  toLifecycleEvent,
  type Caller,
} from "../../../domain/index.ts";
import type { KeptEvent } from "../../control/webhooks/sandbox-history.ts";
import { requestMember } from "../forward/client.ts";
import { forwardingContext } from "../forward/context.ts";
import { listenerKind, type AppContext } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { notOffered } from "./body.ts";
import { readCount } from "./query.ts";
import type { E2bDeps, E2bRoute } from "./route.ts";

const DEFAULT_LIMIT = 10;
const MAX_LIMIT = 100;
/** Every node has to send all events up to the end of the page. */
const MAX_OFFSET = 2_000;
const RESPONSE_MS = 5_000;

const eventsSchema = z.array(z.looseObject({ timestamp: z.string() }));

function eventView(event: KeptEvent) {
  const { version, id, type, timestamp, event_data, ...about } = toLifecycleEvent(event);
  return {
    version,
    id,
    type,
    timestamp,
    eventData: event_data,
    sandboxId: about.sandbox_id,
    sandboxExecutionId: about.sandbox_execution_id,
    sandboxTemplateId: about.sandbox_template_id,
    sandboxBuildId: about.sandbox_build_id,
    sandboxTeamId: about.sandbox_team_id,
  };
}

function isVisible(caller: Caller, { data, token_id }: KeptEvent): boolean {
  const project = typeof data["project"] === "string" ? data["project"] : undefined;
  return maySee(caller, { project }) && mayWorkIn(caller, { project, token_id });
}

/** A node that does not respond adds no events. */
async function fetchEvents({ relay, services, clock }: E2bDeps, c: AppContext, nodeId: string) {
  if (relay === undefined) return [];
  const { onBehalfOf, headers } = forwardingContext(c, services.nodeId);
  const path = `${c.req.path}${new URL(c.req.url).search}`;
  const request = { method: "GET", path, headers, onBehalfOf, timeout: { clock, ms: RESPONSE_MS } };
  const body = await requestMember(relay, nodeId, request)
    .then(readJson)
    .catch(() => undefined);
  return eventsSchema.safeParse(body).data ?? [];
}

async function listEvents(deps: E2bDeps, c: AppContext): Promise<Response> {
  const limit = Math.min(Math.max(1, readCount(c, "limit") ?? DEFAULT_LIMIT), MAX_LIMIT);
  const offset = readCount(c, "offset") ?? 0;
  if (offset > MAX_OFFSET) throw notOffered("offset", `must be at most ${MAX_OFFSET}`);
  const types = c.req.queries("types")?.flatMap((text) => text.split(",")) ?? [];
  if (!types.every((type) => lifecycleTypeSchema.safeParse(type).success)) {
    throw notOffered("types", `must be of ${lifecycleTypeSchema.options.join(", ")}`);
  }
  const isOldestFirst = c.req.query("orderAsc")?.toLowerCase() === "true";
  const id = c.req.param("id");
  const fits = (event: KeptEvent): boolean => {
    if (!isVisible(c.get("caller"), event)) return false;
    const { sandbox_id, type } = toLifecycleEvent(event);
    return (id === undefined || id === sandbox_id) && (types.length === 0 || types.includes(type));
  };
  const end = offset + limit;
  const own = ((await deps.sandboxHistory?.find(fits, { limit: end, isOldestFirst })) ?? []).map(
    eventView,
  );
  if (listenerKind(c) === "member") return json(own);
  const { nodes, nodeId } = deps.services;
  const up = nodes.list().filter(({ node_id, healthy }) => healthy && node_id !== nodeId);
  const others = await Promise.all(up.map(({ node_id }) => fetchEvents(deps, c, node_id)));
  const all = [...own, ...others.flat()];
  all.sort(
    (a, b) => (isOldestFirst ? 1 : -1) * (Date.parse(a.timestamp) - Date.parse(b.timestamp)),
  );
  return json(all.slice(offset, end));
}

export const eventRoutes: readonly E2bRoute[] = ["", "/{id}"].map((path) => ({
  method: "get",
  path: `/events/sandboxes${path}`,
  role: "read",
  target: "local",
  ownership: "none",
  handle: listEvents,
}));
