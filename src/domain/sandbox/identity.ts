/**
 * How requests name sandboxes and volumes. A reference is an id or a qualified name. With `@NODE`
 * at its end it means only that node's object, which tells apart the duplicates of a partition.
 */
import { qualifiedName, type Owned } from "../access/ownership.ts";
import { AppError } from "../base/errors.ts";

export interface Reference {
  /** The id or qualified name. */
  readonly key: string;
  readonly nodeId?: string;
}

/** Ids and names never contain `@`. */
export function parseReference(text: string): Reference {
  const at = text.indexOf("@");
  return at < 0 ? { key: text } : { key: text.slice(0, at), nodeId: text.slice(at + 1) };
}

interface Named extends Owned {
  readonly sandbox_id?: string | undefined;
  readonly name?: string | undefined;
}

/**
 * Returns the texts that mean the sandbox, and that no other sandbox of the cluster may have. Its
 * project uses ids and names in the same places, so the id also counts as a name there.
 */
export function sandboxKeys({ sandbox_id, name, project }: Named): string[] {
  const names = [name, sandbox_id].flatMap((text) => (text ? qualifiedName(project, text) : []));
  return [...new Set(sandbox_id === undefined ? names : [sandbox_id, ...names])];
}

export const volumeKey = ({ project, name }: Owned & { readonly name: string }): string =>
  qualifiedName(project, name);

/** Finds a sandbox among those of one node. An id takes precedence over a name. */
export function findSandbox<T extends Named & { readonly node_id: string }>(
  sandboxes: readonly T[],
  reference: string,
): T | undefined {
  const { key, nodeId } = parseReference(reference);
  const hasKey = ({ project, name, sandbox_id }: T): boolean =>
    [name, sandbox_id].some((text) => text !== undefined && qualifiedName(project, text) === key);
  const found = sandboxes.find(({ sandbox_id }) => sandbox_id === key) ?? sandboxes.find(hasKey);
  return nodeId === undefined || found?.node_id === nodeId ? found : undefined;
}

export interface Duplicate {
  readonly node_id: string;
  /** Absent for a volume. */
  readonly sandbox_id?: string | undefined;
  readonly created_at?: string | undefined;
}

/** The error for a reference that means objects on several nodes. */
export function ambiguousError(
  kind: "sandbox" | "volume",
  key: string,
  duplicates: readonly Duplicate[],
): AppError {
  const sorted = duplicates.toSorted((a, b) => (a.node_id < b.node_id ? -1 : 1));
  const candidates = sorted.map(({ node_id, sandbox_id, created_at }) => ({
    node_id,
    ...(sandbox_id === undefined ? {} : { sandbox_id }),
    ...(created_at === undefined ? {} : { created_at }),
  }));
  const texts = sorted.map(({ node_id, sandbox_id = key, created_at }) => {
    const since = created_at === undefined ? "" : ` (created ${created_at})`;
    return `${sandbox_id}@${node_id}${since}`;
  });
  const hint = "nodes that did not reach each other gave it out twice: add @NODE to choose one";
  return new AppError("name_ambiguous", `${kind} ${key} is ambiguous: ${texts.join(", ")}`, {
    meta: { candidates, hint },
  });
}
