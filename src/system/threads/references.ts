/**
 * Counts the references between two threads. An object may be sent again while its release is on
 * the way, so a release says how many of the references it ends.
 */

interface Offered {
  readonly target: object;
  count: number;
}

/** The objects of this thread that the other thread may call. */
export class OfferedObjects {
  readonly #byId = new Map<number, Offered>();
  readonly #ids = new WeakMap<object, number>();
  #lastId = 0;

  add(target: object): number {
    const id = this.#ids.get(target) ?? ++this.#lastId;
    const offered = this.#byId.get(id) ?? { target, count: 0 };
    offered.count++;
    this.#ids.set(target, id);
    this.#byId.set(id, offered);
    return id;
  }

  find = (id: number): object | undefined => this.#byId.get(id)?.target;

  release(id: number, count: number): void {
    const offered = this.#byId.get(id);
    if (offered !== undefined && (offered.count -= count) <= 0) this.#byId.delete(id);
  }

  clear(): void {
    this.#byId.clear();
  }
}

interface Held {
  readonly id: number;
  readonly proxy: WeakRef<object>;
  count: number;
}

/** The proxies of the other thread's objects. Releases an object when its proxy is collected. */
export class HeldObjects {
  readonly #byId = new Map<number, Held>();
  readonly #collected = new FinalizationRegistry<Held>((held) => this.#release(held));
  readonly #onRelease: (id: number, count: number) => void;

  constructor(onRelease: (id: number, count: number) => void) {
    this.#onRelease = onRelease;
  }

  receive<T extends object>(id: number, create: () => T): T {
    const known = this.#byId.get(id);
    const found = known?.proxy.deref();
    if (known !== undefined && found !== undefined) {
      known.count++;
      return found as T;
    }
    const proxy = create();
    const held = { id, proxy: new WeakRef(proxy), count: 1 };
    this.#byId.set(id, held);
    this.#collected.register(proxy, held);
    return proxy;
  }

  release(id: number): void {
    const held = this.#byId.get(id);
    if (held !== undefined) this.#release(held);
  }

  #release(held: Held): void {
    if (this.#byId.get(held.id) === held) this.#byId.delete(held.id);
    if (held.count > 0) this.#onRelease(held.id, held.count);
    held.count = 0;
  }
}
