/**
 * Finds the snapshot that an id or a name means. Unlike those of templates, names of snapshots are
 * not unique, and a name that several snapshots have means none of them.
 */
import {
  defineIndex,
  qualifiedName,
  TEMPLATES_BY_NAME,
  AppError,
  isAppError,
  splitName,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

type Reader = Pick<Records, "get" | "index">;

const SNAPSHOTS_BY_SANDBOX_AND_NAME = defineIndex(
  "template",
  ({ kind, origin_sandbox_id, display_name }) =>
    kind === "snapshot" && origin_sandbox_id && display_name
      ? [qualifiedName(origin_sandbox_id, display_name)]
      : [],
);

/** Snapshots that an error names. */
const MAX_NAMED = 5;

function ambiguousError(reference: string, found: readonly TemplateRecord[]): AppError {
  const candidates = found
    .toSorted((a, b) => (a.created_at < b.created_at ? 1 : -1))
    .slice(0, MAX_NAMED)
    .map(({ template_id, created_at }) => ({ snapshot_id: template_id, created_at }));
  const texts = candidates.map(
    (candidate) => `${candidate.snapshot_id} (created ${candidate.created_at})`,
  );
  if (found.length > MAX_NAMED) texts.push(`and ${found.length - MAX_NAMED} more`);
  const what = `${found.length} snapshots have the name ${JSON.stringify(reference)}`;
  return new AppError("name_ambiguous", `${what}: ${texts.join(", ")}`, {
    meta: { candidates, hint: "give the snapshot's id" },
  });
}

/** Keeps the snapshots that pass the test, or all snapshots if none passes. */
function prefer(found: readonly TemplateRecord[], test: (template: TemplateRecord) => boolean) {
  const preferred = found.filter(test);
  return preferred.length > 0 ? preferred : found;
}

/** The name of a snapshot may have a slash, so only a project's name counts as a prefix. */
function parseReference(records: Reader, reference: string): ReturnType<typeof splitName> {
  const parts = splitName(reference);
  const isProject = (name: string) => records.get("project", name) !== undefined;
  return parts.project !== undefined && isProject(parts.project) ? parts : { name: reference };
}

/**
 * Returns the id of the snapshot, or the reference itself if it means none.
 * @param reference an id or a name. With `PROJECT/` before it, only that project's snapshots count
 * @param sandboxId of a rollback: a name first means that sandbox's own ready snapshot
 * @throws AppError name_ambiguous
 */
export function idOfSnapshot(records: Reader, reference: string, sandboxId?: string): string {
  const { project: owner, name: id } = splitName(reference);
  const known = records.get("template", id);
  if (known !== undefined && (owner === undefined || owner === known.project)) return id;
  const { project, name } = parseReference(records, reference);
  if (name === "") return reference;
  const isOfSandbox = (template: TemplateRecord) =>
    sandboxId !== undefined && template.origin_sandbox_id === sandboxId;
  const candidates = new Set([
    ...records.index(TEMPLATES_BY_NAME).list(qualifiedName(project, name)),
    ...records.index(SNAPSHOTS_BY_SANDBOX_AND_NAME).list(qualifiedName(sandboxId ?? "", name)),
  ]);
  const named = [...candidates].filter(
    (template) =>
      template.kind === "snapshot" &&
      template.display_name === name &&
      (template.project === project || (project === undefined && isOfSandbox(template))),
  );
  const present = prefer(named, (template) => template.status !== "DELETING");
  const found = prefer(present, (template) => isOfSandbox(template) && template.status === "READY");
  if (found.length > 1) throw ambiguousError(reference, found);
  return found[0]?.template_id ?? reference;
}

/** Reports whether another snapshot of the project has the name, which then means neither. */
export const isNameShared = (
  records: Reader,
  id: string,
  name: string,
  project?: string,
): boolean =>
  [...records.index(TEMPLATES_BY_NAME).list(qualifiedName(project, name))].some(
    (other) =>
      other.kind === "snapshot" &&
      other.template_id !== id &&
      other.status !== "DELETING" &&
      other.display_name === name &&
      other.project === project,
  );

/**
 * Returns the id of what a sandbox can start from. A template's name precedes a snapshot's.
 * @throws AppError template_not_found, name_ambiguous
 */
export function idOfTemplateOrSnapshot(
  records: Reader,
  templates: { get(idOrName: string): { readonly template_id: string } },
  reference: string,
): string {
  if (records.get("template", reference) !== undefined) return reference;
  try {
    return templates.get(reference).template_id;
  } catch (error) {
    if (!isAppError(error, "template_not_found")) throw error;
    const id = idOfSnapshot(records, reference);
    if (id === reference) throw error;
    return id;
  }
}
