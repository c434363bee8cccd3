/** What is on a node: what remains during a drain, and what the cluster loses with the node. */
import { z } from "zod";
import { AppError } from "../base/errors.ts";
import { assertNothingLost, onlyCopyName, type OnlyCopy } from "../template/removal.ts";
import { contentsNames, contentsSummary, hasContents } from "./node-contents-text.ts";
import { SANDBOX_STATUSES } from "./sandbox.ts";

export const nodeContentsSchema = z.object({
  node_id: z.string(),
  drained: z.boolean().describe("the node itself knows that it is drained, if it responds"),
  responds: z.boolean().describe("if not, the lists are what the cluster last heard"),
  pending: z.number().int().nonnegative().describe("starts and other creations under way"),
  sandboxes: z.array(
    z.object({
      sandbox_id: z.string(),
      name: z.string().optional(),
      project: z.string().optional(),
      template_id: z.string(),
      status: z.enum(SANDBOX_STATUSES),
      created_at: z.string(),
      started_by: z.string().optional(),
      end_at: z.string().optional(),
    }),
  ),
  volumes: z.array(
    z.object({
      name: z.string(),
      project: z.string().optional(),
      size_bytes: z.number().nonnegative(),
      created_at: z.string(),
    }),
  ),
});
export type NodeContents = z.infer<typeof nodeContentsSchema>;

/** Objects that a message names. `meta` has all of them. */
const MAX_NAMED = 20;

const nameSome = (names: readonly string[]): string =>
  names.slice(0, MAX_NAMED).join(", ") +
  (names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : "");

/** @throws AppError data_would_be_lost, naming everything that the cluster loses with the node */
export function assertRemovable(contents: NodeContents, copies: readonly OnlyCopy[]): void {
  const { node_id, responds, sandboxes, volumes } = contents;
  if (!hasContents(contents)) return assertNothingLost(node_id, copies);
  const has = responds ? "has" : "does not respond, and last had";
  const others =
    copies.length === 0 ? "" : `; and only ${node_id} has ${nameSome(copies.map(onlyCopyName))}`;
  throw new AppError(
    "data_would_be_lost",
    `${node_id} ${has} ${contentsSummary(contents)}: ${nameSome(contentsNames(contents))}${others}. ` +
      `Empty it first (\`templatecenter cluster drain ${node_id} --wait\`), or accept the loss ` +
      "(--accept-data-loss, accept_data_loss)",
    { meta: { only_copies: copies, sandboxes, volumes } },
  );
}
