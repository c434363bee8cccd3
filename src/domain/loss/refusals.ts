/** Refuses removals that would lose something, and says how to go on. */
import { qualifiedName } from "../access/ownership.ts";
import { AppError } from "../base/errors.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { contentsNames, contentsSummary, hasContents } from "../sandbox/node-contents-text.ts";
import type { NodeContents } from "../sandbox/node-contents.ts";
import type { Loss } from "./loss.ts";

/** Objects that a message names. `meta` has all of them. */
const MAX_NAMED = 20;
const ACCEPT = "accept the loss (--accept-data-loss, accept_data_loss)";

const nameSome = (names: readonly string[]): string =>
  names.slice(0, MAX_NAMED).join(", ") +
  (names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : "");

/** `snap-1 (before)`, or for the last copy of another node's object `volume data` */
export function onlyCopyName({ kind, id, name, item }: Loss): string {
  const what = item === undefined ? id : `${kind} ${id}`;
  return name === undefined ? what : `${what} (${name})`;
}

const toOnlyCopies = (copies: readonly Loss[]) =>
  copies
    .filter(({ item }) => item === undefined)
    .map(({ kind, id, name = "" }) => ({ kind, template_id: id, display_name: name }));

/** @throws AppError data_would_be_lost unless the list is empty */
export function assertNoOnlyCopies(nodeId: string, copies: readonly Loss[]): void {
  if (copies.length === 0) return;
  let advice =
    "which cannot be rebuilt: copy it elsewhere first (`templatecenter snapshot deliver`, " +
    "`templatecenter tpl export`)";
  if (copies.every(({ isReadOnDemand }) => isReadOnDemand === true)) {
    advice =
      `which other nodes read on demand: drain it (\`templatecenter cluster drain ${nodeId}\`) and ` +
      "wait until another node has a copy";
  } else if (copies.every(({ item }) => item !== undefined)) {
    advice =
      "whose other nodes are gone: recover it first (`templatecenter sandbox recover`, " +
      "`templatecenter volume recover`)";
  }
  throw new AppError(
    "data_would_be_lost",
    `only ${nodeId} has ${nameSome(copies.map(onlyCopyName))}, ${advice}, or ${ACCEPT}`,
    { meta: { only_copies: toOnlyCopies(copies) } },
  );
}

/** @throws AppError data_would_be_lost, naming everything that the cluster loses with the node */
export function assertRemovable(all: NodeContents, copies: readonly Loss[]): void {
  // A node that is up could change a subject after this check.
  const isLost = ({ is_copied }: { is_copied?: boolean | undefined }) =>
    all.responds || is_copied !== true;
  const contents = {
    ...all,
    sandboxes: all.sandboxes.filter(isLost),
    volumes: all.volumes.filter(isLost),
  };
  const { node_id, responds, sandboxes, volumes } = contents;
  if (!hasContents(contents)) return assertNoOnlyCopies(node_id, copies);
  const has = responds ? "has" : "does not respond, and last had";
  const others =
    copies.length === 0 ? "" : `; and only ${node_id} has ${nameSome(copies.map(onlyCopyName))}`;
  throw new AppError(
    "data_would_be_lost",
    `${node_id} ${has} ${contentsSummary(contents)}: ${nameSome(contentsNames(contents))}${others}. ` +
      `Empty it first (\`templatecenter cluster drain ${node_id} --wait\`), or ${ACCEPT}`,
    { meta: { only_copies: toOnlyCopies(copies), sandboxes, volumes } },
  );
}

/**
 * Returns each tag as its user writes it, and only once: an image's name may have several records.
 * @param project that of the caller, who sees only its own tags
 */
export function toTagNames(tags: readonly Loss[], project: string | undefined): string[] {
  const names = tags.flatMap(({ id, name = id, project: owner }) => {
    if (project === undefined) return qualifiedName(owner, name);
    return owner === project ? name : [];
  });
  return [...new Set(names)];
}

/**
 * @param project as for `toTagNames`
 * @throws AppError template_in_use, snapshot_in_use unless the list is empty
 */
export function assertNoTagLost(
  { kind, template_id }: Pick<TemplateRecord, "kind" | "template_id">,
  lost: readonly Loss[],
  project: string | undefined,
): void {
  if (lost.length === 0) return;
  const tags = toTagNames(lost, project);
  const which = tags.length === 1 ? `the tag ${tags.join()}` : `the tags ${nameSome(tags)}`;
  const text =
    tags.length === 0
      ? `${kind} ${template_id} has a tag outside of the project, which only the operator can remove`
      : `${kind} ${template_id} would take ${which} with it: move or delete ` +
        `${tags.length === 1 ? "that tag" : "those tags"} first, or force the deletion`;
  const hint =
    "`templatecenter tag delete NAME` removes only a tag, `templatecenter rmi NAME` an image's name, " +
    `and \`templatecenter tpl delete --force ${template_id}\` everything`;
  throw new AppError(kind === "snapshot" ? "snapshot_in_use" : "template_in_use", text, {
    meta: { template_id, tags, ...(tags.length > 0 && { hint }) },
  });
}
