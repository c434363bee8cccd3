/** Decides what an agent may start, so that it reads none of its user's other work. */
import { AppError, type TemplateInfo, splitLocalImage } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import { PARTIAL_ID } from "../api/id-prefix.ts";
import { findImageId } from "../api/image-names.ts";
import type { RunTarget } from "../sandboxes/run-target.ts";
import { MCP_LABEL, type ServerIdentity, mayUse } from "./owners.ts";

const ADVICE = "the user can allow it with this server's --image";

const refuse = (text: string) => new AppError("forbidden", text);

/** Like a snapshot, a commit has whatever was in its sandbox. */
export const isWithheld = (
  server: ServerIdentity,
  template: Pick<TemplateInfo, "origin_sandbox_id" | "image" | "labels">,
): boolean =>
  (template.origin_sandbox_id !== "" || template.image?.parent !== undefined) &&
  !mayUse(server, template);

/** For a name that the agent has chosen, before anything is read. @throws AppError forbidden */
export function assertMayName(image: string): void {
  if (splitLocalImage(image.trim()) !== undefined)
    throw refuse(`${image} is a path of the host; ${ADVICE}`);
  // The beginning of an id is short enough to be guessed.
  if (PARTIAL_ID.exec(image)?.[1] !== undefined) throw refuse(`${image} is not a whole id`);
}

/** For the target of a name that the agent has chosen. @throws AppError forbidden */
export async function assertMayStart(
  client: Client,
  server: ServerIdentity,
  image: string,
  target: RunTarget,
): Promise<void> {
  // The image of a booted template is a second template with the same files.
  const named = target.image && (await findImageId(client, image));
  for (const id of new Set([target.templateId, named ?? target.templateId])) {
    const params = { id };
    if (id.startsWith("snap-")) {
      const { owner } = await client.call("GET /v1/snapshots/{id}", { params });
      if (mayUse(server, { owner, labels: {} })) continue;
      const why =
        owner?.client === "mcp" ? "belongs to another MCP server" : "was not made by an MCP server";
      throw refuse(`snapshot ${image} ${why}; ${ADVICE}`);
    }
    if (isWithheld(server, await client.call("GET /v1/templates/{id}", { params })))
      throw refuse(`${image} is a commit without the label ${MCP_LABEL}; ${ADVICE}`);
  }
}
