/**
 * Saves memory where many JSON values resemble each other. Parsing gives each value its own copy of
 * every text and object, although the replicas of a template differ in little but their node.
 */

type Deps = Record<string, unknown>;

const hasParts = (value: unknown): value is Deps => typeof value === "object" && value !== null;

/**
 * Returns `model` if `value` has the same JSON text. Otherwise returns `value`, in which the parts
 * that equal those of `model` have been replaced by them. Neither may be changed afterwards.
 */
export function shareEqual<T>(value: T, model: unknown): T {
  // Two equal texts may still be two copies.
  if (value === model) return model as T;
  if (!hasParts(value) || !hasParts(model)) return value;
  if (Array.isArray(value) !== Array.isArray(model)) return value;
  if (Array.isArray(value) && Array.isArray(model)) return shareItems(value, model) as T;
  const deps: Deps = value;
  const keys = Object.keys(model);
  let count = 0;
  let isEqual = true;
  for (const key in deps) {
    const isInPlace = keys[count++] === key;
    const other = isInPlace || Object.hasOwn(model, key) ? model[key] : undefined;
    const isShared = shareEqual(deps[key], other) === other;
    if (isShared) deps[key] = other;
    isEqual &&= isShared && isInPlace;
  }
  return isEqual && count === keys.length ? (model as T) : value;
}

function shareItems(items: unknown[], model: unknown[]): unknown[] {
  let isEqual = items.length === model.length;
  for (let at = 0; at < items.length && at < model.length; at++) {
    items[at] = shareEqual(items[at], model[at]);
    isEqual &&= items[at] === model[at];
  }
  return isEqual ? model : items;
}
