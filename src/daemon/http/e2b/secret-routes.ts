/** Routes for secrets. E2B's API has no hosts: the rules that name a secret choose them. */
import { z } from "zod";
import { type SecretInfo, createSecretSchema, invalidField } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody } from "./body.ts";
import { type E2bRoute, pageHeaders } from "./route.ts";

const PAGE_SIZE = 100;
const { name, value, labels: metadata } = createSecretSchema.shape;
const all = { path: "/secrets", target: "local", ownership: "none" } as const;
const route = { ...all, path: "/secrets/{name}" } as const;

const secretView = (secret: SecretInfo) => ({
  secretID: secret.secret_id,
  name: secret.name.toLowerCase(),
  placeholder: `\${e2b.secrets.${secret.name.toLowerCase()}}`,
  randomizedPlaceholder: false,
  currentVersion: secret.version,
  metadata: secret.labels,
  createdAt: secret.created_at,
  updatedAt: secret.updated_at,
});

export const secretRoutes: readonly E2bRoute[] = [
  {
    method: "post",
    role: "write",
    replayable: false,
    ...all,
    async handle({ services }, c) {
      const { metadata: labels, ...body } = await readE2bBody(
        c,
        z.object({ name, value, metadata }),
      );
      c.set("subject", body.name);
      return json(
        secretView(await services.secrets.create({ ...body, labels, hosts: [] }, callContext(c))),
        201,
      );
    },
  },
  {
    method: "get",
    role: "read",
    ...all,
    handle({ services }, c) {
      const limit = Number(c.req.query("limit") ?? PAGE_SIZE);
      if (!Number.isInteger(limit) || limit < 1)
        throw invalidField("/limit", "must be a positive whole number");
      const rest = services.secrets
        .list()
        .filter(({ secret_id }) => secret_id >= (c.req.query("nextToken") ?? ""))
        .sort((a, b) => (a.secret_id < b.secret_id ? -1 : 1));
      return json(rest.slice(0, limit).map(secretView), 200, pageHeaders(rest[limit]?.secret_id));
    },
  },
  {
    method: "get",
    role: "read",
    ...route,
    handle: async ({ services }, c) =>
      json(secretView(await services.secrets.get(param(c, "name")))),
  },
  {
    method: "post",
    role: "write",
    replayable: false,
    ...route,
    async handle({ services }, c) {
      const body = await readE2bBody(c, z.object({ value, metadata }));
      return json(
        secretView(
          await services.secrets.update(param(c, "name"), {
            value: body.value,
            labels: body.metadata,
          }),
        ),
      );
    },
  },
  {
    method: "delete",
    role: "write",
    ...route,
    async handle({ services }, c) {
      await services.secrets.delete(param(c, "name"));
      return new Response(null, { status: 204 });
    },
  },
];
