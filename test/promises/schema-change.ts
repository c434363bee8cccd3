/** Finds what a program loses when one JSON schema replaces another. */

export interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly enum?: readonly unknown[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: boolean | Schema;
  readonly items?: Schema;
  readonly allOf?: readonly Schema[];
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly [limit: string]: unknown;
}

export interface SchemaDocument {
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

/** Limits on values. The sign says in which direction a limit becomes stricter. */
const LIMITS = [
  ...["minimum", "exclusiveMinimum", "minLength", "minItems"].map((name) => [name, 1] as const),
  ...["maximum", "exclusiveMaximum", "maxLength", "maxItems"].map((name) => [name, -1] as const),
];

type Type = Schema["type"];
const kinds = (type: Type): readonly string[] => [type ?? []].flat();
const typeText = (type: Type): string => kinds(type).join(" or ") || "any type";

/** Reports whether every value of type `type` is also of type `wider`. */
function isWithin(type: Type, wider: Type): boolean {
  if (wider === undefined) return true;
  const all = kinds(wider);
  const has = (kind: string) =>
    all.includes(kind) || (kind === "integer" && all.includes("number"));
  return type !== undefined && kinds(type).every(has);
}

/** Compares two documents once. Schemas that refer to themselves are compared only once. */
export class SchemaChange {
  readonly #then: SchemaDocument;
  readonly #now: SchemaDocument;
  readonly #seen = new Set<string>();

  constructor(then: SchemaDocument, now: SchemaDocument) {
    this.#then = then;
    this.#now = now;
  }

  /** Lists values that were accepted before and are now refused or ignored. */
  request(then: Schema, now: Schema, where: string): string[] {
    if (this.#isSeen("request", then, now)) return [];
    const had = flat(this.#then, then);
    const has = flat(this.#now, now);
    const variants = had.anyOf ?? had.oneOf;
    if (variants !== undefined) return variants.flatMap((one) => this.request(one, now, where));
    const choices = (has.anyOf ?? has.oneOf)?.map((one) => this.request(had, one, where));
    if (choices !== undefined) {
      return choices.reduce((best, one) => (one.length < best.length ? one : best));
    }
    if (!isWithin(had.type, has.type)) {
      return [`${where}: ${typeText(had.type)} is ${typeText(has.type)} now`];
    }
    return [
      ...refusedValues(had, has).map((text) => `${where}${text}`),
      ...this.#fields(had, has, where),
      ...(had.items === undefined || has.items === undefined
        ? []
        : this.request(had.items, has.items, `${where}[]`)),
    ];
  }

  #fields(had: Schema, has: Schema, where: string): string[] {
    const rest = has.additionalProperties;
    const lost = Object.entries(had.properties ?? {}).flatMap(([name, field]) => {
      const now = has.properties?.[name] ?? (typeof rest === "object" ? rest : undefined);
      if (now !== undefined) return this.request(field, now, `${where}.${name}`);
      return rest === true ? [] : [`${where}.${name} is gone`];
    });
    const required = (has.required ?? []).filter((name) => had.required?.includes(name) !== true);
    const others = had.additionalProperties;
    if (typeof others === "object" && typeof rest === "object") {
      lost.push(...this.request(others, rest, `${where}.*`));
    } else if (rest === false && others !== false) {
      lost.push(`${where} takes no other fields now`);
    }
    return [...lost, ...required.map((name) => `${where}.${name} is required now`)];
  }

  /** Lists what a client could read from a response before and no longer can. */
  response(then: Schema, now: Schema, where: string): string[] {
    if (this.#isSeen("response", then, now)) return [];
    const had = merged(this.#then, then);
    const has = merged(this.#now, now);
    if (!isWithin(has.type, had.type)) {
      return [`${where}: ${typeText(had.type)} is ${typeText(has.type)} now`];
    }
    const gone =
      has.enum === undefined ? [] : (had.enum ?? []).filter((it) => !has.enum?.includes(it));
    const fields = Object.entries(had.properties ?? {}).flatMap(([name, field]) => {
      const next = has.properties?.[name];
      if (next === undefined) return [`${where}.${name} is gone`];
      const isLess = had.required?.includes(name) === true && !has.required?.includes(name);
      return [
        ...(isLess ? [`${where}.${name} may be absent now`] : []),
        ...this.response(field, next, `${where}.${name}`),
      ];
    });
    const items =
      had.items === undefined ? [] : this.response(had.items, has.items ?? {}, `${where}[]`);
    return [...gone.map((value) => `${where}=${String(value)} is gone`), ...fields, ...items];
  }

  #isSeen(kind: string, then: Schema, now: Schema): boolean {
    if (then.$ref === undefined || now.$ref === undefined) return false;
    const key = `${kind} ${then.$ref} ${now.$ref}`;
    const isSeen = this.#seen.has(key);
    this.#seen.add(key);
    return isSeen;
  }
}

function resolved(document: SchemaDocument, schema: Schema): Schema {
  const name = schema.$ref?.split("/").at(-1);
  return name === undefined ? schema : resolved(document, document.components.schemas[name] ?? {});
}

const combined = (parts: readonly Schema[], required: readonly string[]): Schema => ({
  ...parts.reduce((all, one) => ({ ...all, ...one }), {}),
  properties: Object.fromEntries(parts.flatMap((one) => Object.entries(one.properties ?? {}))),
  required,
});

/** Resolves the reference and the `allOf` at the top of the schema. */
function flat(document: SchemaDocument, schema: Schema): Schema {
  const { allOf, ...own } = resolved(document, schema);
  if (allOf === undefined) return own;
  const parts = [...allOf.map((part) => flat(document, part)), own];
  return combined(
    parts,
    parts.flatMap(({ required }) => required ?? []),
  );
}

/**
 * Merges the variants: it has the fields of all, and requires those that every variant requires.
 */
function merged(document: SchemaDocument, schema: Schema): Schema {
  const { anyOf, oneOf, ...own } = flat(document, schema);
  const variants = (anyOf ?? oneOf)?.map((one) => merged(document, one));
  if (variants === undefined) return own;
  const inAll = (variants[0]?.required ?? []).filter((name) =>
    variants.every(({ required }) => required?.includes(name)),
  );
  const values = variants.map((one) => one.enum);
  const all = values.includes(undefined) ? undefined : values.flatMap((some) => some ?? []);
  const { enum: _values, ...rest } = combined([...variants, own], inAll);
  return all === undefined ? rest : { ...rest, enum: all };
}

/** By released pattern: a later pattern that matches all of its texts, and more. */
const WIDER_PATTERNS = new Map<unknown, readonly string[]>([
  ["^[a-z0-9][a-z0-9-]{0,62}$", ["^[A-Za-z0-9][\\w.-]{0,127}$", "^[A-Za-z0-9][\\w.-]{0,95}$"]],
  ["^\\/[^*?#\\s]*\\*?$", ["^\\/[^*?#\\s]*(\\*[^*?#\\s]*){0,16}$"]],
  ["^[a-z0-9][a-z0-9-]{0,57}$", ["^[A-Za-z0-9][\\w.-]{0,122}$"]],
  [
    "^([a-z0-9-]{1,63}\\/)?[a-z0-9-]{1,63}:[a-z0-9-]{1,63}$",
    ["^([a-z0-9-]{1,63}\\/)?[\\w.-]{1,96}:[a-z0-9-]{1,63}$"],
  ],
]);

function refusedValues(had: Schema, has: Schema): string[] {
  const lost: string[] = [];
  if (has.enum !== undefined) {
    if (had.enum === undefined) lost.push(" takes only some values now");
    for (const value of had.enum ?? []) {
      if (!has.enum.includes(value)) lost.push(`=${String(value)} is gone`);
    }
  }
  // Listed values need no check of their limits.
  if (had.enum !== undefined) return lost;
  for (const name of ["pattern", "format", "const"]) {
    const allowed = [undefined, had[name], ...(WIDER_PATTERNS.get(had[name]) ?? [])];
    if (!allowed.includes(has[name])) lost.push(` has another ${name} now`);
  }
  // The release has described a tuple without its length, but has refused every other length.
  const length = Array.isArray(had["prefixItems"]) ? had["prefixItems"].length : undefined;
  const limits: Schema = { minItems: length, maxItems: length, ...had };
  for (const [name, sign] of LIMITS) {
    const [then, now] = [limits[name], has[name]];
    if (typeof now !== "number") continue;
    if (typeof then !== "number" || sign * now > sign * then) lost.push(` has ${name} ${now} now`);
  }
  return lost;
}
