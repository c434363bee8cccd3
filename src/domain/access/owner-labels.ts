/**
 * Reads an object's `owner`, and repeats the owner in labels, by which scripts filter. A user may
 * also give an object to a client by setting that client's label.
 */
import type { ManagingClient } from "./managing-client.ts";

type Labels = Readonly<Record<string, string>>;

interface Owned {
  readonly owner?: ManagingClient | undefined;
  readonly labels?: Labels | undefined;
}

/** The labels of clients. They do not tell a client's instances apart. */
const CLIENT_LABELS = new Map([
  ["docker", "templatecenter.docker"],
  ["mcp", "templatecenter.mcp"],
]);
/** Has the text of each owner that a client's label cannot express. */
const OWNER_LABEL = "templatecenter.owner";

/** `CLIENT` or `CLIENT:ID`. */
const OWNER_PATTERN = /^([\w.-]{1,64})(?::([\s\S]{1,256}))?$/;

function parseOwner(text = ""): ManagingClient | undefined {
  const [, client, id] = OWNER_PATTERN.exec(text) ?? [];
  if (client === undefined) return undefined;
  return id === undefined ? { client } : { client, id };
}

/** Returns the owner of a sandbox, a volume or a network. */
export function readOwner({ owner, labels = {} }: Owned): ManagingClient | undefined {
  const named = owner ?? parseOwner(labels[OWNER_LABEL]);
  if (named !== undefined) return named;
  for (const [client, label] of CLIENT_LABELS) if (label in labels) return { client };
  return undefined;
}

/** docker-api names its machine only in a volume with `o=bind`, whose own disk stays unused. */
export function standsForHostFolder(volume: Owned): boolean {
  const owner = readOwner(volume);
  return owner?.client === "docker" && owner.id !== undefined;
}

/** Makes a test for `CLIENT`, which fits all instances, or `CLIENT:ID`. Undefined fits all. */
export function ownerFilter(text: string | undefined): (object: Owned) => boolean {
  if (text === undefined) return () => true;
  const wanted = parseOwner(text);
  return (object) => {
    const owner = readOwner(object);
    if (owner === undefined || owner.client !== wanted?.client) return false;
    return wanted.id === undefined || wanted.id === owner.id;
  };
}

/** Returns the labels that a user has chosen. */
export const withoutOwnerLabels = (labels: Labels = {}): Record<string, string> =>
  Object.fromEntries(
    Object.entries(labels).filter(
      ([key]) => key !== OWNER_LABEL && ![...CLIENT_LABELS.values()].includes(key),
    ),
  );

const formatOwner = ({ client, id }: ManagingClient): string =>
  id === undefined ? client : `${client}:${id}`;

/**
 * Gives an object with an owner both the field and the labels. An object with only a client's label
 * stays unchanged, because that label belongs to the user.
 */
export function completeOwner<T extends Owned>(object: T): T {
  const { [OWNER_LABEL]: text, ...others } = object.labels ?? {};
  const owner = object.owner ?? parseOwner(text);
  if (owner === undefined) return object;
  const clientLabel = CLIENT_LABELS.get(owner.client);
  const labels = { ...(clientLabel !== undefined && { [clientLabel]: "" }), ...others };
  if (readOwner({ labels })?.client !== formatOwner(owner))
    labels[OWNER_LABEL] = formatOwner(owner);
  return { ...object, owner, labels };
}
