/** Routes that move a sandbox or a volume to another node. */
import {
  movedSandboxSchema,
  movedVolumeSchema,
  moveRequestSchema,
  recoveredSandboxSchema,
  recoverRequestSchema,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { named, Sandbox, Volume } from "./schemas.ts";
import { callContext } from "./templates.ts";

const Move = named("Move", moveRequestSchema);

const sandbox = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/move",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "Move a sandbox to another node, with its processes, files and volumes",
    tag: "sandboxes",
    body: Move,
    mayOmitBody: true,
    responses: {
      200: {
        description:
          "the sandbox on its new node; after an error, the sandbox stays on its old node",
        schema: named("MovedSandbox", movedSandboxSchema.extend({ sandbox: Sandbox })),
      },
    },
  },
  async ({ services }, c, { body }) => {
    // The move waits for the sandbox's requests, and must not wait for this one.
    c.get("leaveGate")?.();
    return json(await services.sandboxes.move(param(c), body, callContext(c)));
  },
);

const recover = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/recover",
    role: "admin",
    // The sandbox's node is lost.
    target: "local",
    ownership: "none",
    summary: "Continue a lost node's durable sandbox on another node, from its last checkpoint",
    tag: "sandboxes",
    body: recoverRequestSchema,
    mayOmitBody: true,
    responses: {
      200: {
        description: "another node has the sandbox; a sandbox that was running is now PAUSED",
        schema: named("RecoveredSandbox", recoveredSandboxSchema),
      },
    },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.recover(param(c), body, callContext(c))),
);

const volume = route(
  {
    method: "post",
    path: "/v1/volumes/{name}/move",
    role: "write",
    target: "volume",
    ownership: "none",
    summary: "Move a volume to another node. No sandbox may have it attached",
    tag: "volumes",
    body: Move,
    mayOmitBody: true,
    responses: {
      200: {
        description: "the volume on its new node; after an error, the volume stays on its old node",
        schema: named("MovedVolume", movedVolumeSchema.extend({ volume: Volume })),
      },
    },
  },
  async ({ services }, c, { body }) =>
    json(await services.volumes.move(param(c, "name"), body, callContext(c))),
);

export const moveRoutes: readonly Route[] = [sandbox, recover, volume];
