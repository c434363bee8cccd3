/**
 * Reads an object's `owner`, and repeats the owner in a label. Nodes of 0.4.0 send only the label,
 * and 0.3.0 has stored only labels. Scripts also filter by the released labels.
 */
import type { ManagingClient } from "./managing-client.ts";

type Labels = Readonly<Record<string, string>>;

interface Owned {
  readonly owner?: ManagingClient | undefined;
  readonly labels?: Labels | undefined;
}

/** The labels of 0.3.0, by client. They do not tell a client's instances apart. */
const RELEASED_LABELS = new Map([
  ["docker", "templatecenter.docker"],
  ["mcp", "templatecenter.mcp"],
]);
/** Has the text of each owner that a released label cannot express. */
const OWNER_LABEL = "templatecenter.owner";

/** `CLIENT` or `CLIENT:ID`. */
const OWNER_PATTERN = /^([\w.-]{1,64})(?::([\s\S]{1,256}))?$/;

function parseOwner(text = ""): ManagingClient | undefined {
  const [, client, id] = OWNER_PATTERN.exec(text) ?? [];
  if (client === undefined) return undefined;
  return id === undefined ? { client } : { client, id };
}

/** Returns the owner of a sandbox, a volume or a network, whichever release has stored it. */
export function readOwner({ owner, labels = {} }: Owned): ManagingClient | undefined {
  const named = owner ?? parseOwner(labels[OWNER_LABEL]);
  if (named !== undefined) return named;
  for (const [client, label] of RELEASED_LABELS) if (label in labels) return { client };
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
      ([key]) => key !== OWNER_LABEL && ![...RELEASED_LABELS.values()].includes(key),
    ),
  );

const formatOwner = ({ client, id }: ManagingClient): string =>
  id === undefined ? client : `${client}:${id}`;

/**
 * Gives an object with an owner both the field and the labels. An object with only a released label
 * stays unchanged, which shows that a client of 0.3.0 has created it.
 */
export function completeOwner<T extends Owned>(object: T): T {
  const { [OWNER_LABEL]: text, ...others } = object.labels ?? {};
  const owner = object.owner ?? parseOwner(text);
  if (owner === undefined) return object;
  const released = RELEASED_LABELS.get(owner.client);
  const labels = { ...(released !== undefined && { [released]: "" }), ...others };
  if (readOwner({ labels })?.client !== formatOwner(owner))
    labels[OWNER_LABEL] = formatOwner(owner);
  return { ...object, owner, labels };
}
