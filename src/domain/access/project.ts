/** Projects: the customers of a cluster. Each is a record that every node has. */
import { z } from "zod";
import { AppError } from "../base/errors.ts";
import { parseNetwork } from "../base/networks.ts";
import { shortTextSchema, textSchema, timestampSchema } from "../base/schema-fields.ts";
import { durableDefaultFields } from "../base/durable-setting.ts";
import { defaultSleepAfterS } from "../base/sleep-setting.ts";
import { quotaSchema } from "./quota.ts";
import { networkChangeSchema } from "../base/network-schema.ts";
import { projectPolicySchema } from "./project-policy.ts";

export const projectNameSchema = z
  .string()
  .regex(/^[a-z0-9][a-z0-9-]{0,39}$/, "must be up to 40 lower-case letters, digits and dashes");

/** The field `project` of everything that a project can own. */
export const ownerSchema = shortTextSchema.optional().describe("the project that owns this object");

const SERVER = /^(?:[a-z0-9][a-z0-9.-]*|\[[0-9a-f:.]+\])(?::\d{1,5})?$/i;

const serverSchema = shortTextSchema.regex(SERVER, "must be HOST or HOST:PORT");
const addressSchema = shortTextSchema.refine(
  (text) => SERVER.test(text) || parseNetwork(text) !== undefined,
  "must be HOST, HOST:PORT or a network such as 10.0.0.0/8",
);

/** What the operator sets for a project. A change replaces the fields that it has. */
const settingsSchema = z.strictObject({
  ...quotaSchema.shape,
  ...projectPolicySchema.shape,
  sleep_after_s: defaultSleepAfterS.optional(),
  ...durableDefaultFields,
  image_paths: z
    .array(textSchema.regex(/^\//, "must be an absolute path"))
    .max(64)
    .optional()
    .describe(
      "folders on the hosts in which the project's tokens may name local images; default: none",
    ),
  private_addresses: z
    .array(addressSchema)
    .max(64)
    .optional()
    .describe(
      "private and denied addresses that the project's pulls and webhooks may reach: HOST, " +
        "HOST:PORT or CIDR; default: none",
    ),
  registry_logins: z
    .array(serverSchema)
    .max(64)
    .optional()
    .describe(
      "registries for which the project's pulls use the nodes' saved logins; default: none",
    ),
});

export const projectSchema = z.looseObject({
  name: shortTextSchema,
  ...settingsSchema.shape,
  suspended: z
    .looseObject({ at: timestampSchema, by: shortTextSchema, reason: textSchema.optional() })
    .optional()
    .describe("present while the project is suspended"),
  past_suspensions: z
    .object({ total_ms: z.number(), ended_at: timestampSchema })
    .optional()
    .describe("total length of the project's past suspensions, and when the last one ended"),
  created_at: timestampSchema,
  created_by: shortTextSchema,
});
export type Project = z.infer<typeof projectSchema>;

export const changeProjectSchema = settingsSchema.extend({
  network: networkChangeSchema
    .nullable()
    .optional()
    .describe(
      "changes of the rules that a destination must pass besides each guest's own rules; null: no rules",
    ),
});
export type ChangeProjectRequest = z.infer<typeof changeProjectSchema>;

export const createProjectSchema = changeProjectSchema.extend({ name: projectNameSchema });
export type CreateProjectRequest = z.infer<typeof createProjectSchema>;

export const projectListSchema = z.object({ items: z.array(projectSchema) });
export type ProjectList = z.infer<typeof projectListSchema>;

/** The record outlives its project, so that the name is never given out again. */
export interface ProjectRecord {
  /** Absent after the deletion. */
  readonly project?: Project;
}

/** @param owned the kinds of objects that the project has @throws AppError project_in_use */
export function assertOwnsNothing(name: string, owned: readonly string[]): void {
  if (owned.length === 0) return;
  const text = `project ${name} still has ${owned.join(", ")}: revoke or delete them first`;
  throw new AppError("project_in_use", text);
}
