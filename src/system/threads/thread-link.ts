/**
 * Calls between two threads, in both directions and in the order in which they were made. Besides
 * plain data, bytes and errors, a message can carry:
 *
 * - as arguments: functions, asynchronous iterables and abort signals, which work until the call ends
 * - as results: functions, asynchronous iterables and promises
 * - as either: objects that are marked with `expose`, and ports, which are transferred
 *
 * Bytes are copied, unless they lie in shared memory or are marked with `markMoved`.
 * A function always returns a promise in the other thread. Other objects of classes cannot be used there.
 */
import { ByteBatches } from "./byte-batches.ts";
import { HeldObjects, OfferedObjects } from "./references.ts";
import { RemoteIterator, ServedIterable } from "./remote-iterator.ts";
import { Exposed, type Remote } from "./remote.ts";
import { SentErrors, type SentError } from "./sent-errors.ts";
import { joinValue, splitValue, type SentValue, type Transfers } from "./sent-values.ts";
import { createUnusable } from "./unusable.ts";

type Part =
  | { readonly kind: "error"; readonly error: SentError }
  | { readonly kind: "object" | "promise"; readonly id: number }
  | { readonly kind: "function" | "iterable"; readonly id: number; readonly isLasting: boolean }
  | { readonly kind: "unusable"; readonly name: string }
  | { readonly kind: "signal"; readonly abort?: { readonly reason: Value } };

/** The names that lead from an object to one of its methods. */
type Path = readonly string[];
type Value = SentValue<Part>;

type Message =
  /** The id 0 asks for no response. */
  | readonly ["call", id: number, target: number, method: Path, args: Value]
  | readonly ["resolve" | "reject", id: number, result: Value]
  | readonly ["abort", id: number, signal: number, reason: Value]
  | readonly ["release", id: number, count: number];

/** A `MessagePort` or a `Worker`. */
interface Port {
  postMessage(message: Message, transfers: Transfers): void;
  on(event: "message", listener: (message: Message) => void): unknown;
  close?(): void;
}

interface Pending {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
  readonly scope?: Scope;
}

/** What a call has sent that ends with it. */
interface Scope {
  readonly id: number;
  readonly cleanups: (() => void)[];
  signals: number;
}

/** The id of the object with which a link begins. */
const ROOT = 0;
const ignore = (): void => undefined;

export class ThreadLink {
  readonly #port: Port;
  readonly #onError: (error: unknown) => void;
  readonly #errors = new SentErrors();
  readonly #offered = new OfferedObjects();
  readonly #held = new HeldObjects((id, count) => this.#post(["release", id, count]));
  /** Calls by their ids, and received promises by their negative ids. */
  readonly #pending = new Map<number, Pending>();
  /** The signals of the other thread's calls that are under way here. */
  readonly #signals = new Map<number, AbortController[]>();
  /** Iterables whose bytes belong to their reader. */
  readonly #moving = new WeakSet<object>();
  #root: object | undefined;
  #lastId = 0;
  #closeReason: Error | undefined;

  /** @param onError gets the failures of calls that have asked for no response */
  constructor(port: Port, onError: (error: unknown) => void) {
    this.#port = port;
    this.#onError = onError;
    port.on("message", (message) => this.#hear(message));
  }

  /** Sets the object that the other thread gets from `connect`. Call it before the next turn. */
  serve(root: object): void {
    this.#root = root;
  }

  connect<T>(): Remote<T> {
    return this.#createProxy(ROOT) as Remote<T>;
  }

  /** Fails this thread's calls with the reason, and aborts the signals of the other thread's. */
  close(reason: Error): void {
    if (this.#closeReason !== undefined) return;
    this.#closeReason = reason;
    this.#port.close?.();
    for (const id of [...this.#pending.keys()]) this.#takePending(id)?.reject(reason);
    for (const controller of [...this.#signals.values()].flat()) controller.abort(reason);
    this.#offered.clear();
  }

  /** Tells a call that the link's end has failed from a call that the other thread has refused. */
  isCloseReason(error: unknown): boolean {
    return error !== undefined && error === this.#closeReason;
  }

  #createProxy(target: number, path: Path = []): object {
    const members = new Map<string, object>();
    const notify = (...args: unknown[]) => this.#notify(target, path, args);
    const get = (_: object, name: string | symbol) => {
      // A promise looks for `then` in its result.
      if (typeof name === "symbol" || name === "then") return undefined;
      if (name === "notify") return notify;
      const member = members.get(name) ?? this.#createProxy(target, [...path, name]);
      members.set(name, member);
      return member;
    };
    return new Proxy((...args: unknown[]) => this.#call(target, path, args), { get });
  }

  #call(target: number, method: Path, args: unknown[]): Promise<unknown> {
    const response = new Promise((resolve, reject) => {
      if (this.#closeReason !== undefined) throw this.#closeReason;
      const scope: Scope = { id: ++this.#lastId, cleanups: [], signals: 0 };
      this.#pending.set(scope.id, { resolve, reject, scope });
      try {
        const transfers: Transfers = [];
        const sent = this.#encode(args, transfers, { scope });
        this.#post(["call", scope.id, target, method, sent], transfers);
      } catch (error) {
        this.#takePending(scope.id);
        throw error;
      }
    });
    // The caller of a listener does not know that it gets a promise.
    response.catch(ignore);
    return response;
  }

  #notify(target: number, method: Path, args: unknown[]): void {
    const transfers: Transfers = [];
    this.#post(["call", 0, target, method, this.#encode(args, transfers)], transfers);
  }

  #post(message: Message, transfers: Transfers = []): void {
    if (this.#closeReason === undefined) this.#port.postMessage(message, transfers);
  }

  #takePending(id: number): Pending | undefined {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    for (const cleanup of pending?.scope?.cleanups ?? []) cleanup();
    return pending;
  }

  #hear(message: Message): void {
    if (this.#closeReason !== undefined) return;
    switch (message[0]) {
      case "call":
        return this.#run(message);
      case "resolve":
      case "reject": {
        const [outcome, id, result] = message;
        const value = this.#decode(result);
        return this.#takePending(id)?.[outcome](value);
      }
      case "abort":
        return this.#signals.get(message[1])?.[message[2]]?.abort(this.#decode(message[3]));
      case "release":
        return this.#offered.release(message[1], message[2]);
    }
  }

  #run([, id, targetId, method, args]: Extract<Message, { 0: "call" }>): void {
    const target = targetId === ROOT ? this.#root : this.#offered.find(targetId);
    const result = new Promise((resolve) => {
      const given = this.#decode(args, id) as unknown[];
      if (target === undefined) throw new Error("the call that has offered this object has ended");
      let [owner, member] = [target, target];
      for (const name of method) [owner, member] = [member, Reflect.get(member, name) as object];
      resolve(Reflect.apply(member as () => unknown, owner, given));
    });
    if (id === 0) result.catch(this.#onError);
    else this.#respond(id, result, target !== undefined && this.#moving.has(target));
  }

  #respond(id: number, result: Promise<unknown>, movesBytes = false): void {
    const send = (outcome: "resolve" | "reject", value: unknown): void => {
      this.#signals.delete(id);
      const transfers: Transfers = [];
      try {
        this.#post([outcome, id, this.#encode(value, transfers, { movesBytes })], transfers);
      } catch (error) {
        this.#post(["reject", id, this.#encode(error, [])]);
      }
    };
    result.then(
      (value) => send("resolve", value),
      (error: unknown) => send("reject", error),
    );
  }

  #encode(
    value: unknown,
    transfers: Transfers,
    { scope, movesBytes }: { scope?: Scope; movesBytes?: boolean } = {},
  ): Value {
    const describe = (part: object, owner: unknown) => this.#describe(part, owner, scope);
    return splitValue(value, { describe, transfers, movesBytes });
  }

  #describe(value: object, owner: unknown, scope: Scope | undefined): Part {
    if (value instanceof Error) return { kind: "error", error: this.#errors.encode(value) };
    if (value instanceof Exposed) return { kind: "object", id: this.#offered.add(value.target) };
    if (typeof value === "function") {
      const run = (...args: unknown[]): unknown => Reflect.apply(value, owner, args);
      return { kind: "function", ...this.#offer({ run }, scope) };
    }
    if (Symbol.asyncIterator in value) {
      const served = new ServedIterable(value as AsyncIterable<unknown>);
      if (scope === undefined || value instanceof ByteBatches) this.#moving.add(served);
      return { kind: "iterable", ...this.#offer(served, scope) };
    }
    if (value instanceof AbortSignal && scope !== undefined) return this.#forward(value, scope);
    if (value instanceof Promise && scope === undefined) {
      const id = -++this.#lastId;
      this.#respond(id, value);
      return { kind: "promise", id };
    }
    return { kind: "unusable", name: value.constructor.name };
  }

  #offer(target: object, scope: Scope | undefined) {
    const id = this.#offered.add(target);
    scope?.cleanups.push(() => this.#offered.release(id, 1));
    return { id, isLasting: scope === undefined };
  }

  #forward(signal: AbortSignal, scope: Scope): Part {
    const index = scope.signals++;
    if (signal.aborted) return { kind: "signal", abort: { reason: this.#encodeReason(signal) } };
    const onAbort = () => this.#post(["abort", scope.id, index, this.#encodeReason(signal)]);
    signal.addEventListener("abort", onAbort);
    scope.cleanups.push(() => signal.removeEventListener("abort", onAbort));
    return { kind: "signal" };
  }

  #encodeReason = ({ reason }: AbortSignal): Value =>
    this.#encode(reason instanceof Error ? reason : String(reason), []);

  /** @param callId that of the call whose arguments these are */
  #decode(value: Value, callId = 0): unknown {
    return joinValue(value, (part) => this.#create(part, callId));
  }

  #create(part: Part, callId: number): unknown {
    switch (part.kind) {
      case "error":
        return this.#errors.decode(part.error);
      case "unusable":
        return createUnusable(part.name);
      case "object":
        return this.#held.receive(part.id, () => this.#createProxy(part.id));
      case "function": {
        const run = (...args: unknown[]) => this.#call(part.id, ["run"], args);
        return part.isLasting ? this.#held.receive(part.id, () => run) : run;
      }
      case "iterable": {
        const source = this.#createProxy(part.id) as Remote<ServedIterable>;
        if (!part.isLasting) return new RemoteIterator(source, ignore);
        const onEnd = () => this.#held.release(part.id);
        return this.#held.receive(part.id, () => new RemoteIterator(source, onEnd));
      }
      case "promise": {
        const promise = new Promise((resolve, reject) =>
          this.#pending.set(part.id, { resolve, reject }),
        );
        promise.catch(ignore);
        return promise;
      }
      case "signal": {
        const controller = new AbortController();
        if (part.abort !== undefined) controller.abort(this.#decode(part.abort.reason));
        this.#signals.set(callId, [...(this.#signals.get(callId) ?? []), controller]);
        return controller.signal;
      }
    }
  }
}
