/** Makes a template from a running sandbox, as `templatecenter tpl commit` does. */
import { randomUUID } from "node:crypto";
import { renameFields } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import { watchJob } from "../api/job-watch.ts";
import { SILENT_IO } from "./connection.ts";
import { requireTemplateId, toTemplate } from "./template.ts";
import type { CommitOptions, Template } from "./types.ts";

const POLL_MS = 1_000;

export async function commitSandbox(
  client: Client,
  sandbox_id: string,
  { name: display_name, ...fields }: CommitOptions = {},
): Promise<Template> {
  const body = { ...fields, sandbox_id, display_name };
  const headers = { "idempotency-key": randomUUID() };
  const { job_id } = await client
    .call("POST /v1/templates/commit", { body, headers })
    .catch((error: unknown) => {
      throw renameFields(error, { display_name: "name" });
    });
  const options = { signal: SILENT_IO.interrupted, intervalMs: POLL_MS };
  const job = await watchJob(client, SILENT_IO, job_id, { onJob: () => undefined }, options);
  return toTemplate(client, requireTemplateId(job));
}
