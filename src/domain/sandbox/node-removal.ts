/** Refuses the removal of a node that would lose something. */
import { AppError } from "../base/errors.ts";
import { assertNothingLost, onlyCopyName, type OnlyCopy } from "../template/removal.ts";
import { contentsNames, contentsSummary, hasContents } from "./node-contents-text.ts";
import type { NodeContents } from "./node-contents.ts";

/** Objects that a message names. `meta` has all of them. */
const MAX_NAMED = 20;

const nameSome = (names: readonly string[]): string =>
  names.slice(0, MAX_NAMED).join(", ") +
  (names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : "");

/** @throws AppError data_would_be_lost, naming everything that the cluster loses with the node */
export function assertRemovable(all: NodeContents, copies: readonly OnlyCopy[]): void {
  // A node that is up could change a subject after this check.
  const isLost = ({ is_copied }: { is_copied?: boolean | undefined }) =>
    all.responds || is_copied !== true;
  const contents = {
    ...all,
    sandboxes: all.sandboxes.filter(isLost),
    volumes: all.volumes.filter(isLost),
  };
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
