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
