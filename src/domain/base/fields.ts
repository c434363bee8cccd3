/**
 * Copies of objects with fewer fields. The usual `omit` and `omitBy` make V8 store a large object
 * as a dictionary, and each later copy of a sandbox's row would take many times longer.
 */

type OptionalKey<T> = keyof { [K in keyof T as undefined extends T[K] ? K : never]: true };

export function withoutFields<T extends object>(value: T, ...fields: OptionalKey<T>[]): T {
  // A plain copy is many times faster, and most values have none of the fields.
  if (!fields.some((field) => field in value)) return { ...value };
  return Object.fromEntries(
    Object.entries(value).filter((entry) => !fields.includes(entry[0] as OptionalKey<T>)),
  ) as T;
}

/** The result equals its own JSON, and overwrites nothing when it is spread. */
export function withoutUndefined<T extends object>(value: T): T {
  if (!Object.values(value).includes(undefined)) return { ...value };
  return Object.fromEntries(Object.entries(value).filter((entry) => entry[1] !== undefined)) as T;
}

export const pickFields = <T extends object, K extends keyof T>(value: T, fields: readonly K[]) =>
  withoutUndefined(Object.fromEntries(fields.map((field) => [field, value[field]]))) as Pick<T, K>;
