/** What the long run needs of a user. Each user has a client, a project and a token of its own. */
import type { Dice } from "../../support/dice.ts";
import type { Images } from "./images.ts";

export interface UserDeps {
  /** The load balancer's address. */
  readonly url: string;
  readonly token: string;
  readonly images: Images;
  readonly dice: Dice;
  /** An empty folder. */
  readonly dir: string;
}

export interface User {
  /** The process that serves this user throughout the run, and so must not grow either. */
  readonly pid?: number;
  /**
   * Does one task without any retry, and checks its results.
   * @param id is in the name or the labels of each sandbox and volume of the task
   */
  work(id: string, signal: AbortSignal): Promise<void>;
  /** Deletes what the task has made, also after a failure. The run repeats a failed call. */
  cleanUp(id: string, signal: AbortSignal): Promise<void>;
}
