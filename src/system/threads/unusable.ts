/**
 * Stands for an object that cannot leave its thread, such as a file handle. A value may have more
 * fields than its type names, so only the use of such a field is an error, and not its presence.
 */

class Unusable {
  readonly #name: string;

  constructor(name: string) {
    this.#name = name;
  }

  /** For the log. */
  toJSON = (): string => `[${this.#name}]`;
}

export const createUnusable = (name: string): object =>
  new Proxy(new Unusable(name), {
    get(target, key) {
      if (typeof key === "symbol" || key === "then" || key in target)
        return Reflect.get(target, key) as unknown;
      throw new TypeError(`this ${name} cannot be used in another thread`);
    },
  });
