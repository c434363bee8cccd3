/** Hono's router, which is asked twice for each request: by the listener, and by the application. */
import type { Result } from "hono/router";
import { TrieRouter } from "hono/router/trie-router";

export class CachingRouter<T> extends TrieRouter<T> {
  #last: { readonly method: string; readonly path: string; readonly result: Result<T> } | undefined;

  override add(method: string, path: string, handler: T): void {
    this.#last = undefined;
    super.add(method, path, handler);
  }

  override match(method: string, path: string): Result<T> {
    if (this.#last?.path !== path || this.#last.method !== method)
      this.#last = { method, path, result: super.match(method, path) };
    return this.#last.result;
  }
}
