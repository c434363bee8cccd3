/** The calls on a template. */
import { AppError, isAppError, isErrorCode } from "../../domain/core.ts";
import type { JobInfo } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { Template } from "./types.ts";
import { BY_DAEMON, NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";

/** @throws AppError the error of a job that has failed */
export function requireTemplateId(job: JobInfo): string {
  const { job_id, template_id, error_code: code = "" } = job;
  if (job.status !== "FAILED") return template_id;
  throw new AppError(isErrorCode(code) ? code : "internal", job.error_message, {
    meta: { job_id, template_id },
  });
}

export function toTemplate(client: Client, id: string): Template {
  const params = { id };
  const template: Template = {
    id,
    info: () => client.call("GET /v1/templates/{id}", { params }),
    promote: (name, options) =>
      client.call("PUT /v1/tags/{name}", {
        params: { name },
        body: { ...options, template_id: id },
      }),
    async delete({ force } = {}) {
      await client
        .call("DELETE /v1/templates/{id}", { params, query: { force }, silenceMs: 0 })
        .catch((error: unknown) => {
          // A request that was cut off is repeated, and may have succeeded.
          if (!isAppError(error, "template_not_found")) throw error;
        });
    },
  };
  return withOptionChecks("template", template, {
    info: NO_OPTIONS,
    promote: BY_DAEMON,
    delete: [0, ["force"]],
  });
}
