/** Tells the modules of a node which projects are suspended, as far as this node knows. */
import {
  pendingExtensionMs,
  suspendedError,
  untilAborted,
  type Owned,
  type SandboxInfo,
  type SuspensionState,
} from "../../../domain/index.ts";

interface ProjectSource {
  find(name: string): SuspensionState | undefined;
  onChange(listener: (name: string) => void): () => void;
}

export class ProjectSuspensions {
  readonly #projects: ProjectSource;

  constructor(projects: ProjectSource) {
    this.#projects = projects;
  }

  find = ({ project }: Owned = {}): SuspensionState =>
    (project === undefined ? undefined : this.#projects.find(project)) ?? {};

  isSuspended = (owned: Owned | undefined): boolean => this.find(owned).suspended !== undefined;

  /** Reports whether the node must neither start nor end the sandbox by itself. This lasts until its deadlines are extended. */
  holds = (info: SandboxInfo): boolean =>
    this.isSuspended(info) || pendingExtensionMs(info, this.find(info)) > 0;

  /** @throws AppError project_suspended */
  assertActive(owned: Owned): void {
    if (this.isSuspended(owned)) throw suspendedError(owned.project);
  }

  /** Calls the listener after any change of a project. @returns the function that unsubscribes */
  onChange = (listener: (project: string) => void): (() => void) =>
    this.#projects.onChange(listener);

  /** Runs work that a suspension aborts. @throws AppError project_suspended */
  async whileActive<T>(
    owned: Owned,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    this.assertActive(owned);
    const suspension = new AbortController();
    const unsubscribe = this.onChange(() => {
      if (this.isSuspended(owned)) suspension.abort(suspendedError(owned.project));
    });
    try {
      return await work(AbortSignal.any([signal, suspension.signal]));
    } catch (error) {
      suspension.signal.throwIfAborted();
      throw error;
    } finally {
      unsubscribe();
    }
  }

  /** @throws the signal's reason */
  async awaitResume(owned: Owned, signal: AbortSignal): Promise<void> {
    while (this.isSuspended(owned)) {
      let unsubscribe: (() => void) | undefined;
      const changed = new Promise((resolve) => (unsubscribe = this.onChange(resolve)));
      await untilAborted(changed, signal).finally(unsubscribe);
    }
  }
}
