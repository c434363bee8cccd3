/** Routes that show how sandboxes were configured. */
import { z } from "@hono/zod-openapi";
import {
  MAX_CONFIGS_PER_REQUEST,
  isAppError,
  mayWorkIn,
  sandboxConfigSchema,
} from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { type Route, param, route } from "../kit/route.ts";
import { requireGuests } from "./guest-routes.ts";
import { Sandbox, listSchema, named } from "./schemas.ts";

const tag = "sandboxes";
export const Config = named(
  "SandboxConfig",
  sandboxConfigSchema.extend({
    sandbox: Sandbox.optional().describe(
      "the sandbox's state when the configuration was read; absent in lists, and if the node " +
        "does not send it",
    ),
  }),
);

/** @throws AppError sandbox_not_found, sandbox_unavailable */
export function readConfigAndState(deps: RouteDeps, c: AppContext) {
  const config = requireGuests(deps).readConfig(param(c));
  return { ...config, sandbox: deps.services.sandboxes.get(param(c)) };
}

const singleRoute = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/config",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    tag,
    summary: "The variables, main command and options of a sandbox, and its last health checks",
    responses: { 200: { description: "the stored configuration", schema: Config } },
  },
  (deps, c) => json(readConfigAndState(deps, c)),
);

const many = route(
  {
    method: "get",
    path: "/v1/nodes/{node}/sandbox-configs",
    role: "use",
    target: "node",
    ownership: "none",
    tag,
    summary: "The configurations of many sandboxes of one node",
    query: z.strictObject({
      ids: z
        .string()
        .transform((text) => text.split(","))
        .pipe(z.array(z.string().min(1)).max(MAX_CONFIGS_PER_REQUEST))
        .describe(`up to ${MAX_CONFIGS_PER_REQUEST} ids, separated by commas`),
    }),
    responses: {
      200: {
        description:
          "the configurations; sandboxes that the node lacks or cannot describe now are left out",
        schema: listSchema(
          z.object({
            sandbox_id: z.string(),
            config: Config.optional().describe("absent if the caller may not work in the sandbox"),
          }),
        ),
      },
    },
  },
  (deps, c, { query }) => {
    const guests = requireGuests(deps);
    const read = (sandbox_id: string) => {
      const [sandbox] = deps.services.sandboxes.listLocal(sandbox_id);
      // The service also finds names.
      if (sandbox?.sandbox_id !== sandbox_id) return [];
      try {
        const isAllowed = mayWorkIn(c.get("caller"), sandbox);
        return [{ sandbox_id, ...(isAllowed && { config: guests.readConfig(sandbox_id) }) }];
      } catch (error) {
        // The route of the single sandbox gives the reason.
        if (isAppError(error)) return [];
        throw error;
      }
    };
    return json({ items: query.ids.flatMap(read) });
  },
);

export const sandboxConfigRoutes: readonly Route[] = [singleRoute, many];
