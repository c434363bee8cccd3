/** Shows the copies of a durable sandbox or of a volume outside its node. */
import type { VolumeInfo } from "../../domain/index.ts";
import { html, type Html } from "../frame/html.ts";
import { timeAgo } from "../frame/bits.ts";

export function checkpointText(
  { node_id, checkpoint }: Pick<VolumeInfo, "node_id" | "checkpoint">,
  now: number,
): Html {
  // Right after a move, the new node may still be listed as a holder.
  const holders = checkpoint?.holders.filter((holder) => holder !== node_id) ?? [];
  if (checkpoint === undefined || holders.length === 0) return html`no copy yet`;
  const { is_current, taken_at } = checkpoint;
  const state = is_current ? html`up to date` : html`from ${timeAgo(taken_at, now)}`;
  return html`copy on ${holders.join(", ")}, ${state}`;
}
