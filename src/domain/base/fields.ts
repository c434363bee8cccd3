/** Copies of objects with fewer fields. */

type OptionalKey<T> = keyof { [K in keyof T as undefined extends T[K] ? K : never]: true };

export const withoutFields = <T extends object>(value: T, ...fields: OptionalKey<T>[]): T =>
  Object.fromEntries(
    Object.entries(value).filter(([field]) => !fields.includes(field as OptionalKey<T>)),
  ) as T;

/** The result equals its own JSON, and overwrites nothing when it is spread. */
export const withoutUndefined = <T extends object>(value: T): T =>
  Object.fromEntries(Object.entries(value).filter(([, field]) => field !== undefined)) as T;

export const pickFields = <T extends object, K extends keyof T>(value: T, fields: readonly K[]) =>
  withoutUndefined(Object.fromEntries(fields.map((field) => [field, value[field]]))) as Pick<T, K>;
