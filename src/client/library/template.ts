/** The calls on a template. */
import type { Client } from "../api/client.ts";
import type { Template } from "./types.ts";
import { NO_OPTIONS, withOptionWarnings } from "./unknown-options.ts";

export function toTemplate(client: Client, id: string): Template {
  const params = { id };
  const template: Template = {
    id,
    info: () => client.call("GET /v1/templates/{id}", { params }),
    async delete() {
      await client.call("DELETE /v1/templates/{id}", { params, silenceMs: 0 });
    },
  };
  return withOptionWarnings("template", template, { info: NO_OPTIONS, delete: NO_OPTIONS });
}
