/** Knows which voters were restored from an older copy of their disk and don't vote yet. */
import { AppError, type VoterConfig } from "../../domain/index.ts";
import { neededToRecover } from "./recovery.ts";

const formatNames = (names: readonly string[]): string =>
  names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;

/** Describes what that voter needs before it votes again. */
export function recoveryNeeds(voters: VoterConfig, voter: string): string {
  const others = voters.nodes.filter((node) => node !== voter);
  const needed = neededToRecover(voters);
  const who = needed < others.length ? `${needed} of ${others.join(", ")}` : formatNames(others);
  return `${voter} was restored from an older copy of its disk and votes again once ${who} ${
    needed > 1 ? "are" : "is"
  } up`;
}

export class RestoredVoters {
  readonly #known = new Set<string>();
  readonly #listeners = new Set<(voter: string, isRestored: boolean) => void>();

  note(voter: string, isRestored: boolean): void {
    if (this.#known.has(voter) === isRestored) return;
    if (isRestored) this.#known.add(voter);
    else this.#known.delete(voter);
    for (const listener of this.#listeners) listener(voter, isRestored);
  }

  list(): readonly string[] {
    return [...this.#known];
  }

  onChange(listener: (voter: string, isRestored: boolean) => void): void {
    this.#listeners.add(listener);
  }

  /** Adds these voters to the message of an error. */
  explained(error: AppError, voters: VoterConfig): AppError {
    const known = voters.nodes.filter((node) => this.#known.has(node));
    if (known.length === 0) return error;
    const reasons = known.map((voter) => recoveryNeeds(voters, voter));
    return new AppError(error.code, [error.message, ...reasons].join("; "), {
      cause: error,
      meta: { ...error.meta, restored: known },
    });
  }
}
