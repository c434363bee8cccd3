/** Marks the objects and functions that another thread calls, and gives them their types there. */

/**
 * An object of another thread, with the objects below it. A method rejects when that thread has
 * ended. `notify` calls the method without a response, and does nothing after that end.
 */
export type Remote<T> = {
  readonly [Name in keyof T]: T[Name] extends (...args: infer Args) => infer Result
    ? ((...args: Args) => Promise<Awaited<Result>>) & { notify(...args: Args): void }
    : Remote<T[Name]>;
};

export class Exposed {
  readonly target: object;

  constructor(target: object) {
    this.target = target;
  }
}

/**
 * Sends an object by reference. It stays in memory until the other thread has collected its
 * `Remote`, which is the same object each time. Holding only a member of that does not keep it.
 * @returns a value that is only good for sending
 */
export const expose = <T extends object>(target: T): Remote<T> =>
  new Exposed(target) as unknown as Remote<T>;
