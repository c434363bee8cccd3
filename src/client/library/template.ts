/** The calls on a template. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { Template } from "./types.ts";
import { NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";

export function toTemplate(client: Client, id: string): Template {
  const params = { id };
  const template: Template = {
    id,
    info: () => client.call("GET /v1/templates/{id}", { params }),
    async delete({ force } = {}) {
      await client
        .call("DELETE /v1/templates/{id}", { params, query: { force }, silenceMs: 0 })
        .catch((error: unknown) => {
          // A request that was cut off is repeated, and may have succeeded.
          if (!isAppError(error, "template_not_found")) throw error;
        });
    },
  };
  return withOptionChecks("template", template, { info: NO_OPTIONS, delete: [0, ["force"]] });
}
