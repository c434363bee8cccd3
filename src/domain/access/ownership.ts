/** What belongs to a project, and how its names are kept apart from those of other projects. */

/** An object or a caller. Without `project` it belongs to the operator, as before projects. */
export interface Owned {
  readonly project?: string | undefined;
}

/** Returns the field to spread into an object: stored objects have no undefined values. */
export const projectField = (owner: Owned | undefined): { project?: string } =>
  owner?.project === undefined ? {} : { project: owner.project };

/**
 * Returns the name that is unique in the cluster: `PROJECT/NAME`, or the name itself without a
 * project. Services look names up in this form, and operators may type it.
 */
export const qualifiedName = (project: string | undefined, name: string): string =>
  project === undefined ? name : `${project}/${name}`;

/** Undoes `qualifiedName`. Names and ids never contain a slash. */
export function splitName(qualified: string): { project?: string; name: string } {
  const slash = qualified.indexOf("/");
  if (slash < 0) return { name: qualified };
  return { project: qualified.slice(0, slash), name: qualified.slice(slash + 1) };
}

/** Reports whether the object has that name, which is in the form of `qualifiedName`. */
export const hasName = (object: Owned & { readonly name?: string }, qualified: string): boolean =>
  object.name !== undefined && qualifiedName(object.project, object.name) === qualified;

/** Reports whether the caller may learn that the object exists. Operators see all projects. */
export const maySee = (caller: Owned | undefined, object: Owned): boolean =>
  caller?.project === undefined || caller.project === object.project;

/** Returns the name as the project's own callers write it. */
export function nameWithin(project: string | undefined, qualified: string): string {
  const parts = splitName(qualified);
  return parts.project === project ? parts.name : qualified;
}

/**
 * Returns the form in which services find what a caller of the project has named, and nothing of
 * another project. Ids of sandboxes count as names.
 */
export const ownReference = (project: string | undefined, name: string): string =>
  qualifiedName(project, nameWithin(project, name));

/** A template or a snapshot. */
export interface Shareable extends Owned {
  readonly kind: "template" | "snapshot";
  readonly shared?: boolean | undefined;
}

/** Reports whether all projects may run the template. Snapshots are never shared. */
export const isShared = ({ kind, shared }: Shareable): boolean =>
  kind === "template" && shared === true;

/**
 * Returns the field `shared` for views and events. They leave out the value that the upgrade has
 * stored, which is provisional.
 */
export const sharingField = ({
  shared,
  made_private,
}: Shareable & { readonly made_private?: object | undefined }): { shared?: boolean } =>
  shared === undefined || made_private !== undefined ? {} : { shared };

/** Is part of every refusal of a name, so that none shows whether a private template exists. */
export const SHARING_HINT =
  "a project has only its own templates and images, and those that their owner has shared " +
  "with `templatecenter tpl share`";

/** Reports whether the caller may learn that the template or snapshot exists. */
export const maySeeTemplate = (caller: Owned | undefined, template: Shareable): boolean =>
  maySee(caller, template) || isShared(template);

interface Described extends Owned {
  readonly display_name?: string | undefined;
  artifact_own_bytes?: number | undefined;
}

/**
 * Returns a shared template as a project sees it that does not own it: with the name by which that
 * project finds it, and without the ids of what it was made from. Its own size would tell of the
 * owner's other images.
 */
export function templateSeenBy<T extends Described>(project: string | undefined, template: T): T {
  if (maySee({ project }, template)) return template;
  const { display_name: name = "" } = template;
  const display_name = name === "" ? "" : qualifiedName(template.project, name);
  const seen = { ...template, display_name, origin_sandbox_id: "", parent_id: "" };
  delete seen.artifact_own_bytes;
  return seen;
}
